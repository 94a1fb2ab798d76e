package worker

import (
	"fmt"
	"time"

	"kleeblatt/internal/wire"
)

// uncarriedLogEvery bounds how often a person is told of events that some receivers cannot be sent; all are
// counted.
const uncarriedLogEvery = int64(time.Minute)

// tellUncarried says once in a while that an event has no form in some receivers' serializer, and which value
// is to blame.
func (w *Worker) tellUncarried(f *wire.Frame, why error) {
	if w.uncarriedAt != 0 && w.now-w.uncarriedAt < uncarriedLogEvery {
		return
	}
	w.uncarriedAt = max(w.now, 1)
	w.emit(Effect{Kind: FxLog, Level: 4, Text: fmt.Sprintf(
		"an event on topic %.200q (realm %s) was not delivered to some subscribers: %v; deliveries skipped by this worker so far: %d",
		f.URI, f.Realm, why, w.stats.EventsUncarriable)})
}

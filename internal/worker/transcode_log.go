package worker

import (
	"fmt"
	"time"

	"kleeblatt/internal/route/wire"
)

// unrepresentableLogInterval is the minimum time between log messages about events that cannot be
// transcoded. All such events are counted.
const unrepresentableLogInterval = int64(time.Minute)

// logLimiter limits how often a message is logged.
type logLimiter struct{ lastLoggedAt int64 } // lastLoggedAt is 0 if the message was never logged

// allow reports whether the interval has passed since allow last returned true.
func (l *logLimiter) allow(now, interval int64) bool {
	if l.lastLoggedAt != 0 && now-l.lastLoggedAt < interval {
		return false
	}
	l.lastLoggedAt = max(now, 1)
	return true
}

// logUnrepresentable logs, at a limited rate, that some receivers' serializer cannot represent an
// event, and which value is the cause.
func (w *Worker) logUnrepresentable(f *wire.Frame, reason error) {
	if !w.fanout.skippedEventLogLimiter.allow(w.now, unrepresentableLogInterval) {
		return
	}

	text := fmt.Sprintf("an event on topic %.200q (realm %s) was not delivered to some subscribers: %v; "+
		"deliveries skipped by this worker so far: %d",
		f.URI, f.Realm, reason, w.stats.EventsUncarriable)
	w.emitEffect(Effect{Kind: FxLog, Level: 4, Text: text})
}

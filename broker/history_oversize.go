package broker

import (
	"fmt"
	"time"

	"kleeblatt/broker/history"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
)

// oversizedEventLogInterval is the minimum time between log messages about events that are too
// large for a history.
const oversizedEventLogInterval = int64(time.Minute)

// oversizedEventReporter reports the events that are too large for a history to the operator.
type oversizedEventReporter struct{ limiter session.LogLimiter }

// report counts an event, and logs it at a limited rate.
func (r *oversizedEventReporter) report(b *Broker, count *uint64, now int64, f *wire.Frame, size history.Oversize) {
	*count++
	if !r.limiter.Allow(now, oversizedEventLogInterval) {
		return
	}

	text := fmt.Sprintf("an event on topic %.200q (realm %s) was delivered but not recorded, "+
		"because it has %d bytes and its history accepts %d; "+
		"publish smaller events, or raise the history's option bytes if that is the limit; "+
		"such events on this worker so far: %d",
		f.URI, f.Realm, size.Bytes, size.Limit, *count)
	b.core.EmitEffect(session.Effect{Kind: session.FxLog, Level: 4, Text: text})
}

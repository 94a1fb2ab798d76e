package sim

import (
	"time"

	"kleeblatt/internal/base/pace"
	"kleeblatt/transport"
)

// This file reports how fast a client reads, at the same moments as transport/outbox_pace.go.

const pacePollInterval = 100 * time.Millisecond

// measurePace records that n bytes have left the outbox. A measurement lasts as long as the
// backlog.
func (e *connEnd) measurePace(n int) {
	if e.client == nil || e.isShutDown {
		return
	}

	now := e.loop.world.now
	switch {
	case e.outboxBytes() == 0:
		e.paceMeter = pace.Meter{}
	case !e.paceMeter.IsOn():
		if rates, ok := e.loop.handler.(transport.ReadRates); ok {
			e.paceMeter = pace.Start(now, rates.MinReadRate(e.id))
		}
	default:
		wasLagging := e.paceMeter.IsLagging()
		e.paceMeter.Record(now, n)
		if e.halfFullReported && e.paceMeter.IsLagging() != wasLagging {
			e.reportPace()
		}
	}
}

// reportPaceAtHalfFull reports the pace of a client whose outbox has just become half full.
func (e *connEnd) reportPaceAtHalfFull() {
	if !e.paceMeter.IsOn() {
		return
	}

	e.paceMeter.RecordHalfFull(e.loop.world.now)
	if e.paceMeter.IsBurst() {
		e.reportPressure(transport.InBurst)
	}
	e.reportPace()

	if !e.isPacePolled {
		e.pollPace()
	}
}

// pollPace measures the pace until the outbox has drained, because a stalled client causes no
// writes.
func (e *connEnd) pollPace() {
	e.isPacePolled = e.halfFullReported && !e.isShutDown && !e.loop.process.hasExited
	if !e.isPacePolled {
		return
	}

	if !e.loop.process.isPaused {
		e.measurePace(0)
	}
	e.loop.world.scheduleAfter(pacePollInterval, e.pollPace)
}

func (e *connEnd) reportPace() {
	if !e.paceMeter.IsLagging() {
		e.reportPressure(transport.KeepingPace)
		return
	}

	e.reportPressure(transport.Lagging)
	if e.paceMeter.IsReadingSlowly() {
		e.reportPressure(transport.Draining)
	}
}

func (e *connEnd) reportPressure(level transport.Level) {
	e.loop.inbox = append(e.loop.inbox, loopInput{kind: inputOutboxPressure, connEnd: e, pressureLevel: level})
	e.loop.hasPressureReport = true
	e.loop.scheduleIteration(e.loop.world.now)
}

package broker

import "kleeblatt/internal/session"

// dueWork is the work that the timers of the current tick have requested. It runs once, after all
// of them, so that whatever it defers waits for the next loop iteration.
type dueWork struct{ store, corrections, replays bool }

// OnTimer handles one of the broker's timers. sendDueEvents and SendDueRetained must follow.
func (b *Broker) OnTimer(t session.Timer) {
	switch t.Kind {
	case session.StoreTimer:
		b.due.store = true
	case session.RetainedReplayTimer:
		b.due.replays = true
	case session.RetainedValuesTimer:
		b.due.corrections = true
	case session.TopicCheckTimer:
		b.retainedValues.corrections.onCheckTimer(t.Key)
		b.due.corrections = true
	case session.WaitingReadTimer:
		b.eventRecovery.readScheduler.onTimer()
	case session.NewestIntervalTimer:
		b.newestSubscriptions.onTimer(b.core.Now, t.Key)
	case session.NewestCatchUpTimer:
		b.newestSubscriptions.onCatchUpTimer(b.core.Now, t)
	case session.WithheldAckTimer:
		b.eventRecovery.withheldAcks.onTimer(b.core.Now)
	case session.LossCloseTimer:
		b.eventRecovery.lossCloses.closeDueSessions(b)
	case session.HeldEventsOverflowTimer, session.PositionTooLargeTimer:
		b.onResumeLimitTimer(t)
	}
}

// SendDueEvents sends the events whose x_newest interval has ended, and runs the event store.
func (b *Broker) SendDueEvents() {
	if len(b.newestSubscriptions.dueTopics) > 0 {
		b.newestSubscriptions.sendDueEvents()
	}
	if b.due.store {
		b.due.store = false
		b.tickStore()
	}
}

// SendDueRetained sends the corrections and retained events that are due.
func (b *Broker) SendDueRetained() {
	if b.due.corrections {
		b.due.corrections = false
		b.retainedValues.corrections.tick(b.core.Now)
	}
	if b.due.replays {
		b.due.replays = false
		b.retainedReplays.tick(b.core.Now)
	}
}

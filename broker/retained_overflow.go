package broker

import (
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
)

// The checks of retained_values.go must know exactly which values a follower has got, but an outbox
// does not report which event it has dropped. With the policy session.DropEvents, the worker
// therefore drops a followed value itself, shortly before the outbox is full. The follower gets the
// stored value as a correction when it has caught up. A value that is sent is urgent, so the
// session ends if its outbox refuses the value nevertheless.

// outboxMarginDivisor is the outbox limit divided by the space that is left for the output of the
// current step, which the outbox has not counted yet.
const outboxMarginDivisor = 8

// isUrgentValue reports whether an outbox must not drop a publication for the subscription e.
func (v *retainedValues) isUrgentValue(f *wire.Frame, e *topics.Entry) bool {
	return f.Flags&wire.FlagRetain != 0 && v.broker.core.Limits.SlowConsumer == session.DropEvents &&
		v.followerCounts[e.ID] > 0
}

// tryDropValue counts an urgent value as dropped if it may not fit into a subscriber's outbox, and
// reports whether it has.
func (v *retainedValues) tryDropValue(slot uint32, f *wire.Frame, e *topics.Entry) bool {
	if !v.isUrgentValue(f, e) {
		return false
	}

	b := v.broker
	limit := b.core.Config.OutboxBytes
	if b.core.Sessions.BySlot[slot].ReadPace == session.PaceSufficient { // package transport doubles the limit too
		limit *= 2
	}

	// An empty outbox accepts a message of any size.
	backlog := b.core.BacklogBytes(slot)
	if backlog == 0 || backlog+len(f.URI)+len(f.Payload.Raw) <= limit-limit/outboxMarginDivisor {
		return false
	}

	b.countDroppedEvent(slot)
	return true
}

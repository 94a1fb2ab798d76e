package worker

import (
	"slices"

	"kleeblatt/internal/session"
	"kleeblatt/internal/session/crossing"
)

// kleeblatt.history.clear chooses the time up to which it deletes events only after all nodes have
// responded. A later PUBLISH of the caller to that topic would be deleted too, so it waits in the
// session's inbox until the call has ended.

// pendingClear is a call of kleeblatt.history.clear. session.Limits.Calls limits those of a
// session.
type pendingClear struct {
	callID uint64
	topic  string
}

func (ib *inboxes) onClearStarted(slot uint32, callID uint64, topic string) {
	ib.clearsBySlot[slot] = append(ib.clearsBySlot[slot], pendingClear{callID, topic})
	ib.session(slot).OrderFlags |= session.IsClearingFlag
}

// onCallEnded continues a session that has waited for a call.
func (ib *inboxes) onCallEnded(slot uint32, callID uint64) {
	clears := slices.DeleteFunc(ib.clearsBySlot[slot], func(x pendingClear) bool { return x.callID == callID })
	ib.clearsBySlot[slot] = clears
	if len(clears) == 0 {
		ib.dropClears(slot)
	}
	ib.wake(slot)
}

func (ib *inboxes) dropClears(slot uint32) {
	delete(ib.clearsBySlot, slot)
	ib.session(slot).OrderFlags &^= session.IsClearingFlag
}

// awaitsClear reports whether m publishes to a topic whose history its session is clearing.
func (ib *inboxes) awaitsClear(slot uint32, m *queuedMessage) bool {
	hasTopic := func(x pendingClear) bool { return x.topic == m.permission.URI }
	return m.kind == queuedPublish && slices.ContainsFunc(ib.clearsBySlot[slot], hasTopic)
}

// beginClearWait opens the inbox for a message that finds no others waiting, if it has to wait for
// a clear.
func (ib *inboxes) beginClearWait(slot uint32, encoded []byte) bool {
	if ib.session(slot).OrderFlags&session.IsClearingFlag == 0 || !ib.awaitsClear(slot, ib.classify(slot, encoded)) {
		return false
	}

	ib.open(slot, crossing.NoWait).hasReadAhead = true
	return true
}

package broker

import (
	"slices"

	"kleeblatt/internal/route"
)

// On a node that reaches no peer, only the disk outlasts the process. The acknowledgement of a
// change in a durable realm therefore waits for a commit there. The cluster loop decides when that
// applies (internal/cluster/storage_acks.go).

// commitWaits numbers a worker's acknowledged changes of durable realms, and tracks which of them
// wait for a commit.
type commitWaits struct {
	isRequired bool
	// The changes after committedSerial, up to requestedSerial, wait for a commit. Later ones have
	// been made while a peer was reachable.
	lastSerial, requestedSerial, committedSerial uint64
}

// addChange returns the serial of a change. The caller must already have passed the change to the
// cluster loop, or its frame to worker 0.
func (w *commitWaits) addChange(b *Broker) uint64 {
	w.lastSerial++
	if w.isRequired {
		w.requestCommit(b)
	}
	return w.lastSerial
}

func (w *commitWaits) requestCommit(b *Broker) {
	w.requestedSerial = w.lastSerial
	b.core.NotifyTables(route.Op{Kind: route.OpAwaitCommit, Session: w.lastSerial})
}

// isWaiting reports whether the change with this serial waits for a commit. It is false for 0.
func (w *commitWaits) isWaiting(serial uint64) bool {
	return serial > w.committedSerial && serial <= w.requestedSerial
}

// OnCommitsRequired sets whether acknowledgements wait for commits. That includes the queued ones,
// because they wait for a peer that is now lost.
func (b *Broker) OnCommitsRequired(isRequired bool) {
	w := &b.eventRecovery.ackQueues.commits
	w.isRequired = isRequired

	hasQueuedAcks := slices.ContainsFunc(b.eventRecovery.ackQueues.queuesInCreationOrder,
		func(q *ackQueue) bool { return !q.hasEnded })
	if isRequired && hasQueuedAcks && w.requestedSerial < w.lastSerial {
		w.requestCommit(b)
	}
}

// OnCommitted acknowledges the changes up to a serial.
func (b *Broker) OnCommitted(serial uint64) {
	w := &b.eventRecovery.ackQueues.commits
	w.committedSerial = max(w.committedSerial, serial)
	b.SendReadyAcks()
}

// replyAfterCommit sends the empty result of a call that has changed stored data of its realm.
func (b *Broker) replyAfterCommit(slot uint32, callID uint64) {
	aq := &b.eventRecovery.ackQueues
	if !aq.commits.isRequired || !b.core.Sessions.BySlot[slot].Realm.Durable {
		b.calls.Reply(callID)
		return
	}

	b.calls.AcceptCall(callID)
	aq.sendOrQueueAck(
		slot,
		&pendingAck{kind: ackResult, requestOrCallID: callID, commitSerial: aq.commits.addChange(b)},
	)
}

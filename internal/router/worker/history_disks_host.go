package worker

import (
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/router/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// workerWithheldAckHost adapts a Worker to withheldAckHost.
type workerWithheldAckHost struct{ worker *Worker }

func (h workerWithheldAckHost) poolOwner(slot uint32) reserve.Owner {
	return h.worker.sessions.sessions[slot].poolOwner()
}

func (h workerWithheldAckHost) scratch() []byte { return h.worker.arena[len(h.worker.arena):] }

func (h workerWithheldAckHost) counters() *Stats { return &h.worker.stats }

func (h workerWithheldAckHost) refuse(slot uint32, m *codec.Message, uri, reason string) {
	h.worker.failPublish(slot, m, wantsAck(m), uri, reason)
}

func (h workerWithheldAckHost) sendElsewhere(slot uint32) bool {
	w := h.worker
	if w.sessions.sessions[slot].state != stateOpen || !w.eventRecovery.withheldAcks.canMove(slot) {
		return false
	}
	w.sendGoodbyeWithText(slot, wamp.CloseDisksUnavailable,
		"this node cannot get publications onto enough disks, and the outcome of the unacknowledged ones is unknown; use another node", stateAwaitingGoodbye)
	w.awaitGoodbye(slot)
	return true
}

func (h workerWithheldAckHost) firstQueuedAcks(yield func(uint32, *pendingAck) bool) {
	for _, q := range h.worker.eventRecovery.ackQueues.queuesInCreationOrder {
		if len(q.list) > 0 && !yield(q.slot, &q.list[0]) {
			return
		}
	}
}

func (h workerWithheldAckHost) sendSyncedAcks(clock int64) { h.worker.onHistoryConfirmed(0, clock) }

func (h workerWithheldAckHost) notifyTables(op route.Op) { h.worker.notifyTables(op) }

func (h workerWithheldAckHost) addTimer(t timer) { h.worker.timers.add(t) }

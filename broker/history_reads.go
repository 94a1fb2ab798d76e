package broker

import (
	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
)

// maxHistoryReads limits how many history reads may be waiting on a worker. Users with few waiting
// reads may use some extra capacity beyond it.
const maxHistoryReads = 1 << 14

// historyReads runs the calls of kleeblatt.session.last (history_last.go), and limits their number.
// A read continues after its call is canceled or its session has ended, so the per-session limits
// are not sufficient.
type historyReads struct {
	broker *Broker
	store  *eventstore.Store
	stats  *session.Counters
	epoch  int64 // session.Config.Epoch

	lastEvents lastEventsCalls

	countPool     reserve.Pool
	ownerByCallID map[uint64]reserve.Owner
}

func (h *historyReads) init(b *Broker, store *eventstore.Store, stats *session.Counters, c *session.Config) {
	*h = historyReads{broker: b, store: store, stats: stats, epoch: c.Epoch}
	h.countPool = reserve.NewSlotPool(maxHistoryReads)
	h.ownerByCallID = map[uint64]reserve.Owner{}
}

// releaseCharges releases the charges of a call's history read, if it has one.
func (h *historyReads) releaseCharges(call uint64) {
	if owner, ok := h.ownerByCallID[call]; ok {
		h.countPool.Release(owner, 1)
		delete(h.ownerByCallID, call)
	}
}

// begin counts a history read against the worker's limit until the cluster loop has responded. If
// the limit is reached, it ends the call and returns false.
func (h *historyReads) begin(callID uint64, q *route.Query) bool {
	if !h.countPool.Take(q.Owner, 1) {
		h.stats.Limited[route.LimitHistoryReads]++
		h.broker.calls.FailCall(callID, wamp.ErrUnavailable,
			"the node has reached its limit of waiting history reads; send fewer at a time, and retry")
		return false
	}
	h.ownerByCallID[callID] = q.Owner
	return true
}

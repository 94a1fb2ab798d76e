package worker

import (
	"kleeblatt/broker/eventstore"
	"kleeblatt/dealer"
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

// maxHistoryReads limits how many history reads may be waiting on a worker. Users with few waiting
// reads may use some extra capacity beyond it.
const maxHistoryReads = 1 << 14

// historyReads runs the calls of kleeblatt.session.last (history_last.go), and limits their number.
// A read continues after its call is canceled or its session has ended, so the per-session limits
// are not sufficient.
type historyReads struct {
	worker *Worker
	store  *eventstore.Store
	stats  *Stats
	epoch  int64 // WorkerConfig.Epoch

	lastEvents lastEventsCalls

	countPool     reserve.Pool
	ownerByCallID map[uint64]reserve.Owner
}

func (h *historyReads) init(w *Worker, store *eventstore.Store, stats *Stats, c *WorkerConfig) {
	*h = historyReads{worker: w, store: store, stats: stats, epoch: c.Epoch}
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
func (h *historyReads) begin(c *dealer.Call, q *route.Query) bool {
	if !h.countPool.Take(q.Owner, 1) {
		h.stats.Limited[route.LimitHistoryReads]++
		h.worker.endCallWithError(c, wamp.ErrUnavailable,
			"the node has reached its limit of waiting history reads; send fewer at a time, and retry")
		return false
	}
	h.ownerByCallID[c.ID] = q.Owner
	return true
}

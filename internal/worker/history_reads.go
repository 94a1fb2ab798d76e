package worker

import (
	"kleeblatt/broker/eventstore"
	"kleeblatt/dealer"
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

const (
	// maxHistoryReads limits how many history reads may be waiting on a worker. Users with few
	// waiting reads may use some extra capacity beyond it.
	maxHistoryReads = 1 << 14
	// minHistoryReadPoolBytes is the smallest size of the memory pool for the events that a
	// worker's history reads collect. It is large enough for the largest possible result.
	minHistoryReadPoolBytes = 9 << 20
)

// historyReads runs the calls that wait for past events: kleeblatt.session.last (history_last.go),
// and wamp.subscription.get_events with the keyword "ago" (recovery_byage.go). It also limits their
// number and their memory. A read continues after its call is canceled or its session has ended, so
// the per-session limits are not sufficient.
type historyReads struct {
	worker *Worker
	store  *eventstore.Store
	stats  *Stats
	epoch  int64 // WorkerConfig.Epoch

	lastEvents lastEventsCalls
	ageQueries map[*eventstore.SessionReader]ageQuery

	countPool, memoryPool reserve.Pool
	chargeByCallID        map[uint64]callMemoryCharge
}

func (h *historyReads) init(w *Worker, store *eventstore.Store, stats *Stats, c *WorkerConfig) {
	*h = historyReads{worker: w, store: store, stats: stats, epoch: c.Epoch}
	h.countPool = reserve.NewSlotPool(maxHistoryReads)
	if c.DelayedBytes > 0 {
		h.memoryPool = reserve.NewSlotPool(max(c.DelayedBytes/int64(c.Count), minHistoryReadPoolBytes))
	}
	h.chargeByCallID = map[uint64]callMemoryCharge{}
}

// chargeBytes charges the bytes of one more event to a call's history read, and reports whether
// they fit.
func (h *historyReads) chargeBytes(call uint64, bytes int) bool {
	c := h.chargeByCallID[call]
	if !h.memoryPool.Take(c.chargedTo, int64(bytes)) {
		return false
	}
	c.bytes += int64(bytes)
	h.chargeByCallID[call] = c
	return true
}

// releaseCharges releases the charges of a call's history read, if it has one.
func (h *historyReads) releaseCharges(call uint64) {
	if c, ok := h.chargeByCallID[call]; ok {
		h.countPool.Release(c.chargedTo, 1)
		h.memoryPool.Release(c.chargedTo, c.bytes)
		delete(h.chargeByCallID, call)
	}
}

// begin counts a history read against the worker's limit until the cluster loop has responded. If
// the limit is reached, it ends the call and returns false.
func (h *historyReads) begin(c *dealer.Call, q *route.Query) bool {
	if !h.countPool.Take(q.Owner, 1) {
		h.stats.extraLimited[route.ExtraLimitHistoryReads]++
		h.worker.endCallWithError(c, wamp.ErrUnavailable,
			"the node has reached its limit of waiting history reads; send fewer at a time, and retry")
		return false
	}
	h.chargeByCallID[c.ID] = callMemoryCharge{chargedTo: q.Owner}
	return true
}

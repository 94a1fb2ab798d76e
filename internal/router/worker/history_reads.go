package worker

import (
	"kleeblatt/dealer"
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/router/route"
	"kleeblatt/internal/wamp"
)

const (
	// maxHistoryReads limits how many history reads may be waiting on a worker. Users with few waiting reads may use
	// some extra capacity beyond it.
	maxHistoryReads = 1 << 14
	// minHistoryReadPoolBytes is the smallest size of the memory pool for the events that a worker's history reads collect.
	// It is large enough for the largest possible result.
	minHistoryReadPoolBytes = 9 << 20
)

// historyReads limits the number and the memory of the calls that wait for past events: kleeblatt.session.last, and
// wamp.subscription.get_events with the keyword "ago". A read continues after its call is canceled or its session has
// ended, so the per-session limits are not sufficient.
type historyReads struct {
	countPool, memoryPool reserve.Pool
	chargeByCallID        map[uint64]callMemoryCharge
}

func (x *historyReads) init(c *WorkerConfig) {
	x.countPool = reserve.NewSlotPool(maxHistoryReads)
	if c.DelayedBytes > 0 {
		x.memoryPool = reserve.NewSlotPool(max(c.DelayedBytes/int64(c.Count), minHistoryReadPoolBytes))
	}
	x.chargeByCallID = map[uint64]callMemoryCharge{}
}

// chargeBytes charges the bytes of one more event to a call's history read, and reports whether they fit.
func (x *historyReads) chargeBytes(call uint64, bytes int) bool {
	c := x.chargeByCallID[call]
	if !x.memoryPool.Take(c.chargedTo, int64(bytes)) {
		return false
	}
	c.bytes += int64(bytes)
	x.chargeByCallID[call] = c
	return true
}

// releaseCharges releases the charges of a call's history read, if it has one.
func (x *historyReads) releaseCharges(call uint64) {
	if c, ok := x.chargeByCallID[call]; ok {
		x.countPool.Release(c.chargedTo, 1)
		x.memoryPool.Release(c.chargedTo, c.bytes)
		delete(x.chargeByCallID, call)
	}
}

// beginHistoryRead counts a history read against the worker's limit until the cluster loop has responded. If the limit is
// reached, it ends the call and returns false.
func (w *Worker) beginHistoryRead(c *dealer.Call, q *route.Query) bool {
	x := &w.eventRecovery.historyReads
	if !x.countPool.Take(q.Owner, 1) {
		w.stats.ReadsRefused++
		w.endCallWithError(c, wamp.ErrUnavailable, "the node has reached its limit of waiting history reads; send fewer at a time, and retry")
		return false
	}
	x.chargeByCallID[c.ID] = callMemoryCharge{chargedTo: q.Owner}
	return true
}

package pertopic

import (
	"math"
	"time"

	"kleeblatt/internal/base/machine"
)

// A full cluster that lacks a node must delete events, keep single copies, or use more memory. The
// node will probably return, so its peers use more memory for a while. One stop adds at most that
// node's budget, so a headroom of the same size suffices.
//
// These rules hold:
//
//   - The store never exceeds its budget plus Headroom.MaxBytes, because every merge evicts down to
//     that sum.
//   - The headroom is open before a handover arrives, because a handover begins with an offer. This
//     node's own view would not do: a peer may notice a loss earlier. Neither would the handover
//     requests, which periodic repairs use too.
//   - All events may use the headroom. Forwarded copies arrive like new events, and new events
//     would otherwise evict the copies.
//   - Nothing is declined, so placement, acknowledgements and readiness do not depend on the
//     headroom.

const (
	// headroomTime is how long the headroom lasts after the latest offer, and after the latest
	// absence.
	headroomTime = int64(time.Hour)
	// maxEvictionsPerTick bounds the work of one loop iteration while the headroom ends.
	maxEvictionsPerTick = 1024
	// diskMarginDivisor divides the budget to give the amount of other records for which the
	// headroom leaves space on the volume.
	diskMarginDivisor = 8
)

// Headroom lets the topics without the option disks exceed their budget around the absence of a
// node.
type Headroom struct {
	// MaxBytes is the most that the store may hold beyond its budget.
	MaxBytes int
	// SpareDiskBytes returns how many more bytes of records fit on the volume. It is nil if the
	// node has no disk.
	SpareDiskBytes func() int64

	store    *Store
	clock    headroomClock
	usesDisk bool  // a durable realm has a per-topic history
	endsAt   int64 // 0 while the headroom is closed

	// hasMarks caches whether the topics record an eviction, as of the comparisonSchedule.round
	// before nextMarkCheckRound.
	hasMarks           bool
	nextMarkCheckRound uint64
}

// headroomClock is the part of Host that a Headroom uses.
type headroomClock interface {
	Now() int64
	WallMillis() int64
}

// Open lets the store exceed its budget for the next headroomTime.
func (h *Headroom) Open() {
	if h.MaxBytes > 0 {
		h.endsAt = h.clock.Now() + headroomTime
	}
}

// SetBudget replaces the store's budget and MaxBytes. A lower budget takes effect with the next
// event.
func (h *Headroom) SetBudget(budgetBytes, maxBytes int) {
	h.store.BudgetBytes = budgetBytes
	h.MaxBytes = maxBytes
}

// StoreFits reports whether the store's events and cleared topics are within a budget of this size.
func (h *Headroom) StoreFits(budgetBytes int) bool {
	return h.store.bytes <= budgetBytes &&
		h.store.clearedTopicPool.Used() <= int64(budgetBytes/clearedTopicBudgetDivisor)
}

// IsInUse reports whether the store exceeds its budget.
func (h *Headroom) IsInUse() bool { return h.store.bytes > h.store.BudgetBytes }

// Close evicts down to the budget at once, and returns the number of evicted events. Its duration
// is not bounded, so it is for a node that has not started its loops.
func (h *Headroom) Close() int {
	before := h.store.evictedEventCount
	h.shrink(math.MaxInt)
	return int(h.store.evictedEventCount - before)
}

// tick prolongs or ends the headroom, which must be open.
func (h *Headroom) tick(now int64, isNodeAbsent bool) {
	if isNodeAbsent {
		h.Open()
	} else if machine.IsDue(h.endsAt, now) {
		h.shrink(maxEvictionsPerTick)
	}
}

func (h *Headroom) isOpen() bool { return h != nil && h.endsAt != 0 }

// shrink evicts some of the events that exceed the budget, and closes the headroom when none is
// left.
func (h *Headroom) shrink(maxEvictions int) {
	wallMillis := h.clock.WallMillis()
	for range maxEvictions {
		if !h.IsInUse() || len(h.store.realmsBySize) == 0 {
			h.endsAt = 0
			return
		}
		h.store.evictOne(wallMillis)
	}
}

// usableBytes returns by how much a store of the given size may exceed its budget while the
// headroom is open. A volume that is short of space only stops the growth, so that another program
// that fills it deletes no events.
func (h *Headroom) usableBytes(storeBytes int) int {
	if !h.usesDisk || h.SpareDiskBytes == nil {
		return h.MaxBytes
	}

	// The synced topics of a stopped node need space too. They come first, because their publishers
	// would have to wait.
	synced := h.store.syncedBudget
	syncedGrowth := min(synced.Used(), max(synced.Limit()-synced.Used(), 0))
	spare := h.SpareDiskBytes() - syncedGrowth - int64(h.store.BudgetBytes/diskMarginDivisor)
	excess := int64(storeBytes - h.store.BudgetBytes)
	// The current excess stays allowed. It may grow by the spare space, up to MaxBytes.
	return int(max(excess+min(max(spare, 0), int64(h.MaxBytes)-excess), 0))
}

// bytesAwaitingFirstEviction returns by how much a store that has never evicted exceeds its budget.
// hasMarks reports the evictions before the node's start. It may visit every topic, so it is called
// once in each round of comparisons.
func (h *Headroom) bytesAwaitingFirstEviction(round uint64, hasMarks func() bool) int {
	if !h.isOpen() || !h.IsInUse() || h.store.evictedEventCount > 0 {
		return 0
	}

	if round >= h.nextMarkCheckRound {
		h.nextMarkCheckRound = round + 1
		h.hasMarks = hasMarks()
	}

	if h.hasMarks {
		return 0
	}
	return h.store.bytes - h.store.BudgetBytes
}

package eventstore

import (
	"cmp"
	"slices"

	"kleeblatt/internal/route/wire"
)

// Ordinary subscriptions, which are not kept, share one record of each publisher sequence per
// worker.
//
// A publisher that reconnects can overtake its own acknowledged events, which it will not retry.
// The worker cannot hold the new events back, because it does not know whether the earlier ones
// concern its topics. It delivers the earlier ones late instead.
//
// Invariant: no number in recentSequence.overtaken has arrived. A range only ever covers numbers
// that an arrival has skipped, and each later arrival removes its own number. The worker therefore
// accepts every number at most once.

const (
	// maxRecentSequences is the capacity of each of the two maps in recentSequences. A worker thus
	// remembers at least this many publisher sequences.
	maxRecentSequences = 1 << 15
	// maxOvertakenRanges limits recentSequence.overtaken. A publisher that uses the HTTP bridge can
	// change its node with every request, and a range may never fill, because a worker receives
	// only some topics.
	maxOvertakenRanges = 4096
	// While a worker has maxOvertakenRangesPerWorker ranges, a sequence grows only up to
	// reservedOvertakenRanges.
	maxOvertakenRangesPerWorker = 1 << 18
	reservedOvertakenRanges     = 16
)

// Arrival relates an x_once publication to those of its sequence that have reached the worker
// before. The zero value describes a publication that is in order.
type Arrival struct {
	IsRepeat bool
	// IsSecondRetry is true for a repeat that has already arrived as a repeat.
	IsSecondRetry     bool
	originalAgeMillis uint32         // see Store.MarkRepeat
	overtakenBy       overtakeSerial // 0 unless the publication is late
}

// IsLate reports whether the publication is new to the worker, although a later one of its sequence
// has arrived.
func (a Arrival) IsLate() bool { return a.overtakenBy != 0 }

// overtakeSerial numbers the publications that have arrived ahead of acknowledged predecessors,
// from 1.
type overtakeSerial uint64

// recentSequences holds the publisher sequences that a worker has seen recently. When
// currentGeneration is full, it replaces previousGeneration, whose entries are discarded.
type recentSequences struct {
	currentGeneration, previousGeneration map[uint64]recentSequence
	latestLoss                            LossSerial
	hasHadOrphans                         bool
	rangeCount                            int // the overtaken ranges of all sequences
	nextRangeExpiryAt                     int64
}

type recentSequence struct {
	highestSeq    uint64     // the highest wire.OnceSequencePosition.N
	highestRepeat uint64     // the highest one that has arrived as a repeat
	orphanedBy    LossSerial // 0 unless the sequence is orphaned
	nodeSlot      uint8      // the node from which highestSeq arrived first
	// hasAdvancedFeed is false if the worker had no readers at that time, so that its feeds lagged.
	hasAdvancedFeed bool
	// overtaken lists, in ascending order, the numbers below highestSeq that may still arrive from
	// the publisher's earlier sessions.
	overtaken []overtakenRange
}

// overtakenRange holds the numbers in (after, upTo].
type overtakenRange struct {
	after, upTo uint64
	by          overtakeSerial
	openedAt    int64
}

func (r *recentSequences) get(sequence uint64) recentSequence {
	if x, known := r.currentGeneration[sequence]; known {
		return x
	}
	return r.previousGeneration[sequence]
}

// advance records in-order arrivals up to n, which follow one that RecordArrival has just seen.
func (r *recentSequences) advance(sequence, n uint64) {
	x := r.currentGeneration[sequence]
	x.highestSeq = n
	r.currentGeneration[sequence] = x
}

// startGeneration discards the sequences that have been idle for a generation.
func (r *recentSequences) startGeneration() {
	for _, x := range r.previousGeneration {
		r.rangeCount -= len(x.overtaken)
	}
	r.previousGeneration = r.currentGeneration
	r.currentGeneration = map[uint64]recentSequence{}
}

// hasSpaceForRanges reports whether the worker is below its limit. At the limit, it removes the
// ranges that are too old to fill.
func (r *recentSequences) hasSpaceForRanges(now int64) bool {
	if r.rangeCount > maxOvertakenRangesPerWorker && now >= r.nextRangeExpiryAt {
		r.nextRangeExpiryAt = now + minute
		for _, generation := range []map[uint64]recentSequence{r.currentGeneration, r.previousGeneration} {
			for id, x := range generation {
				count := len(x.overtaken)
				recent := slices.DeleteFunc(x.overtaken, func(o overtakenRange) bool {
					return now-o.openedAt > onceSequenceRetention
				})
				if len(recent) < count {
					r.rangeCount -= count - len(recent)
					x.overtaken = slices.Clone(recent)
					generation[id] = x
				}
			}
		}
	}
	return r.rangeCount <= maxOvertakenRangesPerWorker
}

// limitRanges removes the lowest range of a sequence that has just gained one, if that exceeds a
// limit.
func (r *recentSequences) limitRanges(now int64, sequence uint64) {
	limit := reservedOvertakenRanges
	if r.hasSpaceForRanges(now) {
		limit = maxOvertakenRanges
	}

	if x := r.currentGeneration[sequence]; len(x.overtaken) > limit {
		x.overtaken = x.overtaken[1:]
		r.currentGeneration[sequence] = x
		r.rangeCount--
	}
}

// rangeCountBelow returns how many overtaken ranges have a number up to n.
func (rs *recentSequence) rangeCountBelow(n uint64) int {
	count, _ := slices.BinarySearchFunc(rs.overtaken, n, func(r overtakenRange, n uint64) int {
		return cmp.Compare(r.after, n)
	})
	return count
}

// classify also returns the index of a late publication's range.
func (rs *recentSequence) classify(n uint64) (a Arrival, rangeIndex int) {
	if n > rs.highestSeq {
		return Arrival{}, 0
	}
	if i := rs.rangeCountBelow(n) - 1; i >= 0 && n <= rs.overtaken[i].upTo {
		return Arrival{overtakenBy: rs.overtaken[i].by}, i
	}
	return Arrival{IsRepeat: true, IsSecondRetry: n <= rs.highestRepeat}, 0
}

// highestOvertakenUpTo returns the highest number up to n that may still arrive late, or 0.
func (rs *recentSequence) highestOvertakenUpTo(n uint64) uint64 {
	if i := rs.rangeCountBelow(n) - 1; i >= 0 {
		return min(rs.overtaken[i].upTo, n)
	}
	return 0
}

// acknowledgedElsewhere returns the highest predecessor of o that another worker has acknowledged.
// The publisher sends the remaining predecessors through the same worker as o, so they cannot be
// late.
func acknowledgedElsewhere(o *wire.OnceSequencePosition) uint64 {
	upTo := o.Older
	for _, d := range o.After {
		upTo = max(upTo, d.N)
	}
	return min(upTo, o.N-1)
}

// recordLate removes o from the range with the index i, together with the predecessors that o would
// have followed.
func (rs *recentSequence) recordLate(i int, o *wire.OnceSequencePosition) {
	r := rs.overtaken[i]
	rs.overtaken[i].after = o.N
	if o.N == r.upTo {
		rs.overtaken = slices.Delete(rs.overtaken, i, i+1)
	}

	if upTo := acknowledgedElsewhere(o); upTo > r.after {
		r.upTo = upTo
		rs.overtaken = slices.Insert(rs.overtaken, i, r)
	}

	if cap(rs.overtaken) > max(4*len(rs.overtaken), reservedOvertakenRanges) {
		rs.overtaken = slices.Clone(rs.overtaken) // rangeCount does not cover spare capacity
	}
}

// RecordArrival records and classifies an x_once publication from the node in the given slot.
func (s *Store) RecordArrival(now int64, o *wire.OnceSequencePosition, nodeSlot uint8) Arrival {
	t := &s.recentSequences
	x, known := t.currentGeneration[o.Sequence]
	if !known {
		x = t.previousGeneration[o.Sequence]
		delete(t.previousGeneration, o.Sequence)
		if t.currentGeneration == nil || len(t.currentGeneration) >= maxRecentSequences {
			t.startGeneration()
		}
	}

	earlierRangeCount := len(x.overtaken)
	a, rangeIndex := x.classify(o.N)
	a.originalAgeMillis = originalAgeOf(o)
	switch {
	case a.IsRepeat:
		s.stats.Repeats++
		if o.IsRepeat() {
			s.recordReceivedOriginals(now, o, &x)
		}
		x.highestRepeat = max(x.highestRepeat, o.N)
	case a.IsLate():
		x.recordLate(rangeIndex, o)
	default:
		if upTo := acknowledgedElsewhere(o); upTo > x.highestSeq {
			x.overtaken = append(x.overtaken,
				overtakenRange{x.highestSeq, upTo, s.newerValues.recordOvertake(now), now})
		}
		x.highestSeq = o.N
		x.orphanedBy = 0
		x.nodeSlot = nodeSlot
		x.hasAdvancedFeed = s.HasSessionReaders()
	}

	t.currentGeneration[o.Sequence] = x
	t.rangeCount += len(x.overtaken) - earlierRangeCount
	if len(x.overtaken) > earlierRangeCount {
		t.limitRanges(now, o.Sequence)
	}
	return a
}

// PeekArrival is like RecordArrival, but does not record the publication.
func (s *Store) PeekArrival(o *wire.OnceSequencePosition) Arrival {
	x := s.recentSequences.get(o.Sequence)
	a, _ := x.classify(o.N)
	return a
}

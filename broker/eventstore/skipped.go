package eventstore

import (
	"slices"

	"kleeblatt/internal/route/wire"
)

// A reader discards a publication that its publisher sequence has already passed, and sends a gap
// notice if the subscription may lack it. A predecessor that the reader has stopped waiting for can
// concern any subscription. An event that a result of kleeblatt.session.last has lacked
// (orphans.go) concerns only the subscription of that call, and an overtaken repeat only the
// subscriptions that it matches.
//
// A sequence's skippedAfter and skippedUpTo enclose all such publications, and its skippedRanges
// narrow that down by subscription. Dropping all ranges of a sequence can therefore cause a
// needless notice, but never a silent loss.
//
// A position carries all ranges of a sequence or none.

const (
	allSubscriptions = 0 // not a valid subscription id
	// maxSkippedRanges limits the ranges of a sequence. Further subscriptions extend the range for
	// allSubscriptions. A retry can then cause a needless out_of_order on the session's other
	// subscriptions.
	maxSkippedRanges = 16
)

// skippedRange holds the sequence numbers in (after, upTo] that a subscription may lack. It is
// empty if upTo is 0.
type skippedRange struct{ subscription, after, upTo uint64 }

// extend makes the range enclose another one, and reports whether it has grown.
func (r *skippedRange) extend(other skippedRange) bool {
	previous := *r
	if r.upTo == 0 || other.after < r.after {
		r.after = other.after
	}
	r.upTo = max(r.upTo, other.upTo)
	return *r != previous
}

// recordSkipped adds a range to a sequence, and reports whether that has changed anything.
func (r *SessionReader) recordSkipped(x *onceSequenceState, added skippedRange) bool {
	whole := skippedRange{allSubscriptions, x.skippedAfter, x.skippedUpTo}
	if x.skippedRanges == nil && added.subscription != allSubscriptions {
		x.skippedRanges = append(r.store.sequenceStates.spaceForRanges(x), whole)
	}

	hasGrown := whole.extend(added)
	x.skippedAfter = whole.after
	x.skippedUpTo = whole.upTo
	if x.skippedRanges == nil {
		return hasGrown
	}

	i := slices.IndexFunc(x.skippedRanges, func(k skippedRange) bool { return k.subscription == added.subscription })
	if i >= 0 {
		return x.skippedRanges[i].extend(added)
	}

	x.skippedRanges = slices.DeleteFunc(x.skippedRanges, func(k skippedRange) bool {
		return k.subscription != allSubscriptions && !r.HasSubscription(k.subscription)
	})
	if len(x.skippedRanges) == maxSkippedRanges {
		return x.skippedRanges[0].extend(added)
	}
	x.skippedRanges = append(x.skippedRanges, added)
	return true
}

// recordSkippedRepeat leaves the notice for an overtaken repeat to its original, which is replayed
// only if it does not precede the subscription.
func (r *SessionReader) recordSkippedRepeat(subscription uint64, o *wire.OnceSequencePosition) {
	t := &r.onceSequences
	x := t.editCurrent(o.Sequence, r.store)
	r.recordSkipped(x, skippedRange{subscription, o.N - 1, o.N})
	t.commit(len(t.handles)-1, x, r.store)
}

// mayLack reports whether a subscription may lack the publication n, which lies between
// skippedAfter and skippedUpTo.
func (s *onceSequenceState) mayLack(subscription, n uint64) bool {
	return s.skippedRanges == nil || slices.ContainsFunc(s.skippedRanges, func(k skippedRange) bool {
		return (k.subscription == subscription || k.subscription == allSubscriptions) && k.after < n && n <= k.upTo
	})
}

package broker

import (
	"cmp"
	"slices"
)

// maxReplicaLagMillis is how much later than this node another replica is assumed to date an event,
// through delay or a clock that is ahead.
const maxReplicaLagMillis = 2000

// MergeHistories returns the union of two replicas of a history, without duplicates. Events in both
// replicas preserve their order in a. An event that is only in b is placed before the next event
// that both have, which preserves both orders. The nodes' clocks differ, so timestamps decide only
// where neither replica orders two events. Of two versions of an event, the one that excludes fewer
// authids remains.
//
// Two replicas can have the events of different publishers in opposite orders. An event that is
// only in b then has no place that agrees with both, and the order of its own publisher decides.
func MergeHistories(a, b []*HistoryEvent) []*HistoryEvent {
	return mergeWithLiveEvents(a, b, nil)
}

// mergeWithLiveEvents is MergeHistories for a replica a that is recording. isLive has the IDs of
// the events that have arrived there since it began to.
func mergeWithLiveEvents(a, b []*HistoryEvent, isLive map[uint64]bool) []*HistoryEvent {
	merged := mergeHistories(a, b, true)
	if len(a) > 0 && len(merged) > len(a) {
		restorePublisherOrder(merged, a, b, isLive)
	}
	return merged
}

// restorePublisherOrder moves each event that is only in b between its neighbors from the same
// publisher. The events of a do not move relative to each other, because readers may be paging
// through them.
func restorePublisherOrder(merged, a, b []*HistoryEvent, isLive map[uint64]bool) {
	// The events of a get the odd ranks, and the others the even ranks between them.
	ranks := make(map[uint64]int, len(merged))
	for i, e := range a {
		ranks[e.ID] = 2*i + 1
	}

	isInA := func(e *HistoryEvent) bool { return ranks[e.ID]%2 == 1 }
	raiseAboveEarlier := func(events []*HistoryEvent) {
		lowest := 0
		for _, e := range events {
			if isInA(e) {
				lowest = ranks[e.ID] + 1
			} else {
				ranks[e.ID] = max(ranks[e.ID], lowest)
			}
		}
	}

	lowerBelowLater := func(events []*HistoryEvent) {
		highest := 2 * len(a)
		for _, e := range slices.Backward(events) {
			if isInA(e) {
				highest = ranks[e.ID] - 1
			} else {
				ranks[e.ID] = min(ranks[e.ID], highest)
			}
		}
	}

	raiseAboveEarlier(merged)

	publishersOfA := groupByPublisher(a)
	for publisher, fromB := range groupByPublisher(b) {
		if fromA := publishersOfA[publisher]; len(fromA) > 0 {
			postdateFirstLiveEvent(fromA, isLive)

			// One session's events reach all replicas in the same order, so this merge has no
			// conflicts.
			events := mergeHistories(fromA, fromB, true)
			raiseAboveEarlier(events)
			lowerBelowLater(events)
		}
	}

	slices.SortStableFunc(merged, func(x, y *HistoryEvent) int { return cmp.Compare(ranks[x.ID], ranks[y.ID]) })
}

// postdateFirstLiveEvent replaces the first live event of a publisher with a copy that has a later
// timestamp. The replica has missed only what came before that event, even if another replica got
// it later. An event that is later still was missed in a partition.
func postdateFirstLiveEvent(events []*HistoryEvent, isLive map[uint64]bool) {
	if i := slices.IndexFunc(events, func(e *HistoryEvent) bool { return isLive[e.ID] }); i >= 0 {
		postdated := *events[i]
		postdated.At += maxReplicaLagMillis
		events[i] = &postdated
	}
}

func groupByPublisher(events []*HistoryEvent) map[uint64][]*HistoryEvent {
	groups := map[uint64][]*HistoryEvent{}
	for _, e := range events {
		if e.Publisher != 0 {
			groups[e.Publisher] = append(groups[e.Publisher], e)
		}
	}
	return groups
}

// mergeHistories is MergeHistories without regard to publishers. If byTime is false, it ignores
// timestamps: where neither replica orders two events, the one from b comes first.
func mergeHistories(a, b []*HistoryEvent, byTime bool) []*HistoryEvent {
	indexInA := make(map[uint64]int, len(a))
	for i, e := range a {
		indexInA[e.ID] = i
	}

	inB := make(map[uint64]bool, len(b))
	a = slices.Clone(a)
	for _, e := range b {
		inB[e.ID] = true
		if i, both := indexInA[e.ID]; both && len(e.Filter.ExcludeAuthID) < len(a[i].Filter.ExcludeAuthID) {
			a[i] = e
		}
	}

	out := make([]*HistoryEvent, 0, max(len(a), len(b)))
	nextInA := 0 // the events in a[:nextInA] have already been appended to out
	seen := map[uint64]struct{}{}
	for _, e := range b {
		i, both := indexInA[e.ID]
		if _, twice := seen[e.ID]; twice {
			continue
		}
		seen[e.ID] = struct{}{}

		switch {
		case !both:
			for ; byTime && nextInA < len(a) && !inB[a[nextInA].ID] && a[nextInA].At < e.At; nextInA++ {
				out = append(out, a[nextInA])
			}
			out = append(out, e)
		case i >= nextInA:
			out = append(out, a[nextInA:i+1]...)
			nextInA = i + 1
		}
	}

	return append(out, a[nextInA:]...)
}

package topics

import (
	"cmp"
	"slices"
)

// MergeHistories returns the union of two replicas of a history, without duplicates. The events
// that have a [HistoryEvent.Date] are sorted by it.
//
// The others follow the order of a, or else of b, and each publisher's events keep their order. The
// nodes' clocks differ, so times of arrival decide only where neither replica orders two events.
//
// Of two versions of an event, the one that excludes fewer authids remains, or else the one with
// the earlier date.
func MergeHistories(a, b []*HistoryEvent) []*HistoryEvent {
	merged := mergeHistories(a, b, true)

	var datedPlaces []int
	undatedPublishers := map[uint64]bool{}
	for i, e := range merged {
		if e.Date != 0 {
			datedPlaces = append(datedPlaces, i)
		} else if e.Publisher != 0 {
			undatedPublishers[e.Publisher] = true
		}
	}

	sortPlaces(merged, datedPlaces, compareDates)
	if len(undatedPublishers) > 0 {
		sortByArrival(merged, a, b, undatedPublishers)
	}
	return merged
}

// sortPlaces sorts the events at some indexes among themselves, and leaves the others in place.
func sortPlaces(events []*HistoryEvent, places []int, compare func(a, b *HistoryEvent) int) {
	selected := make([]*HistoryEvent, len(places))
	for i, place := range places {
		selected[i] = events[place]
	}

	slices.SortFunc(selected, compare)
	for i, place := range places {
		events[place] = selected[i]
	}
}

// sortByArrival orders the events of publishers that lack dates, such as meta events.
// Replicas interleave publishers differently, but receive each one's events in order.
func sortByArrival(merged, a, b []*HistoryEvent, publishers map[uint64]bool) {
	fromA := groupByPublisher(a)
	fromB := groupByPublisher(b)
	places := map[uint64][]int{}
	for i, e := range merged {
		places[e.Publisher] = append(places[e.Publisher], i)
	}

	for publisher := range publishers {
		ranks := map[uint64]int{}
		for i, e := range mergeHistories(fromA[publisher], fromB[publisher], true) {
			ranks[e.ID] = i
		}
		sortPlaces(merged, places[publisher], func(x, y *HistoryEvent) int {
			return cmp.Compare(ranks[x.ID], ranks[y.ID])
		})
	}
}

func groupByPublisher(events []*HistoryEvent) map[uint64][]*HistoryEvent {
	groups := map[uint64][]*HistoryEvent{}
	for _, e := range events {
		groups[e.Publisher] = append(groups[e.Publisher], e)
	}
	return groups
}

// supersedes reports whether e replaces another version of the same event. The dates differ if the
// publisher has retried the event on another node.
func (e *HistoryEvent) supersedes(other *HistoryEvent) bool {
	if n, m := len(e.Filter.ExcludeAuthID), len(other.Filter.ExcludeAuthID); n != m {
		return n < m
	}
	return e.Date != 0 && (other.Date == 0 || e.Date < other.Date)
}

// mergeHistories returns the union of two replicas. Events in both preserve their order in a. An
// event that is only in b is placed before the next event that both have. Where neither replica
// orders two events, their timestamps decide if byTime is true, and otherwise b's comes first.
func mergeHistories(a, b []*HistoryEvent, byTime bool) []*HistoryEvent {
	indexInA := make(map[uint64]int, len(a))
	for i, e := range a {
		indexInA[e.ID] = i
	}

	inB := make(map[uint64]bool, len(b))
	a = slices.Clone(a)
	for _, e := range b {
		inB[e.ID] = true
		if i, both := indexInA[e.ID]; both && e.supersedes(a[i]) {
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

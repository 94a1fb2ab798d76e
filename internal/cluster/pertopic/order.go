package pertopic

import (
	"cmp"
	"slices"

	"kleeblatt/internal/route/wire"
)

// sortOnceSequenceEvents sorts the events of each publisher sequence by their numbers, by moving
// each late event before the sequence's events with higher numbers. All other events stay in order,
// so a query with after_publication can miss only a moved event.
//
// The timestamps alone can give the wrong order after a failover. A crashed node may have
// replicated an event but not the preceding one, whose retry then gets a later timestamp. The
// publisher's next node may also have a clock that is slightly behind.
func sortOnceSequenceEvents(records []wire.HistoryRecord) {
	if onceSequenceEventsAreSorted(records) {
		return
	}

	type placed struct {
		wire.HistoryRecord
		at int // the record's index, or that of the event that it has to precede
	}

	all := make([]placed, len(records))
	inOrder := map[uint64][]placed{} // for each publisher sequence, its records that are already in order
	for i, r := range records {
		all[i] = placed{r, i}
		if r.Key.Sequence == 0 {
			continue
		}

		earlier := inOrder[r.Key.Sequence]
		next, _ := slices.BinarySearchFunc(earlier, r.Key.N, func(p placed, n uint64) int {
			return cmp.Compare(p.Key.N, n)
		})
		if next == len(earlier) {
			inOrder[r.Key.Sequence] = append(earlier, all[i])
			continue
		}

		all[i].at = earlier[next].at
		all[i].Stamp = earlier[next].Stamp
	}

	slices.SortFunc(all, func(a, b placed) int {
		return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.Key.N, b.Key.N))
	})
	for i, p := range all {
		records[i] = p.HistoryRecord
	}
}

func onceSequenceEventsAreSorted(records []wire.HistoryRecord) bool {
	latest := map[uint64]uint64{}
	for _, r := range records {
		if r.Key.Sequence == 0 {
			continue
		}
		if r.Key.N < latest[r.Key.Sequence] {
			return false
		}
		latest[r.Key.Sequence] = r.Key.N
	}
	return true
}

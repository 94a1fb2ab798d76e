package metaapi

import "slices"

// firstItems selects the smallest distinct items of a sequence, in memory for twice their number.
type firstItems[T any] struct {
	limit   int // at least 1
	compare func(a, b T) int

	items   []T
	hasMore bool // items were dropped, so items[:limit] is sorted
}

func (f *firstItems[T]) add(item T) {
	if f.hasMore && f.compare(item, f.items[f.limit-1]) >= 0 {
		return
	}

	f.items = append(f.items, item)
	if len(f.items) >= 2*f.limit {
		f.sorted()
	}
}

// sorted returns the selected items, and whether there were others.
func (f *firstItems[T]) sorted() (items []T, hasMore bool) {
	slices.SortFunc(f.items, f.compare)
	f.items = slices.CompactFunc(f.items, func(a, b T) bool { return f.compare(a, b) == 0 })
	if len(f.items) > f.limit {
		f.items = f.items[:f.limit]
		f.hasMore = true
	}
	return f.items, f.hasMore
}

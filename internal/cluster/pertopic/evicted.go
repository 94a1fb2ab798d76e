package pertopic

import (
	"cmp"
	"maps"
	"math/bits"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"
)

// A topic that is evicted as a whole loses its Bounds too. The evictionTable remembers it, so that
// it does not pass for a new topic. The table has one filter for each configuration entry of each
// realm. A filter is a blocked Bloom filter whose cells also hold a timestamp. It is nearly exact
// at first. When the table is full, the largest filter merges neighbouring cells. It then reports
// some other topics too, but still misses none.

const (
	// The table may use this fraction of Store.BudgetBytes in addition to the budget, and at least
	// minEvictionCells.
	evictionTableBudgetDivisor = 32
	minEvictionCells           = 4096
	// evictionCellBytes approximates the memory of a cell. A filter without its cells counts as
	// cellsPerFilter.
	evictionCellBytes = 40
	cellsPerFilter    = 8

	maxIndexBits  = 32
	signatureBits = 5 // the number of bits that a topic sets in its cell
)

// evictionCell summarizes the evicted topics whose hashes begin with the same bits.
type evictionCell struct {
	signature uint64 // the union of the topics' signatures
	timestamp int64  // the latest Bounds.evictedUpToTimestamp of the topics
}

func (c evictionCell) union(d evictionCell) evictionCell {
	return evictionCell{c.signature | d.signature, max(c.timestamp, d.timestamp)}
}

// cellAddress identifies a cell on all nodes.
type cellAddress struct {
	realm     string
	entryHash uint64 // identifies the configuration entry
	indexBits uint8
	index     uint32 // the first indexBits bits of the topics' hashes
}

// addressedCell is a cell as nodes send and store it.
type addressedCell struct {
	cellAddress
	evictionCell
	maxAge time.Duration
}

type evictionFilter struct {
	realm     string
	entryHash uint64
	indexBits uint8
	maxAge    time.Duration
	cells     map[uint32]evictionCell
}

// evictionTable remembers the topics that were evicted as a whole. Tables merge by union. The zero
// value is empty.
type evictionTable struct {
	filtersByRealm map[string][]*evictionFilter
	size           int               // the number of cells, plus cellsPerFilter for each filter
	onChange       func(cellAddress) // is called for each cell that is added, changed or removed; may be nil
}

func entryHashOf(match wamp.Match, pattern string) uint64 {
	return topics.Prefers(topics.Hash(pattern), uint64(match))
}

// locateTopic returns the index of a topic's cell in a filter with maxIndexBits, and the bits that
// it sets there.
func locateTopic(topic string) (index uint32, signature uint64) {
	hash := topics.Prefers(topics.Hash(topic), 1)
	positions := topics.Prefers(hash, 2)
	for range signatureBits {
		signature |= 1 << (positions % 64)
		positions /= 64
	}
	return uint32(hash >> 32), signature
}

// cellOfTopic returns the cell which records that a topic has lost its events up to timestamp.
func cellOfTopic(k Key, entryHash uint64, maxAge time.Duration, timestamp int64) addressedCell {
	index, signature := locateTopic(k.Topic)
	return addressedCell{
		cellAddress{k.Realm, entryHash, maxIndexBits, index}, evictionCell{signature, timestamp}, maxAge,
	}
}

// evictedUpTo returns the timestamp up to which a topic may have lost events when it was evicted as
// a whole, or 0.
func (t *evictionTable) evictedUpTo(k Key, policy *route.Policy) (timestamp int64) {
	filters := t.filtersByRealm[k.Realm]
	if len(filters) == 0 {
		return 0
	}

	entries := policy.TopicHistories(k.Realm)
	own, _ := entries.Entry(k.Topic)
	index, signature := locateTopic(k.Topic)

	for _, f := range filters {
		// The filter of another entry can have the topic after a reload. It is ignored once it is
		// no longer exact.
		isOfOtherEntry := func(e route.TopicHistory) bool {
			return e != own && entryHashOf(e.Match, e.Pattern) == f.entryHash
		}
		if f.indexBits < maxIndexBits && f.entryHash != entryHashOf(own.Match, own.Pattern) &&
			slices.ContainsFunc(entries, isOfOtherEntry) {
			continue
		}

		if c := f.cells[index>>(maxIndexBits-f.indexBits)]; c.signature&signature == signature {
			timestamp = max(timestamp, c.timestamp)
		}
	}
	return timestamp
}

// merge adds a cell, and reports whether that has changed the table. It keeps the table within its
// share of the budget.
func (t *evictionTable) merge(c addressedCell, budgetBytes int) bool {
	f := t.filterOf(c.cellAddress)
	if f == nil {
		f = t.addFilter(c.cellAddress)
	}
	f.maxAge = c.maxAge

	// A coarse cell cannot be split, because its topics are unknown. The filter therefore takes the
	// lower resolution.
	if c.indexBits < f.indexBits {
		t.coarsen(f, c.indexBits)
	}
	changed := t.mergeCell(f, c.index>>(c.indexBits-f.indexBits), c.evictionCell)

	if limit := max(budgetBytes/evictionTableBudgetDivisor/evictionCellBytes, minEvictionCells); t.size > limit {
		// Shrinking below the limit spreads its cost over many merges.
		t.shrinkTo(limit - limit/8)
	}
	return changed
}

// get returns the cell at an address, if the table has one there.
func (t *evictionTable) get(a cellAddress) (c addressedCell, ok bool) {
	if f := t.filterOf(a); f != nil && f.indexBits == a.indexBits {
		_, ok = f.cells[a.index]
		c = f.cellAt(a.index)
	}
	return c, ok
}

// allCells returns the cells, sorted by address.
func (t *evictionTable) allCells() (cells []addressedCell) {
	for _, f := range t.sortedFilters() {
		for _, index := range slices.Sorted(maps.Keys(f.cells)) {
			cells = append(cells, f.cellAt(index))
		}
	}
	return cells
}

// removeExpired removes the cells whose events would have expired by now.
func (t *evictionTable) removeExpired(wallMillis int64) {
	for _, f := range t.sortedFilters() {
		if f.maxAge != 0 {
			t.removeCells(f, func(c evictionCell) bool { return hasExpired(c.timestamp, f.maxAge, wallMillis) })
		}
	}
}

func (f *evictionFilter) cellAt(index uint32) addressedCell {
	return addressedCell{cellAddress{f.realm, f.entryHash, f.indexBits, index}, f.cells[index], f.maxAge}
}

func (f *evictionFilter) newestTimestamp() (timestamp int64) {
	for _, c := range f.cells {
		timestamp = max(timestamp, c.timestamp)
	}
	return timestamp
}

func (t *evictionTable) filterOf(a cellAddress) *evictionFilter {
	for _, f := range t.filtersByRealm[a.realm] {
		if f.entryHash == a.entryHash {
			return f
		}
	}
	return nil
}

func (t *evictionTable) addFilter(a cellAddress) *evictionFilter {
	if t.filtersByRealm == nil {
		t.filtersByRealm = map[string][]*evictionFilter{}
	}

	f := &evictionFilter{
		realm:     strings.Clone(a.realm),
		entryHash: a.entryHash,
		indexBits: maxIndexBits,
		cells:     map[uint32]evictionCell{},
	}
	t.filtersByRealm[f.realm] = append(t.filtersByRealm[f.realm], f)
	t.size += cellsPerFilter
	return f
}

func (t *evictionTable) sortedFilters() (filters []*evictionFilter) {
	for _, realm := range slices.Sorted(maps.Keys(t.filtersByRealm)) {
		filters = append(filters, t.filtersByRealm[realm]...)
	}
	return filters
}

func (t *evictionTable) mergeCell(f *evictionFilter, index uint32, c evictionCell) (changed bool) {
	before, known := f.cells[index]
	if known && before.union(c) == before {
		return false
	}

	if !known {
		t.size++
	}
	f.cells[index] = before.union(c)
	t.reportChange(f, index)
	return true
}

// removeCells removes the matching cells of f, and f itself if none remain.
func (t *evictionTable) removeCells(f *evictionFilter, remove func(evictionCell) bool) {
	for index, c := range f.cells {
		if remove(c) {
			delete(f.cells, index)
			t.size--
			t.reportChange(f, index)
		}
	}

	if len(f.cells) > 0 {
		return
	}

	t.size -= cellsPerFilter
	t.filtersByRealm[f.realm] = slices.DeleteFunc(t.filtersByRealm[f.realm], func(g *evictionFilter) bool {
		return g == f
	})
	if len(t.filtersByRealm[f.realm]) == 0 {
		delete(t.filtersByRealm, f.realm)
	}
}

// coarsen merges the cells of f whose indexes are equal in their first indexBits bits.
func (t *evictionTable) coarsen(f *evictionFilter, indexBits uint8) {
	cells := f.cells
	shift := f.indexBits - indexBits
	for index := range cells {
		t.reportChange(f, index)
	}

	t.size -= len(cells)
	f.cells = map[uint32]evictionCell{}
	f.indexBits = indexBits

	for index, c := range cells {
		t.mergeCell(f, index>>shift, c)
	}
}

// shrinkTo coarsens the largest filters until the table has the given size. If there are so many
// filters that each has only a few cells, it removes those with the oldest evictions instead.
func (t *evictionTable) shrinkTo(size int) {
	filters := t.sortedFilters()
	for t.size > size {
		slices.SortStableFunc(filters, func(f, g *evictionFilter) int {
			return cmp.Compare(len(g.cells), len(f.cells))
		})
		largest := len(filters[0].cells)
		if largest <= cellsPerFilter {
			break
		}

		for _, f := range filters {
			if t.size > size && len(f.cells) > max(largest/2, cellsPerFilter) {
				t.coarsen(f, uint8(bits.Len(uint(len(f.cells)-1))-1))
			}
		}
	}

	if t.size <= size {
		return
	}

	slices.SortStableFunc(filters, func(f, g *evictionFilter) int {
		return cmp.Compare(f.newestTimestamp(), g.newestTimestamp())
	})
	for i := 0; t.size > size; i++ {
		t.removeCells(filters[i], func(evictionCell) bool { return true })
	}
}

func (t *evictionTable) reportChange(f *evictionFilter, index uint32) {
	if t.onChange != nil {
		t.onChange(cellAddress{f.realm, f.entryHash, f.indexBits, index})
	}
}

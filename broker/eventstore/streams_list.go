package eventstore

import (
	"bytes"
	"slices"
)

const (
	// maxStreamListLength leaves space for holes and surplus streams, so that a list is rarely
	// compacted. The handles then fill a size class of Go's allocator.
	maxStreamListLength = maxStreamsPerReader + 192
	// maxShortStreamListLength is the length up to which searching the states is cheaper than
	// computing a stream's pseudonym.
	maxShortStreamListLength = 16
	// usePeriodLength is by how much a list may overestimate when a stream was last used.
	usePeriodLength = 8 * second

	holeTag = 0
)

// streamList holds a reader's streams, the most recently used last. A stream that is used again
// leaves a hole. An entry takes five bytes and has no pointer for the garbage collector to follow.
//
// The times of use are not part of the states, because they differ between readers after a resume.
type streamList struct {
	handles []stateHandle // noState for a hole
	tags    []byte        // tagOf each state's idInPositions, or holeTag
	count   int           // the entries that are not holes

	lastUsedAt     int64 // applies to the entries after earlierPeriods
	earlierPeriods []usePeriod
}

// usePeriod is a run of entries that were used at about the same time.
type usePeriod struct {
	endIndex   int // exclusive
	lastUsedAt int64
}

func tagOf(idInPositions uint64) byte { return max(byte(idInPositions), holeTag+1) }

// streamSearch holds the part of the search for a stream that is the same for all readers.
type streamSearch struct {
	deliverySerial uint64 // the publication during which the search began
	id, pseudonym  uint64
	// whether any reader has the stream with that idInPositions
	isKnownByID, isKnownByPseudonym bool
}

func (s *Store) newStreamSearch(id uint64) streamSearch {
	pseudonym := s.idGeneratorOf(id).streamPseudonym()
	counts := s.streamStates.countByID
	return streamSearch{s.currentDelivery.deliverySerial, id, pseudonym, counts[id] > 0, counts[pseudonym] > 0}
}

// searchForCurrentStream returns the search for the stream of the current publication. It ignores
// the states that this publication has added, so each reader may use it only once.
func (s *Store) searchForCurrentStream(id uint64) *streamSearch {
	if s.currentSearch.deliverySerial != s.currentDelivery.deliverySerial {
		s.currentSearch = s.newStreamSearch(id)
	}
	return &s.currentSearch
}

// indexOf returns the index of a stream, which may have been restored from a position, or -1.
func (l *streamList) indexOf(search *streamSearch, t *streamTable) int {
	i := -1
	if search.isKnownByID {
		i = l.scanTags(search.id, t)
	}
	if i < 0 && search.isKnownByPseudonym {
		i = l.scanTags(search.pseudonym, t)
	}
	return i
}

func (l *streamList) scanTags(idInPositions uint64, t *streamTable) int {
	for i := 0; ; i++ {
		distance := bytes.IndexByte(l.tags[i:], tagOf(idInPositions))
		if distance < 0 {
			return -1
		}

		i += distance
		if t.get(l.handles[i]).idInPositions == idInPositions {
			return i
		}
	}
}

// indexOfCurrent is indexOf for the stream of the current publication.
func (l *streamList) indexOfCurrent(id uint64, s *Store) int {
	t := &s.streamStates
	if len(l.handles) <= maxShortStreamListLength {
		for i, h := range l.handles {
			if h != noState && t.get(h).id == id {
				return i
			}
		}
	}

	// For a new stream, this reads no entry, which would be a cache miss for each viewer.
	search := s.searchForCurrentStream(id)
	if last := len(l.handles) - 1; search.isKnownByPseudonym && last >= 0 && t.get(l.handles[last]).id == id {
		return last
	}
	return l.indexOf(search, t)
}

// find returns a stream that the caller must not change, or nil.
func (l *streamList) find(id uint64, s *Store) *onceStreamState {
	search := s.newStreamSearch(id)
	if i := l.indexOf(&search, &s.streamStates); i >= 0 {
		return s.streamStates.get(l.handles[i])
	}
	return nil
}

// editCurrent makes the stream of the current publication the last entry. The caller may change the
// result, and must then pass it to commit.
func (l *streamList) editCurrent(id uint64, s *Store) *onceStreamState {
	t := &s.streamStates
	i := l.indexOfCurrent(id, s)
	if i < 0 {
		l.push(noState, holeTag, s.now, t)
		return l.identifyLast(t.draftOf(&onceStreamState{}), id, s)
	}

	h := l.handles[i]
	if i == len(l.handles)-1 && l.isInLastPeriod(s.now) {
		l.lastUsedAt = s.now
	} else {
		tag := l.tags[i]
		l.makeHole(i)
		l.push(h, tag, s.now, t)
	}

	if t.get(h).id != id { // the stream comes from a position
		return l.identifyLast(t.draftOf(t.get(h)), id, s)
	}
	return t.edit(h)
}

// identifyLast sets the ids of the last entry's draft.
func (l *streamList) identifyLast(draft *onceStreamState, id uint64, s *Store) *onceStreamState {
	draft.id = id
	draft.idInPositions = s.searchForCurrentStream(id).pseudonym
	l.tags[len(l.tags)-1] = tagOf(draft.idInPositions)
	return draft
}

// commit stores the edited state of the entry with the index i.
func (l *streamList) commit(i int, x *onceStreamState, s *Store) {
	old := l.handles[i]
	if old != noState && s.streamStates.states[old].refCount > 1 {
		s.stats.SharedStreamChanges++
	}
	l.handles[i] = s.streamStates.commit(old, x, l.count >= s.minStreamsToShare())

	if old == noState && l.count == s.minStreamsToShare() {
		l.shareAll(&s.streamStates)
	}
}

// shareAll shares the states from the time when the list was too short for that.
func (l *streamList) shareAll(t *streamTable) {
	for i, h := range l.handles {
		if h != noState {
			l.handles[i] = t.commit(h, t.get(h), true)
		}
	}
}

func (l *streamList) isInLastPeriod(at int64) bool {
	return at == l.lastUsedAt || at/usePeriodLength == l.lastUsedAt/usePeriodLength
}

func (l *streamList) makeHole(i int) {
	l.handles[i] = noState
	l.tags[i] = holeTag
	l.count--
}

func (l *streamList) push(h stateHandle, tag byte, usedAt int64, t *streamTable) {
	if len(l.handles) == cap(l.handles) {
		l.makeSpace(t)
	}

	if l.count > 0 {
		usedAt = max(usedAt, l.lastUsedAt)
		if !l.isInLastPeriod(usedAt) {
			l.earlierPeriods = append(l.earlierPeriods, usePeriod{len(l.handles), l.lastUsedAt})
		}
	}

	l.handles = append(l.handles, h)
	l.tags = append(l.tags, tag)
	l.count++
	l.lastUsedAt = usedAt
}

// makeSpace compacts a full list, and enlarges it if that has gained too little.
func (l *streamList) makeSpace(t *streamTable) {
	for i := 0; l.count > maxStreamsPerReader; i++ {
		l.remove(i, t)
	}
	if l.count < len(l.handles) {
		l.compact()
	}

	if capacity := cap(l.handles); l.count >= capacity*3/4 && capacity < maxStreamListLength {
		l.reallocate(2 * l.count)
	}
}

func (l *streamList) reallocate(capacity int) {
	capacity = max(capacity, 4)
	if capacity > maxStreamsPerReader*3/4 { // saves one more step for the small remainder
		capacity = maxStreamListLength
	}

	l.handles = append(make([]stateHandle, 0, capacity), l.handles...)
	l.tags = append(make([]byte, 0, capacity), l.tags...)
}

// remove forgets the stream with the index i, if there is one.
func (l *streamList) remove(i int, t *streamTable) {
	if h := l.handles[i]; h != noState {
		t.release(h)
		l.makeHole(i)
	}
}

// compact removes the holes, and the periods that have nothing else.
func (l *streamList) compact() {
	periods := l.earlierPeriods[:0]
	start, length := 0, 0
	for _, p := range l.earlierPeriods {
		if end := l.moveEntries(length, start, p.endIndex); end > length {
			periods = append(periods, usePeriod{end, p.lastUsedAt})
			length = end
		}
		start = p.endIndex
	}
	l.moveEntries(length, start, len(l.handles))

	l.handles = l.handles[:l.count]
	l.tags = l.tags[:l.count]
	l.earlierPeriods = periods
}

// moveEntries copies the streams in [start, end) to the index to, and returns the index after them.
func (l *streamList) moveEntries(to, start, end int) int {
	handles, tags := l.handles, l.tags
	for i := start; i < end; i++ {
		if handles[i] != noState {
			handles[to] = handles[i]
			tags[to] = tags[i]
			to++
		}
	}
	return to
}

func (l *streamList) removeUnusedSince(at int64, t *streamTable) {
	if l.lastUsedAt < at {
		l.removeAll(t)
		return
	}

	end := 0
	for _, p := range l.earlierPeriods {
		if p.lastUsedAt < at {
			end = p.endIndex
		}
	}
	if end == 0 {
		return
	}

	for i := range end {
		l.remove(i, t)
	}
	l.compact()
}

func (l *streamList) removeAll(t *streamTable) {
	for i := range l.handles {
		l.remove(i, t)
	}
	*l = streamList{}
}

// eachLatest calls f with the n most recently used streams, the latest first. Their times differ by
// at least a millisecond, because releases before 0.10 derive the order from them.
func (l *streamList) eachLatest(n int, t *streamTable, f func(x *onceStreamState, lastUsedAt int64)) {
	at := l.lastUsedAt
	period := len(l.earlierPeriods) - 1
	for i := len(l.handles) - 1; i >= 0 && n > 0; i-- {
		for ; period >= 0 && i < l.earlierPeriods[period].endIndex; period-- {
			at = min(at, l.earlierPeriods[period].lastUsedAt)
		}

		if h := l.handles[i]; h != noState {
			f(t.get(h), at)
			at -= millisecond
			n--
		}
	}
}

// restore fills an empty list with the streams of a position.
func (l *streamList) restore(p *Position, s *Store) {
	n := min(len(p.onceStreams), maxStreamsPerReader)
	if n == 0 {
		return
	}

	t := &s.streamStates
	l.reallocate(n + n/2)
	for _, e := range slices.Backward(p.onceStreams[:n]) {
		x := t.draftOf(&onceStreamState{streamProgress: e.progress(), skippedRanges: p.skippedRanges[e.id]})
		h := t.commit(noState, x, n >= s.minStreamsToShare())
		l.push(h, tagOf(e.id), e.lastUsedAt, t)
	}
}

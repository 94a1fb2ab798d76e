package eventstore

import (
	"cmp"
	"math/bits"
	"slices"
)

// In a room with many writers, every reader tracks the same sequences in the same states. A worker
// therefore stores equal states once, and its readers refer to them by handle. Sharing compares
// values, so it changes no verdict, and it also works for readers that have joined late or resumed.
//
// Invariant: a shared state never changes. A reader edits a draft of it, and then exchanges its
// handle for that of the draft's value.

const (
	// defaultMinSequencesToShare is the number of sequences from which a reader shares its states.
	// Below it, changing them in place is cheaper.
	defaultMinSequencesToShare = 16
	// maxSpareStates is how many released states a table keeps for reuse. It covers one compaction
	// of a sequenceList.
	maxSpareStates = 256
)

func (s *Store) minSequencesToShare() int {
	return cmp.Or(s.config.StepLimit, defaultMinSequencesToShare)
}

// stateHandle is an index in sequenceTable.states.
type stateHandle uint32

const noState stateHandle = 0

type storedState struct {
	onceSequenceState
	refCount uint32
	isShared bool // other readers may hold the state, or find it by its value
}

// sequenceTable holds the sequence states of all readers of a store.
type sequenceTable struct {
	states      []*storedState // nil for noState and for freeHandles
	freeHandles []stateHandle
	spares      []*storedState

	sharedByHash map[uint64]stateHandle
	lastShared   stateHandle    // the latest result of share, which the next reader probably needs too
	countByID    map[uint64]int // the number of states with each idInPositions

	draft       onceSequenceState
	draftRanges [maxSkippedRanges]skippedRange
}

// get returns a state that the caller must not change.
func (t *sequenceTable) get(h stateHandle) *onceSequenceState { return &t.states[h].onceSequenceState }

// edit returns a state that the caller may change, except for its ids, and must then pass to
// commit.
func (t *sequenceTable) edit(h stateHandle) *onceSequenceState {
	if t.states[h].isShared {
		return t.draftOf(t.get(h))
	}
	return t.get(h)
}

// draftOf returns a copy of x that is valid until the next call.
func (t *sequenceTable) draftOf(x *onceSequenceState) *onceSequenceState {
	t.draft = *x
	if x.skippedRanges != nil {
		t.draft.skippedRanges = append(t.draftRanges[:0], x.skippedRanges...)
	}
	return &t.draft
}

// spaceForRanges returns an empty slice for the first ranges of a state that is being edited.
func (t *sequenceTable) spaceForRanges(x *onceSequenceState) []skippedRange {
	if x == &t.draft {
		return t.draftRanges[:0]
	}
	return nil
}

// commit exchanges the handle old, which may be noState, for one of a state that equals x.
func (t *sequenceTable) commit(old stateHandle, x *onceSequenceState, shares bool) (h stateHandle) {
	switch {
	case shares:
		h = t.share(x)
	case x == &t.draft:
		h = t.add(x)
	default:
		return old // x was edited in place
	}

	if old != noState {
		t.release(old)
	}
	return h
}

// share returns a new reference to a shared state that equals x.
func (t *sequenceTable) share(x *onceSequenceState) stateHandle {
	h := t.lastShared
	if !t.holds(h, x) {
		h = t.sharedByHash[x.hash()]
		if !t.holds(h, x) {
			return t.addShared(x)
		}
	}

	t.states[h].refCount++
	t.lastShared = h
	return h
}

func (t *sequenceTable) holds(h stateHandle, x *onceSequenceState) bool {
	return h != noState && t.get(h).equals(x)
}

func (t *sequenceTable) addShared(x *onceSequenceState) stateHandle {
	h := t.add(x)
	t.states[h].isShared = true
	t.sharedByHash[x.hash()] = h
	t.lastShared = h
	return h
}

// add stores a copy of x with one reference.
func (t *sequenceTable) add(x *onceSequenceState) stateHandle {
	if t.states == nil {
		t.states = []*storedState{noState: nil}
		t.sharedByHash = map[uint64]stateHandle{}
		t.countByID = map[uint64]int{}
	}

	stored, ok := popLast(&t.spares)
	if !ok {
		stored = new(storedState)
	}
	*stored = storedState{onceSequenceState: *x, refCount: 1}
	stored.skippedRanges = slices.Clone(x.skippedRanges)

	h, ok := popLast(&t.freeHandles)
	if !ok {
		h = stateHandle(len(t.states))
		t.states = append(t.states, nil)
	}
	t.states[h] = stored
	t.countByID[x.idInPositions]++
	return h
}

// release gives up one reference.
func (t *sequenceTable) release(h stateHandle) {
	t.states[h].refCount--
	if t.states[h].refCount == 0 {
		t.remove(h)
	}
}

func (t *sequenceTable) remove(h stateHandle) {
	x := t.states[h]
	t.states[h] = nil
	t.freeHandles = append(t.freeHandles, h)
	if len(t.spares) < maxSpareStates {
		t.spares = append(t.spares, x)
	}

	// Another state with the same hash may have taken the entry.
	if hash := x.hash(); x.isShared && t.sharedByHash[hash] == h {
		delete(t.sharedByHash, hash)
	}
	if t.lastShared == h {
		t.lastShared = noState
	}

	if count := t.countByID[x.idInPositions]; count > 1 {
		t.countByID[x.idInPositions] = count - 1
	} else {
		delete(t.countByID, x.idInPositions)
	}

	if len(t.countByID) == 0 {
		*t = sequenceTable{} // Go maps never shrink
	}
}

func popLast[T any](list *[]T) (last T, ok bool) {
	n := len(*list)
	if n == 0 {
		return last, false
	}

	last = (*list)[n-1]
	*list = slices.Delete(*list, n-1, n)
	return last, true
}

func (s *onceSequenceState) equals(x *onceSequenceState) bool {
	return s.sequenceProgress == x.sequenceProgress && slices.Equal(s.skippedRanges, x.skippedRanges)
}

// hash needs no secret key, because a collision only prevents sharing.
func (s *onceSequenceState) hash() uint64 {
	h := mixWords(0, s.id, s.idInPositions, s.highestDeliveredSeq, s.skippedAfter, s.skippedUpTo,
		s.highestSeqSeenByClient, s.seenEventsSearchedUpTo)
	for _, k := range s.skippedRanges {
		h = mixWords(h, k.subscription, k.after, k.upTo)
	}
	return h
}

func mixWords(hash uint64, words ...uint64) uint64 {
	const goldenRatio = 0x9e3779b97f4a7c15
	for _, w := range words {
		hash = bits.RotateLeft64((hash^w)*goldenRatio, 29)
	}
	return hash
}

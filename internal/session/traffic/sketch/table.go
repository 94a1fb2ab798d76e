package sketch

import (
	"encoding/binary"
	"math/bits"
)

const (
	// EntriesPerBucket is the table's associativity: the number of entries in one hash bucket.
	EntriesPerBucket = 8
	// MaxNameBytes bounds a stored name. Longer names that share this prefix count as one.
	MaxNameBytes = 256

	entriesPerAllocation = 16 // the number of entries that are allocated at a time
	handleIndexBits      = 12
	// HandleBits is the number of bits that a Handle uses.
	HandleBits    = 48
	invalidHandle = ^Handle(0)
)

// Handle identifies a table entry until it is replaced or freed. The zero Handle identifies none.
type Handle uint64

// Entry is a name and the value that the table's owner stores for it.
type Entry[T any] struct {
	handle Handle
	// Weight measures how often the name has occurred. The table's user increments it. The entry
	// with the lowest Weight in a hash bucket is evicted first.
	Weight          uint64
	Value           T
	InheritedWeight uint64 // the part of Weight that was taken over from the entry that this one evicted
	scope           string
	nameLength      int
	name            [MaxNameBytes]byte
}

// Handle returns the entry's current handle.
func (e *Entry[T]) Handle() Handle { return e.handle }

// Scope returns the namespace of the entry's name.
func (e *Entry[T]) Scope() string { return e.scope }

// Name returns at most MaxNameBytes of the name. It is valid until the entry is replaced.
func (e *Entry[T]) Name() []byte { return e.name[:e.nameLength] }

// Table holds the names with the highest weights. It allocates entries as they are first needed,
// and reuses them afterwards.
type Table[T any] struct {
	entries             []*Entry[T]
	hashes              []uint32 // the hash of each entry's name; 0 if the entry is unused
	preallocatedEntries []Entry[T]
	capacity            int
	hashSeed            uint64
	insertionCount      uint64
	// EvictionCount counts the entries that were evicted to make space for another name. The
	// table's user may reset it.
	EvictionCount uint64
}

// New returns an empty table. The capacity must be a power of two from EntriesPerBucket to 4096.
// The hash seed prevents clients from choosing names that all fall into the same hash bucket.
func New[T any](capacity int, seed uint64) Table[T] {
	if capacity < EntriesPerBucket || capacity > 1<<handleIndexBits || capacity&(capacity-1) != 0 {
		panic("sketch: invalid capacity")
	}
	return Table[T]{capacity: capacity, hashSeed: seed}
}

// Get returns the entry that h identifies, or nil if it has been replaced or freed.
func (t *Table[T]) Get(h Handle) *Entry[T] {
	if i := int(h % (1 << handleIndexBits)); i < len(t.entries) {
		if e := t.entries[i]; e != nil && e.handle == h {
			return e
		}
	}
	return nil
}

// FindOrInsert returns the entry of a name, and inserts the name if it has none. In that case
// inserted is true, and the caller must reset the Value, which may be that of an evicted name.
// scope is the name's namespace, such as a realm. scopeID represents the scope in the hash, so the
// same scope must always have the same ID.
func (t *Table[T]) FindOrInsert(scope string, scopeID uint64, name []byte) (e *Entry[T], inserted bool) {
	if t.entries == nil {
		t.entries = make([]*Entry[T], t.capacity)
		t.hashes = make([]uint32, t.capacity)
	}

	name = name[:min(len(name), MaxNameBytes)]
	h := Hash(t.hashSeed+scopeID, name)
	bucketStart := int(h>>40) * EntriesPerBucket & (t.capacity - 1)
	tag := uint32(h) | 1
	hashes := (*[EntriesPerBucket]uint32)(t.hashes[bucketStart:])
	set := (*[EntriesPerBucket]*Entry[T])(t.entries[bucketStart:])
	for i := range hashes {
		if hashes[i] == tag && set[i].scope == scope && string(set[i].Name()) == string(name) {
			return set[i], false
		}
	}

	way := 0
	least := ^uint64(0)
	for i, e := range set {
		if hashes[i] == 0 {
			way = i
			least = 0
			break
		}
		if e.Weight < least {
			way = i
			least = e.Weight
		}
	}

	if hashes[way] != 0 {
		t.EvictionCount++
	} else if set[way] == nil {
		if len(t.preallocatedEntries) == 0 {
			t.preallocatedEntries = make([]Entry[T], min(entriesPerAllocation, t.capacity))
		}
		set[way] = &t.preallocatedEntries[0]
		t.preallocatedEntries = t.preallocatedEntries[1:]
	}

	t.insertionCount++
	e = set[way]
	hashes[way] = tag
	e.handle = Handle(t.insertionCount<<handleIndexBits|uint64(bucketStart+way)) % (1 << HandleBits)
	e.Weight = least
	e.InheritedWeight = least
	e.scope = scope
	e.nameLength = copy(e.name[:], name)
	return e, true
}

// All yields the entries that are in use.
func (t *Table[T]) All(yield func(*Entry[T]) bool) {
	for i, tag := range t.hashes {
		if tag != 0 && !yield(t.entries[i]) {
			return
		}
	}
}

// DecayAndPrune halves all weights, so that recent names outweigh old ones, and frees the entries
// for which keep returns false.
func (t *Table[T]) DecayAndPrune(keep func(*T) bool) {
	for e := range t.All {
		e.Weight = e.Weight / 2
		e.InheritedWeight = e.InheritedWeight / 2
		if !keep(&e.Value) {
			t.hashes[e.handle%(1<<handleIndexBits)] = 0
			e.handle = invalidHandle
			e.scope = ""
		}
	}
}

// Hash mixes eight bytes at a time with a 128-bit multiplication.
func Hash(seed uint64, b []byte) uint64 {
	mix := func(x uint64) uint64 {
		hi, lo := bits.Mul64(x, 0x9e3779b97f4a7c15)
		return hi ^ lo
	}

	h := mix(seed ^ uint64(len(b))<<48 ^ 0xa0761d6478bd642f)
	if len(b) < 8 {
		var word uint64
		for _, c := range b {
			word = word<<8 | uint64(c)
		}
		return mix(mix(h ^ word))
	}

	lastWord := binary.LittleEndian.Uint64(b[len(b)-8:])
	for ; len(b) > 8; b = b[8:] {
		h = mix(h ^ binary.LittleEndian.Uint64(b))
	}
	return mix(mix(h ^ lastWord))
}

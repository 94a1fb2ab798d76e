package crdt

import (
	"errors"
)

// The limits of a [Part]. They apply to the writer and its replicas alike, so a replica never
// rejects a change that the writer accepted.
const (
	// ElementBytesMax is the maximum size of an element. It ensures that one element and its
	// headers fit in a 64 KiB frame. A typical URI takes a few dozen bytes.
	ElementBytesMax = 32 << 10
	// EntriesMax is the maximum number of entries, 16 times the design target of 10^6 topics per
	// node. At about 100 bytes per entry, a full set takes 1.6 GB.
	EntriesMax = 1 << 24
)

var (
	// ErrElementSize means that an element is longer than ElementBytesMax.
	ErrElementSize = errors.New("crdt: element too long")
	// ErrFull means that the set already has EntriesMax entries.
	ErrFull = errors.New("crdt: the part is full")
	// ErrIncarnation means that the delta and the set belong to different incarnations.
	ErrIncarnation = errors.New("crdt: delta belongs to a different incarnation")
	// ErrGap means that the delta starts after the set's version. The changes in between must be
	// applied first.
	ErrGap = errors.New("crdt: delta starts after the part's version")
	// ErrDuplicate means that a snapshot contains an element twice, or a counter that is 0 or
	// greater than the snapshot's version.
	ErrDuplicate = errors.New("crdt: snapshot has a duplicate entry or an invalid counter")
)

// Entry is an element of a [Part] together with the sequence number (Counter) of the change that
// added it.
type Entry struct {
	Element string
	Counter uint64
}

// Op is a change that adds or removes one element of a [Part]. It carries no sequence number,
// because its position in a [Delta] or in the change log determines that number.
type Op struct {
	Element string
	Add     bool // true adds Element, and false removes it
}

// Part is a single-writer OR-Set: the elements that one incarnation of a node has added and not
// removed. The owner modifies it with Add and Remove, and replicas follow with Apply. Each entry
// takes the size of its element, plus 24 bytes. Adding or removing an entry takes constant time,
// even when the set's hash table grows or shrinks.
type Part struct {
	incarnation  Incarnation
	version      uint64 // all changes with counters ≤ version have been applied
	hash         Hash   // the checksum of all entries
	entries      entryTable
	log          opLog  // the latest changes, up to version
	elementBytes int    // the total length of the elements
	hashScratch  []byte // a reusable buffer for hashing an entry
}

// NewPart returns an empty set for the incarnation l, at version 0.
func NewPart(l Incarnation) *Part {
	return &Part{incarnation: l, entries: newEntryTable(l)}
}

// Incarnation returns the incarnation that writes the set.
func (p *Part) Incarnation() Incarnation { return p.incarnation }

// Version returns the counter of the latest change.
func (p *Part) Version() uint64 { return p.version }

// Hash returns the checksum of the entries. Sets of the same incarnation that have the same
// elements and counters have the same hash, regardless of how the entries arrived.
func (p *Part) Hash() Hash { return p.hash }

// Len returns the number of entries.
func (p *Part) Len() int { return p.entries.len() }

// entryOverheadBytes is an upper estimate of the bytes that an entry takes in addition to its
// element. It covers the hash table slot and the padding that the allocator adds to the element.
const entryOverheadBytes = 64

// Bytes returns the approximate memory usage of the set, including its change log.
func (p *Part) Bytes() int {
	return p.elementBytes + entryOverheadBytes*p.entries.len() + p.log.totalBytes
}

// Contains reports whether e is in the set.
func (p *Part) Contains(e string) bool {
	_, found := p.entries.find(e)
	return found
}

// Entries returns a copy of all entries. Their order is deterministic: it depends only on the
// sequence of changes.
func (p *Part) Entries() []Entry { return p.entries.entries(0, p.Len()) }

// At returns entry i in the order of Entries. It panics unless i is in [0, Len).
func (p *Part) At(i int) Entry { return p.entries.entry(i) }

// Add adds e and increments the version. If e is already present, Add returns false and leaves the
// version unchanged. It can fail with [ErrElementSize] or [ErrFull]. Only the owner may call Add.
func (p *Part) Add(e string) (bool, error) {
	switch {
	case p.Contains(e):
		return false, nil
	case len(e) > ElementBytesMax:
		return false, ErrElementSize
	case p.entries.len() >= EntriesMax:
		return false, ErrFull
	}

	p.applyOp(Op{e, true})
	return true, nil
}

// Remove removes e and increments the version. If e is not present, Remove returns false and leaves
// the version unchanged. Only the owner may call Remove.
func (p *Part) Remove(e string) bool {
	if !p.Contains(e) {
		return false
	}
	p.applyOp(Op{e, false})
	return true
}

// Apply applies the delta d to a replica, skipping the operations that the replica already has. It
// appends the operations that modified the set, in order, to the changes slice and returns that
// slice. If it returns [ErrIncarnation], [ErrGap] or [ErrFull], the set is unchanged.
func (p *Part) Apply(d *Delta, changes []Op) ([]Op, error) {
	switch {
	case d.Incarnation != p.incarnation:
		return changes, ErrIncarnation
	case d.From > p.version:
		return changes, ErrGap
	case d.To() <= p.version:
		return changes, nil
	case p.entries.len()+len(d.Ops) > EntriesMax+DeltaOpsMax:
		return changes, ErrFull
	}

	for _, op := range d.Ops[p.version-d.From:] {
		if p.applyOp(op) {
			changes = append(changes, op)
		}
	}
	return changes, nil
}

// insertSnapshotEntry adds an entry from a snapshot without changing the version. It can fail with
// ErrElementSize, ErrFull or ErrDuplicate.
func (p *Part) insertSnapshotEntry(e Entry) error {
	switch {
	case len(e.Element) > ElementBytesMax:
		return ErrElementSize
	case p.entries.len() >= EntriesMax:
		return ErrFull
	}
	if e.Counter == 0 || e.Counter > p.version || p.Contains(e.Element) {
		return ErrDuplicate
	}

	p.addEntry(e)
	return nil
}

// applyOp applies op as the next version, and reports whether an element was added or removed. It
// accepts redundant operations: adding an element that is present only updates the entry's counter,
// and removing an absent element only increments the version.
func (p *Part) applyOp(op Op) (changed bool) {
	p.version++

	at, found := p.entries.find(op.Element)
	if found {
		op.Element = p.removeEntryAt(at) // reuse the stored string, so that the entry and the log share one copy
	}
	if op.Add {
		p.addEntry(Entry{op.Element, p.version})
	}

	p.log.push(op)
	return op.Add != found
}

// addEntry adds an entry whose element is not in the set.
func (p *Part) addEntry(e Entry) {
	p.hash = p.hash.plus(p.hashOf(e.Element, e.Counter))
	p.entries.add(e)
	p.elementBytes += len(e.Element)
}

// removeEntryAt removes entry i and returns its element.
func (p *Part) removeEntryAt(i uint32) string {
	e := p.entries.slotAt(i).entry()
	p.hash = p.hash.minus(p.hashOf(e.Element, e.Counter))
	p.entries.remove(i)
	p.elementBytes -= len(e.Element)
	return e.Element
}

func (p *Part) hashOf(e string, counter uint64) (h Hash) {
	h, p.hashScratch = entryHash(p.incarnation, counter, e, p.hashScratch)
	return h
}

// Covers reports whether the change log still holds all changes after the given version, so that a
// delta can start at that version.
func (p *Part) Covers(from uint64) bool {
	return from <= p.version && p.version-from <= uint64(p.log.len())
}

// maxInitialDeltaCapacity limits the initial capacity of a delta.
const maxInitialDeltaCapacity = 1024

// Delta returns the changes that follow the version given in from: as many as fit in maxBytes when
// encoded, but at least one. It returns false if the change log no longer holds those changes, or
// if there are none.
func (p *Part) Delta(from uint64, maxBytes int) (Delta, bool) {
	if !p.Covers(from) || from == p.version {
		return Delta{}, false
	}

	d := Delta{Incarnation: p.incarnation, From: from, Ops: make([]Op, 0, min(p.version-from, maxInitialDeltaCapacity))}
	size := 0
	for i := p.log.len() - int(p.version-from); i < p.log.len() && len(d.Ops) < DeltaOpsMax; i++ {
		op := p.log.opAt(i)
		size += maxEncodedOpBytes(op)
		if size > maxBytes && len(d.Ops) > 0 {
			break
		}
		d.Ops = append(d.Ops, op)
	}
	return d, true
}

package crdt

import (
	"encoding/binary"
	"math/bits"
	"slices"
	"unsafe"
)

// entryTable holds the entries of a set in a dense list, and finds them by element. No operation
// takes time in proportion to the number of entries:
//
//   - It uses linear hashing with exactly one bucket per entry, so an insertion splits one bucket
//     and a removal merges two.
//   - The list consists of pages that are copied on write, so copyOnWriteSnapshot copies only the
//     pointers to them.
type entryTable struct {
	pages  []*slotPage
	length uint32
	// snapshotGeneration counts the snapshots taken. A page with a lower generation may be shared
	// with a snapshot.
	snapshotGeneration uint64
	hashKey            [2]uint64
}

// slotsPerPage is the number of slots in a page, chosen so that a page fits a 2 KiB allocation.
const slotsPerPage = 84

type slotPage struct {
	slots      [slotsPerPage]slot
	generation uint64
}

// newEntryTable returns an empty table whose hash key is derived from the incarnation l. The
// incarnation's nonce is random, so a client cannot choose elements that collide.
func newEntryTable(l Incarnation) entryTable {
	return entryTable{
		hashKey: [2]uint64{
			multiplyAndMix(l.Nonce^0x9e3779b97f4a7c15, 0xd1b54a32d192ed03),
			multiplyAndMix(l.Nonce^0xaef17502b3a1d6c9, l.Epoch^0x8ebc6af09c88c6e3),
		},
	}
}

// multiplyAndMix mixes two numbers by combining the halves of their product.
func multiplyAndMix(a, b uint64) uint64 {
	hi, lo := bits.Mul64(a, b)
	return hi ^ lo
}

func (t *entryTable) hash(e string) uint32 {
	const blockBytes = 16
	h := t.hashKey[0] ^ uint64(len(e))

	b := unsafe.Slice(unsafe.StringData(e), len(e))
	if len(b) < blockBytes {
		var padded [blockBytes]byte
		copy(padded[:], e)
		b = padded[:]
	}

	for at := 0; at < len(b); at += blockBytes {
		block := b[min(at, len(b)-blockBytes):] // the last block may overlap the one before
		h = multiplyAndMix(binary.LittleEndian.Uint64(block)^t.hashKey[1], binary.LittleEndian.Uint64(block[8:])^h)
	}
	return uint32(multiplyAndMix(h, t.hashKey[0]|1))
}

func (t *entryTable) len() int { return int(t.length) }

// slotAt returns slot i for reading.
func (t *entryTable) slotAt(i uint32) *slot { return &t.pages[i/slotsPerPage].slots[i%slotsPerPage] }

// writableSlot returns slot i for writing. It first copies the slot's page if a snapshot may share
// it.
func (t *entryTable) writableSlot(i uint32) *slot {
	p := t.pages[i/slotsPerPage]
	if p.generation != t.snapshotGeneration {
		p = &slotPage{p.slots, t.snapshotGeneration}
		t.pages[i/slotsPerPage] = p
	}
	return &p.slots[i%slotsPerPage]
}

// copyOnWriteSnapshot returns a read-only copy that later changes of t do not affect.
func (t *entryTable) copyOnWriteSnapshot() entryTable {
	c := *t
	c.pages = slices.Clone(t.pages)
	t.snapshotGeneration++
	return c
}

// bucketOf returns the bucket of an element. The table must not be empty.
func (t *entryTable) bucketOf(e string) uint32 {
	mask := uint32(1)<<bits.Len32(t.length-1) - 1
	b := t.hash(e) & mask
	if b >= t.length {
		b &= mask >> 1
	}
	return b
}

// parentBucket returns the bucket that bucket b > 0 was split from.
func parentBucket(b uint32) uint32 { return b &^ (1 << (bits.Len32(b) - 1)) }

// find returns the index of an element's entry.
func (t *entryTable) find(e string) (i uint32, found bool) {
	if t.length == 0 {
		return 0, false
	}

	for link := t.slotAt(t.bucketOf(e)).bucketHead(); link != 0; link = t.slotAt(link - 1).nextInBucket() {
		if t.slotAt(link-1).elementString() == e {
			return link - 1, true
		}
	}
	return 0, false
}

// add appends an entry whose element is not in the table.
func (t *entryTable) add(e Entry) {
	i := t.length
	t.length++
	if int(i/slotsPerPage) == len(t.pages) {
		t.pages = append(t.pages, &slotPage{generation: t.snapshotGeneration})
	}

	t.writableSlot(i).setEntry(e)
	if i > 0 {
		t.rehashBucket(parentBucket(i))
	}
	t.linkIntoBucket(i)
}

// remove deletes entry i. The last entry takes its place.
func (t *entryTable) remove(i uint32) {
	last := t.length - 1
	t.replaceLinkTo(i, t.slotAt(i).nextInBucket())
	if i != last {
		t.replaceLinkTo(last, i+1)
		s := t.writableSlot(i)
		s.setEntry(t.slotAt(last).entry())
		s.setNextInBucket(t.slotAt(last).nextInBucket())
	}

	t.length--
	t.mergeIntoParentBucket(last)
	*t.writableSlot(last) = slot{}

	// Release the unused pages but keep a spare one, so that alternating additions and removals do
	// not allocate.
	if used := int(t.length/slotsPerPage) + 2; used < len(t.pages) {
		t.pages[used] = nil
		t.pages = t.pages[:used]
		if used < cap(t.pages)/4 {
			t.pages = slices.Clone(t.pages)
		}
	}
}

// rehashBucket moves the entries of bucket b to the buckets that they belong in at the table's
// current size.
func (t *entryTable) rehashBucket(b uint32) {
	link := t.slotAt(b).bucketHead()
	if link != 0 {
		t.writableSlot(b).setBucketHead(0)
	}
	for link != 0 {
		i := link - 1
		link = t.slotAt(i).nextInBucket()
		t.linkIntoBucket(i)
	}
}

// mergeIntoParentBucket undoes the split that created bucket b. It reads no elements, which are
// rarely in the CPU's cache.
func (t *entryTable) mergeIntoParentBucket(b uint32) {
	for link := t.slotAt(b).bucketHead(); link != 0; {
		s := t.writableSlot(link - 1)
		parent := t.writableSlot(parentBucket(b))
		next := s.nextInBucket()
		s.setNextInBucket(parent.bucketHead())
		parent.setBucketHead(link)
		link = next
	}
}

func (t *entryTable) linkIntoBucket(i uint32) {
	s := t.writableSlot(i)
	b := t.writableSlot(t.bucketOf(s.elementString()))
	s.setNextInBucket(b.bucketHead())
	b.setBucketHead(i + 1)
}

// replaceLinkTo finds the link that leads to entry i in its bucket, and sets it to next.
func (t *entryTable) replaceLinkTo(i, next uint32) {
	b := t.bucketOf(t.slotAt(i).elementString())
	link := t.slotAt(b).bucketHead()
	if link == i+1 {
		t.writableSlot(b).setBucketHead(next)
		return
	}

	for t.slotAt(link-1).nextInBucket() != i+1 {
		link = t.slotAt(link - 1).nextInBucket()
	}
	t.writableSlot(link - 1).setNextInBucket(next)
}

// entry returns entry i, and panics if there is none.
func (t *entryTable) entry(i int) Entry {
	if i < 0 || i >= t.len() {
		panic("crdt: entry index out of range")
	}
	return t.slotAt(uint32(i)).entry()
}

// entries returns a copy of the entries in [from, to).
func (t *entryTable) entries(from, to int) []Entry {
	out := make([]Entry, to-from)
	for i := range out {
		out[i] = t.slotAt(uint32(from + i)).entry()
	}
	return out
}

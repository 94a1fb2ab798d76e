package crdt

import (
	"encoding/binary"
	"math/bits"
)

// index finds the place of an element among a part's entries. It is a hash table with linear probing, and holds no
// element itself. So it takes 11 to 21 bytes an entry, and the garbage collector need not look at it.
type index struct {
	cells []cell // a power of two of them, of which a quarter or more are empty
	key   [2]uint64
}

// cell is empty where place is 0.
type cell struct {
	hash  uint32 // of the element
	place uint32 // among the entries, counted from 1
}

const cellsMin = 8

// newIndex takes the key of its hash from the life. Its nonce is random, so a client cannot choose elements that collide.
func newIndex(l Life) index {
	return index{
		cells: make([]cell, cellsMin),
		key:   [2]uint64{fold(l.Nonce^0x9e3779b97f4a7c15, 0xd1b54a32d192ed03), fold(l.Nonce^0xaef17502b3a1d6c9, l.Epoch^0x8ebc6af09c88c6e3)},
	}
}

// fold mixes two numbers: the halves of their product.
func fold(a, b uint64) uint64 {
	hi, lo := bits.Mul64(a, b)
	return hi ^ lo
}

func (x *index) hash(e string) uint32 {
	var block [16]byte
	h := x.key[0] ^ uint64(len(e))
	for len(e) > 0 {
		if len(e) >= len(block) {
			block, e = [16]byte([]byte(e[:16])), e[16:]
		} else {
			e = e[copy(block[:], e):]
		}
		h = fold(binary.LittleEndian.Uint64(block[:])^x.key[1], binary.LittleEndian.Uint64(block[8:])^h)
	}
	return uint32(fold(h, x.key[0]|1))
}

// find returns the cell of an element with that hash, or the empty one that it would take.
func (x *index) find(entries []Entry, e string, hash uint32) (at uint32, there bool) {
	mask := uint32(len(x.cells) - 1)
	for at = hash & mask; ; at = (at + 1) & mask {
		switch c := x.cells[at]; {
		case c.place == 0:
			return at, false
		case c.hash == hash && entries[c.place-1].Element == e:
			return at, true
		}
	}
}

// remove empties a cell. Those behind it move up, so no mark is left.
func (x *index) remove(at uint32) {
	mask := uint32(len(x.cells) - 1)
	for next := (at + 1) & mask; x.cells[next].place != 0; next = (next + 1) & mask {
		if (next-x.cells[next].hash)&mask >= (next-at)&mask {
			x.cells[at], at = x.cells[next], next
		}
	}
	x.cells[at] = cell{}
}

// crowded says that n entries need more cells.
func (x *index) crowded(n int) bool { return n > len(x.cells)/4*3 }

// resize makes the table as large as n entries need it.
func (x *index) resize(n int) {
	old := x.cells
	x.cells = make([]cell, max(cellsMin, 1<<bits.Len(uint(n+n/3))))
	mask := uint32(len(x.cells) - 1)
	for _, c := range old {
		if c.place == 0 {
			continue
		}
		at := c.hash & mask
		for x.cells[at].place != 0 {
			at = (at + 1) & mask
		}
		x.cells[at] = c
	}
}

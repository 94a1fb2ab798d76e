package inflight

import "kleeblatt/internal/base/pagedarray"

// slab stores records of one type and reuses their memory cells. Cells do not move, so a pointer is
// valid until its record is freed. A record's ID is never reused: it includes a generation number
// that increases with each use of the cell, and a cell is no longer used once that number
// overflows.
type slab[T any] struct {
	// the storage of the records; index 0 is never used and means no record
	cells              pagedarray.Array[cell[T]]
	allocatedCellCount uint32 // the number of cells ever allocated
	freeListHead       uint32 // the head of the free list, linked through cell.nextFree
	recordCount        int
	firstGeneration    uint32 // the generation of a new cell; always even
}

type cell[T any] struct {
	value      T
	generation uint32 // incremented when a record is allocated or freed, so it is odd while the cell is in use
	nextFree   uint32
	links      [listKindCount]listLinks[T]
}

// id returns the ID of the record in c, which is the cell at index.
func (c *cell[T]) id(index uint32) uint64 { return uint64(c.generation)<<32 | uint64(index) }

// allocCell allocates a record and returns its cell and index. The calling code must initialize all
// of its fields.
func (s *slab[T]) allocCell() (c *cell[T], index uint32) {
	index = s.freeListHead
	if index != 0 {
		c = s.cells.At(index)
		s.freeListHead = c.nextFree
	} else {
		s.allocatedCellCount++
		index = s.allocatedCellCount
		c = s.cells.AtOrAllocate(index)
		c.generation = s.firstGeneration
	}
	c.generation++
	s.recordCount++
	return c, index
}

// freeCell frees the record in c, which is the cell at index.
func (s *slab[T]) freeCell(c *cell[T], index uint32) {
	if c.generation&1 == 0 {
		panic("dealer: the record is closed")
	}
	s.recordCount--
	c.generation++
	if c.generation != 0 { // after an overflow, the cell is never used again, so that no ID repeats
		c.nextFree = s.freeListHead
		s.freeListHead = index
	}
}

// recordAt returns the allocated record at index.
func (s *slab[T]) recordAt(index uint32) *T { return &s.cells.At(index).value }

// byID returns the allocated record with this ID, or nil if there is none.
func (s *slab[T]) byID(id uint64) *T {
	c := s.cells.AtOrNil(uint32(id))
	if c == nil || c.generation != uint32(id>>32) || c.generation&1 == 0 {
		return nil
	}
	return &c.value
}

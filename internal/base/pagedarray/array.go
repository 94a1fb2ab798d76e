package pagedarray

// PageSize is the number of elements allocated at a time. It is large enough to keep the page table small, and
// small enough that an allocation does not delay a loop iteration.
const PageSize = 1 << pageShift

const pageShift = 10

// Array is a sparse array whose pages are allocated by Make. The zero value is an empty array.
type Array[T any] struct {
	pages []*[PageSize]T
}

// At returns element i. Its page must exist.
func (p *Array[T]) At(i uint32) *T { return &p.pages[uint(i)>>pageShift][uint(i)%PageSize] }

// AtOrNil returns element i, or nil if its page does not exist.
func (p *Array[T]) AtOrNil(i uint32) *T {
	if pages, n := p.pages, uint(i>>pageShift); n < uint(len(pages)) && pages[n] != nil {
		return &pages[n][uint(i)%PageSize]
	}
	return nil
}

// AtOrAllocate returns element i, and allocates its page if necessary.
func (p *Array[T]) AtOrAllocate(i uint32) *T {
	n := int(i >> pageShift)
	for n >= len(p.pages) {
		p.pages = append(p.pages, nil)
	}
	if p.pages[n] == nil {
		p.pages[n] = new([PageSize]T)
	}
	return &p.pages[n][i%PageSize]
}

// releasePagesAfter releases all pages after the page that contains element i.
func (p *Array[T]) releasePagesAfter(i uint32) {
	if n := int(i>>pageShift) + 1; n < len(p.pages) {
		clear(p.pages[n:])
		p.pages = p.pages[:n]
	}
}

package inflight

// listKind selects one of a cell's pairs of links. A record is in at most one list of each kind.
type listKind uint8

const (
	sessionList listKind = iota // the records of one session
	nodeList                    // the records whose other side is on one peer
	listKindCount
)

type listLinks[T any] struct{ prev, next *cell[T] }

// recordList is a doubly linked list of cells in insertion order. The zero value is an empty list.
type recordList[T any] struct {
	first, last *cell[T]
	length      int
}

func (l *recordList[T]) pushBack(kind listKind, c *cell[T]) {
	last := l.last
	c.links[kind] = listLinks[T]{prev: last}
	l.last = c
	if last == nil {
		l.first = c
	} else {
		last.links[kind].next = c
	}
	l.length++
}

func (l *recordList[T]) remove(kind listKind, c *cell[T]) {
	prev := c.links[kind].prev
	next := c.links[kind].next
	if prev == nil {
		l.first = next
	} else {
		prev.links[kind].next = next
	}
	if next == nil {
		l.last = prev
	} else {
		next.links[kind].prev = prev
	}
	l.length--
}

// forEach calls yield for each record, in order. yield may remove the current record, but no other.
func (l *recordList[T]) forEach(kind listKind, yield func(*T) bool) {
	c := l.first
	for range l.length {
		next := c.links[kind].next
		if !yield(&c.value) {
			return
		}
		c = next
	}
}

package transport

const (
	connPageBits = 8
	connPageMask = 1<<connPageBits - 1
)

type connPage [1 << connPageBits]conn

// connTable holds the connections of a loop, indexed by slot. Pages never move, so a *conn stays
// valid while the table grows. A slot's generation increases with each use, so an old ConnID never
// finds a new connection.
type connTable struct {
	pages         []*connPage
	freeSlots     []uint32 // unused slots
	usedSlotCount int      // the number of slots in use
	streamCount   int      // the number of connections that are served by goroutines
	links         []ConnID // the link connections, including some that have closed
	// the accepted link connections that are in their TLS handshake, or were recently; oldest first
	linkHandshakes []ConnID
}

func (t *connTable) connAt(slot uint32) *conn { return &t.pages[slot>>connPageBits][slot&connPageMask] }

// find returns the connection with the given id in any state, or nil.
func (t *connTable) find(id ConnID) *conn {
	slot := id.Slot()
	if int(slot>>connPageBits) >= len(t.pages) {
		return nil
	}
	c := t.connAt(slot)
	if c.generation != uint32(id>>32) || c.state == stateFree {
		return nil
	}
	return c
}

// findOpen returns the connection with the given id if the handler may still use it, or nil.
func (t *connTable) findOpen(id ConnID) *conn {
	page := uint(id.Slot() >> connPageBits)
	if page >= uint(len(t.pages)) {
		return nil
	}
	c := &t.pages[page][id.Slot()&connPageMask]
	if c.generation != uint32(id>>32) || c.state != stateOpen {
		return nil
	}
	return c
}

// add returns a new connection in a free slot. tick is the current tick of the timer wheel.
func (t *connTable) add(state connState, tick uint32) *conn {
	if len(t.freeSlots) == 0 {
		first := uint32(len(t.pages)) << connPageBits
		t.pages = append(t.pages, new(connPage))
		for i := uint32(1 << connPageBits); i > 0; i-- {
			t.freeSlots = append(t.freeSlots, first+i-1)
		}
	}

	slot := t.freeSlots[len(t.freeSlots)-1]
	t.freeSlots = t.freeSlots[:len(t.freeSlots)-1]

	c := t.connAt(slot)
	*c = conn{generation: c.generation + 1, slot: slot, state: state, flags: c.flags, fd: -1, lastReadTick: tick}
	t.usedSlotCount++
	return c
}

// remove frees the slot of c. A slot whose generation counter has reached its maximum is never
// reused.
func (t *connTable) remove(c *conn) {
	t.usedSlotCount--
	*c = conn{generation: c.generation, slot: c.slot, flags: c.flags & flagInFlushQueue}
	if c.generation != ^uint32(0) {
		t.freeSlots = append(t.freeSlots, c.slot)
	}
}

package eventstore

import "slices"

// A client can lose its connection while its last retained publication of a topic is not the one
// that the tables store. The next node must know that publication in order to correct it. If it
// precedes the position, the position lists it as a LastValue. Otherwise it is one of the seen
// events, whose order the reader therefore remembers.
//
// The list is written as chunks (position_chunks.go). It has the issuing node, a count, and for
// each value the subscription, the publication, its node and the topic.

const (
	// The limits of the list. A value that does not fit is left out, so the next node cannot
	// correct it.
	maxValueBytesInPosition        = 8 << 10
	maxValueBytesInCompactPosition = 512
	bytesPerValue                  = 26 // at most, without the topic
)

// LastValue is the last retained publication that a subscription has got on a topic.
type LastValue struct {
	Subscription, Publication uint64
	Topic                     string
	NodeSlot                  uint8 // the node that it came from; 0 if that is this node, or unknown
}

// SeenOrder orders the events that a client has got in its earlier sessions. A later event has a
// greater value, and 0 stands for no event.
type SeenOrder uint32

const (
	// OrderOfCarriedEvents is shared by the seen events that a position lists, in an unknown order.
	OrderOfCarriedEvents SeenOrder = 1 + iota
	// OrderOfLastValues is that of a position's LastValues.
	OrderOfLastValues
	orderOfFirstReportedEvent
)

// OrderOfSeenEvent returns the order of an event of the client's earlier sessions. The reader may
// forget it once the replay has passed that event.
func (r *SessionReader) OrderOfSeenEvent(id, publication uint64) SeenOrder {
	entries := r.receivedEvents.entries
	if i, found := slices.BinarySearchFunc(entries, SeenEvent{id, publication}, compareSeenEvents); found {
		return entries[i].order
	}
	return 0
}

// RequestPosition schedules a position, because the last one may imply an outdated LastValue.
func (r *SessionReader) RequestPosition() { r.schedulePosition(positionCoalesceDelay) }

// SlotOfNode returns the slot of an incarnation, or 0 if it is this node or unknown.
func (s *Store) SlotOfNode(id uint64) uint8 {
	if o := s.nodesByID[id]; o != nil {
		return o.Slot
	}
	return 0
}

// nodeInSlot returns the incarnation that has a slot, or else one that had it, or else 0.
func (s *Store) nodeInSlot(slot uint8) (id uint64) {
	for _, o := range s.nodeList {
		if o.Slot != slot {
			continue
		}
		if o.Up || slot == 0 {
			return o.ID
		}
		id = o.ID
	}
	return id
}

// encodeLastValues returns the list for the next position, padded to at most maxChunks chunks. The
// result is valid until the next call.
func (r *SessionReader) encodeLastValues(maxChunks int) []byte {
	s := r.store
	values := s.host.UnsettledValues(r)
	if len(values) == 0 {
		return nil
	}

	space := maxValueBytesInPosition
	if r.isCompact {
		space = maxValueBytesInCompactPosition
	}
	space = min(space, (maxChunks-1)*chunkBytes) // one chunk is for the issuer and the count

	fitting := values[:0]
	for _, v := range values {
		if size := bytesPerValue + len(v.Topic); size <= space {
			space -= size
			fitting = append(fitting, v)
		}
	}
	if len(fitting) == 0 {
		return nil
	}

	e := &s.valueEncoder
	e.buf = e.buf[:0]
	e.writeID(s.ownLog.source.Node)
	e.writeCount(len(fitting))
	for _, v := range fitting {
		e.writeID(v.Subscription)
		e.writeID(v.Publication)
		e.writeID(s.nodeInSlot(v.NodeSlot))
		e.writeText(v.Topic)
	}

	return e.padToChunks()
}

// LastValuesOf returns the values that a position lists. It must precede Resume.
func (s *Store) LastValuesOf(p *Position) []LastValue {
	d, ok := p.listOfChunks(valueChunkMarker)
	if !ok {
		return nil
	}

	values := make([]LastValue, d.readUintUpTo(maxValueBytesInPosition/bytesPerValue))
	for i := range values {
		values[i] = LastValue{
			Subscription: d.readID(),
			Publication:  d.readID(),
			NodeSlot:     s.SlotOfNode(d.readID()),
			Topic:        d.readText(),
		}
	}
	if d.hasFailed {
		return nil
	}
	return values
}

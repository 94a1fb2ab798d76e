package eventstore

import (
	"encoding/binary"
	"errors"
	"slices"

	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

// messageType identifies a message between event stores. The values are part of link protocol 3.
type messageType uint8

const (
	msgStatus messageType = iota + 1 // between rosters: the sender's status and the nodes that it knows

	msgFetch            // asks a source for the events after some cursors
	msgFetchRefused     // replaces msgFetch while the source's node does not forward events to the sender
	msgFetchFromReplica // asks a replica for a source's events after some cursors
	msgFetchResponse    // the response to each kind of fetch

	msgLatestNumber      // announces a source's latest publication number to every worker
	msgLiveEventsDropped // notifies every worker that live frames of a source were dropped

	msgReplicate    // sends a batch of a source's log to a replica
	msgReplicateAck // the response to msgReplicate, with the replica's latest publication number

	msgReplicaQuery         // asks a node how far its replica of a source's log reaches
	msgReplicaQueryResponse // the response to msgReplicaQuery

	msgSyncRequest  // asks every worker to confirm that it has received the source's earlier publications
	msgSyncResponse // the response to msgSyncRequest

	msgReturnBudget // asks the other workers of the same node to return borrowed memory; never sent on a link

	msgFetchWhileStarting // is like msgFetchRefused, on a node that does not serve clients yet

	msgPart    // sends a replica a part of a large frame
	msgPartAck // the response to msgPart
)

// A message is a forward frame of kind wire.EventStoreMessage:
//
//	protocol  kind  type  to worker  from worker  from node (8 bytes)  body
//
// Numbers in the body are varints. Incarnations and topic keys are 8 bytes, big-endian.
const (
	typeByteOffset   = 2
	toWorkerOffset   = 3
	fromWorkerOffset = 4
	headerBytes      = 13

	// messageFormat is the first byte of every message; see wire.IsSequenced.
	messageFormat = 3
	// AllWorkers addresses every worker of a node.
	AllWorkers = 0xff
)

var errMalformedMessage = errors.New("eventstore: malformed message")

// Address is the destination of a message: a node by its local slot (0 is this node), and a worker
// or AllWorkers.
type Address struct{ Slot, Worker uint8 }

// AddressedWorkers returns the workers that a message is addressed to, on a node with count
// workers. The result is empty for a message to the Roster.
func AddressedWorkers(msg []byte, count int) topics.WorkerSet {
	switch {
	case len(msg) < headerBytes || messageType(msg[typeByteOffset]) == msgStatus:
		return 0
	case msg[toWorkerOffset] == AllWorkers:
		return 1<<count - 1
	}
	return 1 << (int(msg[toWorkerOffset]) % count)
}

// IsFetch reports whether a message requests events from a source. A response to such a request
// promises that all later events are forwarded to the requester. So a node that does not forward
// events to the requester yet must pass its worker a copy that is marked as refused (see
// eventstore.MarkFetchRefused).
func IsFetch(msg []byte) bool {
	return len(msg) >= headerBytes && messageType(msg[typeByteOffset]) == msgFetch
}

// MarkFetchRefused returns a copy of a fetch request with the type msgFetchRefused. The source
// refuses such a request, and the requester then retries it.
func MarkFetchRefused(fetch []byte) []byte { return withType(fetch, msgFetchRefused) }

// MarkFetchWhileStarting is like MarkFetchRefused, but the refusal also ends the requester's waits
// for a confirmation. The caller must apply the requester's subscriptions before it serves clients.
// If it fails to, the subscribers get a gap notice for the events that they miss.
func MarkFetchWhileStarting(fetch []byte) []byte { return withType(fetch, msgFetchWhileStarting) }

func withType(original []byte, t messageType) []byte {
	msg := slices.Clone(original)
	msg[typeByteOffset] = byte(t)
	return msg
}

// messageEncoder builds a message.
type messageEncoder struct{ buf []byte }

func (e *messageEncoder) beginMessage(t messageType, from wire.Source, to uint8) {
	e.buf = append(e.buf[:0], messageFormat, byte(wire.EventStoreMessage), byte(t), to, from.Worker)
	e.writeID(from.Node)
}

func (e *messageEncoder) writeUint(n uint64) { e.buf = binary.AppendUvarint(e.buf, n) }
func (e *messageEncoder) writeCount(n int)   { e.writeUint(uint64(n)) }
func (e *messageEncoder) writeID(n uint64)   { e.buf = binary.BigEndian.AppendUint64(e.buf, n) }

func (e *messageEncoder) writeIDs(ids []uint64) {
	e.writeCount(len(ids))
	for _, id := range ids {
		e.writeID(id)
	}
}

func (e *messageEncoder) writeBytes(b []byte) {
	e.writeCount(len(b))
	e.buf = append(e.buf, b...)
}

func (e *messageEncoder) writeText(s string) {
	e.writeCount(len(s))
	e.buf = append(e.buf, s...)
}

// writeFlags appends up to eight booleans as one byte.
func (e *messageEncoder) writeFlags(flags ...bool) {
	var b byte
	for i, set := range flags {
		if set {
			b |= 1 << i
		}
	}
	e.buf = append(e.buf, b)
}

func (e *messageEncoder) writeSource(s wire.Source) {
	e.writeID(s.Node)
	e.writeUint(uint64(s.Worker))
}

// writeAge appends how many milliseconds ago the given time was. Ages are sent instead of times,
// because nodes do not share a clock.
func (e *messageEncoder) writeAge(at, now int64) { e.writeUint(ageInMillis(at, now)) }

func ageInMillis(at, now int64) uint64 { return uint64(max(now-at, 0) / millisecond) }

func (e *messageEncoder) writeTimedNumber(p timedPublicationNumber, now int64) {
	e.writeUint(p.number)
	e.writeAge(p.timeNanos, now)
}

// messageDecoder reads a message. After the first error, every method returns zero values and the
// bad field stays true.
type messageDecoder struct {
	unread    []byte
	hasFailed bool
}

func (d *messageDecoder) markFailed() {
	d.unread = nil
	d.hasFailed = true
}

func (d *messageDecoder) readNBytes(n int) []byte {
	if n > len(d.unread) {
		d.markFailed()
		return make([]byte, min(n, headerBytes))
	}
	b := d.unread[:n:n]
	d.unread = d.unread[n:]
	return b
}

func (d *messageDecoder) readHeader() (t messageType, from wire.Source) {
	h := d.readNBytes(fromWorkerOffset + 1)
	return messageType(h[typeByteOffset]),
		wire.Source{Node: d.readID(), Worker: h[fromWorkerOffset] % topics.MaxWorkers}
}

func (d *messageDecoder) readUint() uint64 {
	// Three of the four numbers of a replicated record are usually this short.
	if b := d.unread; len(b) > 2 {
		switch {
		case b[0] < 0x80:
			d.unread = b[1:]
			return uint64(b[0])
		case b[1] < 0x80:
			d.unread = b[2:]
			return uint64(b[0]&0x7f) | uint64(b[1])<<7
		}
	}

	n, size := binary.Uvarint(d.unread)
	if size <= 0 {
		d.markFailed()
		return 0
	}
	d.unread = d.unread[size:]
	return n
}

// readUintUpTo reads a number that must not exceed limit.
func (d *messageDecoder) readUintUpTo(limit int) int {
	n := d.readUint()
	if n > uint64(limit) {
		d.markFailed()
		return 0
	}
	return int(n)
}

// readCount reads the length of a list. Each entry takes at least a byte, which bounds the caller's
// allocations.
func (d *messageDecoder) readCount() int { return d.readUintUpTo(len(d.unread)) }

func (d *messageDecoder) readID() uint64    { return binary.BigEndian.Uint64(d.readNBytes(8)) }
func (d *messageDecoder) readBytes() []byte { return d.readNBytes(d.readCount()) }
func (d *messageDecoder) readText() string  { return string(d.readBytes()) }

func (d *messageDecoder) readIDs() (ids []uint64) {
	for range d.readUintUpTo(len(d.unread) / 8) {
		ids = append(ids, d.readID())
	}
	return ids
}

func (d *messageDecoder) readFlags(flags ...*bool) {
	b := d.readNBytes(1)[0]
	for i, set := range flags {
		*set = b>>i&1 != 0
	}
}

func (d *messageDecoder) readSource() wire.Source {
	return wire.Source{Node: d.readID(), Worker: uint8(d.readUintUpTo(topics.MaxWorkers - 1))}
}

// readTime reads an age and returns the time on the local clock. That is negative if it precedes
// this process, so it must not be compared with a time that is 0 while unset.
func (d *messageDecoder) readTime(now int64) int64 {
	return now - int64(min(d.readUint(), 1<<42))*millisecond
}

func (d *messageDecoder) readTimedNumber(now int64) timedPublicationNumber {
	return timedPublicationNumber{d.readUint(), d.readTime(now)}
}

func (d *messageDecoder) err() error {
	if d.hasFailed {
		return errMalformedMessage
	}
	return nil
}

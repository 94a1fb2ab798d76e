package transport

import (
	"bytes"
	"encoding/binary"

	"kleeblatt/internal/wamp"
)

// Batched WebSocket subprotocols (WAMP advanced profile, transport_batched_websocket): one
// WebSocket message holds one or more WAMP messages, each followed by 0x1E (JSON) or preceded by
// its length in four octets big-endian (msgpack, CBOR).
//
// autobahn-python writes and expects 0x18, because its source has "\30", which Python reads as
// octal. Neither byte can occur in JSON, so the last byte of a batch shows which separator the
// client uses, and the router then uses the same.

// maxBatchBytes limits a binary batch with several messages. A browser sees no progress within a
// WebSocket message, so the announcement of a large message must not share its batch.
const maxBatchBytes = 16 << 10

// pushWholeFrame queues the complete WebSocket frame in buf[start:] for c. If c is batched, the
// frame goes between two batches.
func (a *arena) pushWholeFrame(c *conn, start uint32) {
	end := uint32(len(a.buf))
	if c.framing != WebSocketBatched {
		a.push(c, start, end)
		return
	}

	c.queuedBytes += int(end - start)
	a.pushRange(c, start, end)
	a.ranges[c.lastRangeIndex].isFramed = true
	a.buf = append(a.buf, 0) // a gap, so that the next message does not extend the range
}

// frameBatches divides the messages that are queued for c into batches, and puts a WebSocket header
// in front of each. The caller must have stored the end of the last range.
func (a *arena) frameBatches(c *conn) {
	previous := uint32(0)
	for first := c.firstRangeIndex; first != 0; first = a.ranges[previous].nextIndex {
		if a.ranges[first].isFramed {
			previous = first
			continue
		}

		var last uint32
		var size int
		if c.encoding == encLengthPrefixed {
			last, size = a.delimitBinaryBatch(first)
		} else {
			last, size = a.delimitJSONBatch(first)
		}

		start := len(a.buf)
		a.buf = appendHeader(a.buf, c.opcode, size)
		c.queuedBytes += len(a.buf) - start

		header := uint32(len(a.ranges))
		a.ranges = append(a.ranges, arenaRange{start: uint32(start), endOffset: uint32(len(a.buf)), nextIndex: first})
		if previous == 0 {
			c.firstRangeIndex = header
		} else {
			a.ranges[previous].nextIndex = header
		}
		previous = last
	}
	c.lastRangeIndex = previous
}

// delimitJSONBatch returns the last range and the size of the batch that begins with the range
// first. It extends up to the next control frame.
func (a *arena) delimitJSONBatch(first uint32) (last uint32, size int) {
	for at := first; at != 0 && !a.ranges[at].isFramed; at = a.ranges[at].nextIndex {
		size += int(a.ranges[at].endOffset - a.ranges[at].start)
		last = at
	}
	return last, size
}

// delimitBinaryBatch is delimitJSONBatch for messages with length prefixes. It also ends the batch
// at maxBatchBytes, and splits a range if necessary.
//
// The messages of a batch have one type, because a browser runs no promise callback between them.
// Otherwise a page would handle an event before the result of a call that precedes it.
func (a *arena) delimitBinaryBatch(first uint32) (last uint32, size int) {
	batchType := byte(0)
	for at := first; at != 0 && !a.ranges[at].isFramed; at = a.ranges[at].nextIndex {
		r := a.ranges[at]
		for start := r.start; start < r.endOffset; {
			end := start + 4 + binary.BigEndian.Uint32(a.buf[start:])
			messageType := msgPackMessageType(a.buf[start+4 : end])
			messageBytes := int(end - start)
			if size > 0 && (messageType != batchType || size+messageBytes > maxBatchBytes) {
				a.splitRange(at, start)
				return last, size
			}

			batchType = messageType
			size += messageBytes
			last = at
			start = end
		}
	}
	return last, size
}

// msgPackMessageType returns the type of a WAMP message in MessagePack, and 0 for one in CBOR.
func msgPackMessageType(msg []byte) byte {
	const fixArray = 0x90
	if len(msg) < 2 || msg[0]&0xF0 != fixArray {
		return 0
	}
	return msg[1]
}

// splitRange makes a range begin at the offset, which lies within the range at.
func (a *arena) splitRange(at, offset uint32) {
	r := a.ranges[at]
	if offset == r.start {
		return
	}

	a.ranges[at] = arenaRange{start: r.start, endOffset: offset, nextIndex: uint32(len(a.ranges))}
	a.ranges = append(a.ranges, arenaRange{start: offset, endOffset: r.endOffset, nextIndex: r.nextIndex})
}

// endBatches frames the messages that are queued for c, and leaves all further output unbatched.
func (a *arena) endBatches(c *conn) {
	if c.firstRangeIndex != 0 && !c.hasFlag(flagUnbatched) {
		a.ranges[c.lastRangeIndex].endOffset = c.lastRangeEndOffset
		a.frameBatches(c)
	}
	c.flags |= flagUnbatched
}

// cutBatch splits off the first message of a batch that has passed checkBatch, or of the rest of
// such a batch.
func cutBatch(s wamp.Serializer, p []byte) (msg, rest []byte, err error) {
	if s == wamp.JSON {
		i := bytes.IndexByte(p, p[len(p)-1])
		if i < 0 {
			return nil, nil, ErrBatchFraming
		}
		return p[:i:i], p[i+1:], nil
	}

	if len(p) < 4 {
		return nil, nil, ErrBatchFraming
	}
	n := int64(binary.BigEndian.Uint32(p))
	if n > int64(len(p)-4) {
		return nil, nil, ErrBatchFraming
	}
	end := 4 + int(n)
	return p[4:end:end], p[end:], nil
}

// checkBatch validates the framing of a batch before its first message is delivered, so that a
// malformed batch has no effect.
func checkBatch(s wamp.Serializer, p []byte) error {
	if len(p) == 0 {
		return ErrEmptyBatch
	}
	if s == wamp.JSON {
		if last := p[len(p)-1]; last != batchSeparator && last != altBatchSeparator {
			return ErrBatchFraming
		}
		return nil
	}

	for len(p) > 0 {
		var err error
		_, p, err = cutBatch(s, p)
		if err != nil {
			return err
		}
	}
	return nil
}

// reframeBatchRest stores the undelivered rest of a batch as a WebSocket frame with a mask of
// zeros. The loop parses that frame before any other input of c.
func (l *loop) reframeBatchRest(c *conn, rest []byte) {
	if c.state != stateOpen {
		return
	}

	f := appendHeader(l.bufferPool.get(maxWebSocketHeader+4+len(rest)), c.opcode, len(rest))
	f[1] |= 0x80
	f = append(f, 0, 0, 0, 0)
	c.ensureExtraState().batchRest = append(f, rest...)
}

// saveBatchRest sets c's buffered input to the frame that reframeBatchRest has built, followed by
// rest, the input that has not been parsed yet.
func (l *loop) saveBatchRest(c *conn, rest []byte) {
	in := append(l.bufferPool.grow(c.extraState.batchRest, len(rest)), rest...)
	c.extraState.batchRest = nil
	l.freeInput(c)

	if !l.isReading(c) {
		l.bufferPool.put(in)
		return
	}
	c.pendingInput = in
}

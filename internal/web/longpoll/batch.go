package longpoll

import (
	"bytes"
	"encoding/binary"
	"errors"
	"iter"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/web/pipe"
)

// Batches use the format of batched WebSocket (advanced/transport_batched_websocket.md): each JSON
// message is followed by 0x1E, and each binary message is preceded by its length in four bytes.
const (
	batchSeparator    = 0x1E
	lengthPrefixBytes = 4
)

var (
	errEmptyBody      = errors.New("the request body contains no message")
	errInvalidBatch   = errors.New("the request body is not a valid batch of messages")
	errMessageTooLong = errors.New("a message exceeds 16 MiB")
)

// splitMessages validates a request body and returns an iterator over its messages, of which there
// is at least one. The messages alias the body. split does not return a slice, because a slice of
// tiny messages would take many times more memory than the body itself.
func (p protocol) splitMessages(body []byte) (iter.Seq[[]byte], error) {
	if len(body) == 0 {
		return nil, errEmptyBody
	}

	for rest := body; len(rest) > 0; {
		m, after, ok := p.cutFirstMessage(rest)
		switch {
		case !ok:
			return nil, errInvalidBatch
		case len(m) == 0:
			return nil, errEmptyBody
		case len(m) > pipe.MaxMessageBytes:
			return nil, errMessageTooLong
		}
		rest = after
	}

	return func(yield func([]byte) bool) {
		for rest := body; len(rest) > 0; {
			m, after, _ := p.cutFirstMessage(rest)
			if !yield(m) {
				return
			}
			rest = after
		}
	}, nil
}

// cutFirstMessage returns the first message of a body, and the rest.
func (p protocol) cutFirstMessage(body []byte) (m, rest []byte, ok bool) {
	switch {
	case !p.isBatched:
		return body, nil, true
	case p.serializer == wamp.JSON:
		return bytes.Cut(body, []byte{batchSeparator})
	case len(body) < lengthPrefixBytes:
		return nil, nil, false
	}

	end := lengthPrefixBytes + uint64(binary.BigEndian.Uint32(body))
	if end > uint64(len(body)) {
		return nil, nil, false
	}
	return body[lengthPrefixBytes:end], body[end:], true
}

var batchSeparatorBytes = []byte{batchSeparator}

// appendMessage appends a message and its framing to the parts of a body, without copying it.
func (p protocol) appendMessage(parts [][]byte, m []byte) [][]byte {
	switch {
	case !p.isBatched:
		return append(parts, m)
	case p.serializer == wamp.JSON:
		return append(parts, m, batchSeparatorBytes)
	}
	return append(parts, binary.BigEndian.AppendUint32(nil, uint32(len(m))), m)
}

// framingBytes returns the bytes that each message takes in a body beyond its own size.
func (p protocol) framingBytes() int {
	switch {
	case !p.isBatched:
		return 0
	case p.serializer == wamp.JSON:
		return len(batchSeparatorBytes)
	}
	return lengthPrefixBytes
}

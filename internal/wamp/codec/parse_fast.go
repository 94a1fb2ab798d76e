package codec

import (
	"encoding/binary"

	"kleeblatt/internal/wamp"
)

// fastPathHeadElementCounts maps each message type that parseFast handles to its number of elements
// before the payload. The entries of all other types are 0.
var fastPathHeadElementCounts = [128]uint8{wamp.Publish: 4, wamp.Call: 4, wamp.Yield: 3}

// parseFast is the fast path for the most frequent messages: a PUBLISH, CALL or YIELD in
// MessagePack, without options or with those of parseFastOptions, with a URI of fewer than 256
// bytes, and with no payload or a list of 1 to 15 arguments. For any other message it returns false,
// possibly after changing m, and Parse calls parseGeneral instead. Both functions give the same
// result for the messages that parseFast accepts.
func (m *Message) parseFast(b []byte) bool { return m.parseFastAround(b, 0) }

// parseFastAround parses everything but the options. optionsEnd is 0 unless those have been parsed.
func (m *Message) parseFastAround(b []byte, optionsEnd int) bool {
	b = b[:len(b):len(b)]
	if len(b) < 4 || b[0]&0xf0 != 0x90 || b[1] >= 0x80 {
		return false
	}

	headElements := fastPathHeadElementCounts[b[1]&0x7f]
	payloadElements := b[0]&0x0f - headElements
	if headElements == 0 || payloadElements > 1 {
		return false
	}

	request := uint64(b[2])
	i := 3
	switch {
	case request < 0x80:
		// The byte is the id itself.
	case request == 0xcd && len(b) >= 5:
		request = uint64(binary.BigEndian.Uint16(b[3:5]))
		i = 5
	case request == 0xce && len(b) >= 7:
		request = uint64(binary.BigEndian.Uint32(b[3:7]))
		i = 7
	case request == 0xcc:
		request = uint64(b[3])
		i = 4
	case request == 0xcf && len(b) >= 11:
		request = binary.BigEndian.Uint64(b[3:11])
		i = 11
	default:
		return false
	}

	if !wamp.ValidID(request) || uint(i) >= uint(len(b)) {
		return false
	}

	dictEnd := i + 1
	if b[i] != 0x80 {
		if optionsEnd == 0 { // continuing after a call would make all messages save their registers
			return m.parseFastWithOptions(b, i)
		}
		dictEnd = optionsEnd
	}

	uriStart := dictEnd
	uriEnd := dictEnd
	if headElements == 4 {
		uriStart, uriEnd = locateShortString(b, dictEnd)
		if uriEnd <= uriStart || uriEnd > len(b) {
			return false
		}
	}

	// The fields are stored before any call, so that few values have to be saved around it.
	arguments := b[uriEnd:]
	m.Type = wamp.MessageType(b[1])
	m.RequestType = 0
	m.Request = request
	m.ID = 0
	m.Pass.N = 0
	m.Payload.N = payloadElements
	m.Dict = b[i : i+1 : i+1] // parseFastWithOptions extends it
	m.URI = nil
	m.Pass.Raw = nil
	m.Payload.Raw = arguments

	if headElements == 4 {
		m.URI = b[uriStart:uriEnd:uriEnd]
		if !isValidUTF8(m.URI) {
			return false
		}
		arguments = m.Payload.Raw
	}

	if m.Payload.N == 0 {
		m.Payload.Raw = nil
		return len(arguments) == 0
	}

	// A single string or byte string is the usual argument of applications that encode their own
	// data.
	if len(arguments) > 4 && arguments[0] == 0x91 {
		switch arguments[1] {
		case 0xd9:
			return len(arguments) == 3+int(arguments[2]) && isValidUTF8(arguments[3:])
		case 0xda:
			return len(arguments) == 4+int(binary.BigEndian.Uint16(arguments[2:])) && isValidUTF8(arguments[4:])
		case 0xc4:
			return len(arguments) == 3+int(arguments[2])
		case 0xc5:
			return len(arguments) == 4+int(binary.BigEndian.Uint16(arguments[2:]))
		}
	}

	return isShortMsgPackList(arguments)
}

// parseFastWithOptions parses a message that has options at b[i].
func (m *Message) parseFastWithOptions(b []byte, i int) bool {
	if wamp.MessageType(b[1]) != wamp.Publish {
		return false
	}
	length := m.Options.parseFastOptions(b[i:])
	end := i + length
	if length <= 0 || !m.parseFastAround(b, end) {
		return false
	}

	m.Dict = b[i:end:end]
	return true
}

// isShortMsgPackList reports whether b is exactly one valid MessagePack list of 1 to 15 values.
func isShortMsgPackList(b []byte) bool {
	if len(b) == 0 || b[0] <= 0x90 || b[0] > 0x9f {
		return false
	}
	end, reason := validateMsgPackValues(b, 1, uint64(b[0]&0x0f), 1)
	return reason == "" && end == len(b)
}

// locateShortString returns the range of the content of the MessagePack string of up to 255 bytes
// at b[i]. The range is empty for any other value, and it may extend past the end of b.
func locateShortString(b []byte, i int) (start, end int) {
	switch {
	case i+1 >= len(b):
		// The input is too short, so the range is empty.
	case b[i]&0xe0 == 0xa0:
		return i + 1, i + 1 + int(b[i]&0x1f)
	case b[i] == 0xd9:
		return i + 2, i + 2 + int(b[i+1])
	}
	return 0, 0
}

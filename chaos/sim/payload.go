package sim

import (
	"encoding/binary"
	"slices"
	"strconv"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The payload of a simulated client is [sender, number], followed in large messages by a padding
// string. The router may transcode the payload, so the decoder accepts integers of every width.

// messageTag identifies a publication or call in a run: the serial number of the session that sent
// it, and the message's number in that session.
type messageTag struct{ sender, number uint32 }

// encodeTagPayload encodes t as the Arguments of a WAMP message, followed by a padding string of
// pad bytes.
func encodeTagPayload(s wamp.Serializer, t messageTag, pad int) codec.Payload {
	var b []byte
	switch s {
	case wamp.JSON:
		b = strconv.AppendUint(append(b, '['), uint64(t.sender), 10)
		b = strconv.AppendUint(append(b, ','), uint64(t.number), 10)
		if pad > 0 {
			b = append(appendPadding(append(b, ',', '"'), pad), '"')
		}
		b = append(b, ']')

	case wamp.MsgPack:
		b = append(b, 0x92)
		if pad > 0 {
			b[0] = 0x93
		}
		b = binary.BigEndian.AppendUint32(append(b, 0xce), t.sender)
		b = binary.BigEndian.AppendUint32(append(b, 0xce), t.number)
		if pad > 0 {
			b = appendPadding(binary.BigEndian.AppendUint32(append(b, 0xdb), uint32(pad)), pad)
		}

	case wamp.CBOR:
		b = append(b, 0x82)
		if pad > 0 {
			b[0] = 0x83
		}
		b = binary.BigEndian.AppendUint32(append(b, 0x1a), t.sender)
		b = binary.BigEndian.AppendUint32(append(b, 0x1a), t.number)
		if pad > 0 {
			b = appendPadding(binary.BigEndian.AppendUint32(append(b, 0x7a), uint32(pad)), pad)
		}
	}

	return codec.Payload{N: 1, Raw: b}
}

func appendPadding(b []byte, n int) []byte {
	for range n {
		b = append(b, 'x')
	}
	return b
}

// decodeTag returns the messageTag (the sender and message number) at the start of a payload.
func decodeTag(s wamp.Serializer, p codec.Payload) (t messageTag, ok bool) {
	b := p.Raw
	if p.N < 1 || len(b) < 3 {
		return messageTag{}, false
	}

	var n [2]uint64
	b = b[1:] // the list's header is one byte in every serializer
	for i := range n {
		n[i], b, ok = decodeUint(s, b)
		if !ok || n[i] > 1<<32-1 {
			return messageTag{}, false
		}
	}
	return messageTag{uint32(n[0]), uint32(n[1])}, true
}

// decodeUint reads one non-negative integer. In JSON it skips the preceding separator.
func decodeUint(s wamp.Serializer, b []byte) (n uint64, rest []byte, ok bool) {
	if s == wamp.JSON {
		for len(b) > 0 && (b[0] == ',' || b[0] == ' ') {
			b = b[1:]
		}

		end := 0
		for end < len(b) && b[end] >= '0' && b[end] <= '9' {
			end++
		}
		n, err := strconv.ParseUint(string(b[:end]), 10, 64)
		return n, b[end:], err == nil
	}

	if len(b) == 0 {
		return 0, nil, false
	}

	head := b[0]
	maxInlineValue := byte(0x7f)
	widthByHeader := map[byte]int{0xcc: 1, 0xcd: 2, 0xce: 4, 0xcf: 8}
	if s == wamp.CBOR {
		maxInlineValue = 23
		widthByHeader = map[byte]int{24: 1, 25: 2, 26: 4, 27: 8}
	}

	b = b[1:]
	if head <= maxInlineValue {
		return uint64(head), b, true
	}

	width := widthByHeader[head]
	if width == 0 || len(b) < width {
		return 0, nil, false
	}
	for _, x := range b[:width] {
		n = n<<8 | uint64(x)
	}
	return n, b[width:], true
}

// extraOption encodes one entry for the options of a message.
func extraOption(s wamp.Serializer, key string, value any) codec.Passthrough {
	_, p := codec.AppendPayload(nil, s, []any{key, value}, nil)
	parts := codec.EncodedArguments(s, p)
	if s == wamp.JSON {
		return codec.Passthrough{N: 1, Raw: slices.Concat(parts[0], []byte(":"), parts[1])}
	}
	return codec.Passthrough{N: 1, Raw: slices.Concat(parts...)}
}

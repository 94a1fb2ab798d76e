package codec

import "kleeblatt/internal/wamp"

// maxIDDigits is the number of decimal digits of wamp.MaxID.
const maxIDDigits = 16

// parseFastJSON is the counterpart of parseFast for JSON. It accepts a PUBLISH, CALL or YIELD
// without white space between its elements, whose URI is ASCII without escapes. For any other
// message it returns false, possibly after changing m, and Parse calls parseGeneral instead.
func (m *Message) parseFastJSON(b []byte) bool {
	b = b[:len(b):len(b)]
	if len(b) < len(`[70,1,{}]`) {
		return false
	}

	switch string(b[:4]) {
	case "[16,":
		m.Type = wamp.Publish
	case "[48,":
		m.Type = wamp.Call
	case "[70,":
		m.Type = wamp.Yield
	default:
		return false
	}

	var request uint64
	i := 4
	for end := min(len(b), 4+maxIDDigits); i < end && isDigit(b[i]); i++ {
		request = request*10 + uint64(b[i]-'0')
	}
	if b[4] == '0' || !wamp.ValidID(request) || len(b)-i < len(",{}]") || string(b[i:i+2]) != ",{" {
		return false
	}

	dictStart := i + 1
	dictEnd := i + 3
	if b[i+2] != '}' {
		if m.Type != wamp.Publish {
			return false
		}
		dictEnd = dictStart + m.Options.parseFastJSONOptions(b[dictStart:])
		if dictEnd == dictStart {
			return false
		}
	}

	m.RequestType = 0
	m.Request = request
	m.ID = 0
	m.Dict = b[dictStart:dictEnd:dictEnd]
	m.URI = nil
	m.Pass = Passthrough{}
	m.Payload = Payload{}

	i = dictEnd
	if m.Type != wamp.Yield {
		if len(b)-i < len(`,"a"]`) || string(b[i:i+2]) != `,"` {
			return false
		}

		start := i + 2
		i = skipPlainJSONText(b, start)
		for i < len(b) && b[i] < 0x80 && jsonStringByteClasses[b[i]] == byteClassPlain {
			i++
		}
		if i == start || i == len(b) || b[i] != '"' {
			return false
		}

		m.URI = b[start:i:i]
		i++
	}

	return m.Payload.parseFastJSON(b, i)
}

// parseFastJSON parses the end of a message from b[i] on: an optional list, an optional dict and
// the closing bracket. p must be empty.
func (p *Payload) parseFastJSON(b []byte, i int) bool {
	start := i + 1
	for n, opener := range [...]byte{'[', '{'} {
		if len(b)-i < 2 || b[i] != ',' || b[i+1] != opener {
			break
		}
		end, reason := validateJSONPayloadValue(b, i+1)
		if reason != "" {
			return false
		}

		if isEmpty := skipJSONSpace(b, i+2) == end-1; !isEmpty {
			*p = Payload{N: uint8(n + 1), Raw: b[start:end:end]}
		}
		i = end
	}

	return i < len(b) && b[i] == ']' && skipJSONSpace(b, i+1) == len(b)
}

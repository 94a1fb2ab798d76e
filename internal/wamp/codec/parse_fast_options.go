package codec

import (
	"encoding/binary"

	"kleeblatt/internal/wamp"
)

// The fast paths accept the options that kleeblatt's clients usually send with a PUBLISH, in any
// order: acknowledge and retain if they are true, exclude_me if it is false, and x_once.

// reset empties o. Options is large, so it clears only the fields of these options if it can.
func (o *Options) reset() {
	if o.Has&^(OptAcknowledge|OptOnce|OptExcludeMe|OptRetain) != 0 {
		*o = Options{}
		return
	}

	o.Has = 0
	o.Acknowledge = false
	o.Sequence = nil
	o.OnceNumber = 0
	o.ExcludeMe = false
	o.Retain = false
}

// parseFastOptions parses the MessagePack options of a PUBLISH at the beginning of b. It returns
// their length, or 0 if it declines them. o must be empty.
func (o *Options) parseFastOptions(b []byte) (length int) {
	const (
		acknowledge = "\xabacknowledge\xc3"
		once        = "\xa6x_once\x92"
		includeMe   = "\xaaexclude_me\xc2"
		retain      = "\xa6retain\xc3"
	)
	if b[0] < 0x81 || b[0] > 0x84 {
		return 0
	}

	rest := b[1:]
	for range b[0] - 0x80 {
		switch {
		case o.Has&OptAcknowledge == 0 && hasPrefix(rest, acknowledge):
			o.Has |= OptAcknowledge
			o.Acknowledge = true
			rest = rest[len(acknowledge):]
		case o.Has&OptOnce == 0 && hasPrefix(rest, once):
			o.Has |= OptOnce
			n := o.parseFastOnce(rest[len(once):])
			if n == 0 {
				return 0
			}
			rest = rest[len(once)+n:]
		case o.Has&OptExcludeMe == 0 && hasPrefix(rest, includeMe):
			o.Has |= OptExcludeMe
			rest = rest[len(includeMe):]
		case o.Has&OptRetain == 0 && hasPrefix(rest, retain):
			o.Has |= OptRetain
			o.Retain = true
			rest = rest[len(retain):]
		default:
			return 0
		}
	}
	return len(b) - len(rest)
}

// parseFastOnce parses the two elements of x_once, and returns their length or 0.
func (o *Options) parseFastOnce(b []byte) (length int) {
	start, end := locateShortString(b, 0)
	if end <= start || end >= len(b) {
		return 0
	}

	o.Sequence = b[start:end:end]
	switch number := b[end:]; {
	case number[0] == 0xce && len(number) >= 5:
		o.OnceNumber = uint64(binary.BigEndian.Uint32(number[1:]))
		length = end + 5
	case number[0] == 0xcd && len(number) >= 3:
		o.OnceNumber = uint64(binary.BigEndian.Uint16(number[1:]))
		length = end + 3
	case number[0] == 0xcc && len(number) >= 2:
		o.OnceNumber = uint64(number[1])
		length = end + 2
	case number[0] < 0x80:
		o.OnceNumber = uint64(number[0])
		length = end + 1
	}

	if !isValidUTF8(o.Sequence) {
		return 0
	}
	return length
}

// parseFastJSONOptions is the counterpart of parseFastOptions for JSON. b begins with a brace.
func (o *Options) parseFastJSONOptions(b []byte) (length int) {
	const (
		acknowledge = `"acknowledge":true`
		once        = `"x_once":["`
		includeMe   = `"exclude_me":false`
		retain      = `"retain":true`
	)

	for rest := b[1:]; ; rest = rest[1:] {
		switch {
		case o.Has&OptAcknowledge == 0 && hasPrefix(rest, acknowledge):
			o.Has |= OptAcknowledge
			o.Acknowledge = true
			rest = rest[len(acknowledge):]
		case o.Has&OptOnce == 0 && hasPrefix(rest, once):
			o.Has |= OptOnce
			n := o.parseFastJSONOnce(rest[len(once):])
			if n == 0 {
				return 0
			}
			rest = rest[len(once)+n:]
		case o.Has&OptExcludeMe == 0 && hasPrefix(rest, includeMe):
			o.Has |= OptExcludeMe
			rest = rest[len(includeMe):]
		case o.Has&OptRetain == 0 && hasPrefix(rest, retain):
			o.Has |= OptRetain
			o.Retain = true
			rest = rest[len(retain):]
		default:
			return 0
		}

		if hasPrefix(rest, "}") {
			return len(b) - len(rest) + 1
		}
		if !hasPrefix(rest, ",") {
			return 0
		}
	}
}

// parseFastJSONOnce parses the value of x_once from after its first quotation mark, and returns the
// length of that part or 0.
func (o *Options) parseFastJSONOnce(b []byte) (length int) {
	i := skipPlainJSONText(b, 0)
	for i < len(b) && b[i] < 0x80 && jsonStringByteClasses[b[i]] == byteClassPlain {
		i++
	}
	if i == 0 || !hasPrefix(b[i:], `",`) {
		return 0
	}
	o.Sequence = b[:i:i]

	i += len(`",`)
	start := i
	var n uint64
	for end := min(len(b), i+maxIDDigits); i < end && isDigit(b[i]); i++ {
		n = n*10 + uint64(b[i]-'0')
	}
	if !wamp.ValidID(n) || b[start] == '0' || !hasPrefix(b[i:], "]") {
		return 0
	}

	o.OnceNumber = n
	return i + 1
}

func hasPrefix(b []byte, prefix string) bool {
	return len(b) >= len(prefix) && string(b[:len(prefix)]) == prefix
}

package codec

import (
	"encoding/binary"
	"math"
	"strconv"

	"kleeblatt/internal/wamp"
)

// valueReader reads consecutive encoded values from a byte slice, in any serializer. It records only its first error, and
// the values that it returns after an error are meaningless. Callers must therefore check the ok method before they use
// a value.
type valueReader struct {
	serializer wamp.Serializer
	// failureReason describes the first error, and is "" while there is none.
	failureReason string
	// input is the input, and i is the offset of the next byte to read.
	input                 []byte
	offset                int
	numUnpairedSurrogates int // the number of unpaired UTF-16 surrogates that were read as U+FFFD
	// sawEmptySubstitute is true if the input had null or the wrong kind of empty container where a list or dict was expected.
	// See readEmptySubstitute.
	sawEmptySubstitute bool
	// sawEmptyListDictMismatch is true if the input had [] in place of an empty dict, or {} in place of an empty list.
	// Realms that are configured as strict reject both.
	sawEmptyListDictMismatch bool
	scratch                  []byte // holds decoded strings that cannot alias b; grows until the caller truncates it
}

// startReading makes c read from the beginning of b in serializer s, and clears its error.
func (c *valueReader) startReading(s wamp.Serializer, b []byte) {
	c.serializer, c.input, c.offset, c.failureReason = s, b, 0, ""
}

func (c *valueReader) ok() bool { return c.failureReason == "" }

func (c *valueReader) fail(reason string) {
	if c.failureReason == "" {
		c.failureReason = reason
	}
}

// readHead reads the head (type byte and numeric argument, such as a length) of the next MessagePack or CBOR value.
func (c *valueReader) readHead() (k valueKind, n uint64) {
	if c.offset >= len(c.input) {
		return kindTruncated, 0
	}
	if c.serializer == wamp.MsgPack {
		k, n, c.offset = readMsgPackHead(c.input, c.offset)
	} else {
		k, n, c.offset = readCBORHead(c.input, c.offset)
	}
	return k, n
}

// mismatchReason returns the error reason for finding a value of kind k where another kind was required. Truncated
// input and reserved type bytes have their own reasons. For all other kinds it returns the parameter expected.
func mismatchReason(k valueKind, expected string) string {
	switch k {
	case kindTruncated:
		return reasonTruncated
	case kindReservedByte:
		return reasonReservedByte
	}
	return expected
}

// readUint reads a non-negative integer of any width.
func (c *valueReader) readUint() uint64 {
	if c.serializer == wamp.JSON {
		return c.readJSONUint()
	}
	if rest := c.input[c.offset:]; c.serializer == wamp.MsgPack && len(rest) >= 5 { // fast path for the integer widths that request ids usually have
		switch rest[0] {
		case 0xcd:
			c.offset += 3
			return uint64(binary.BigEndian.Uint16(rest[1:]))
		case 0xce:
			c.offset += 5
			return uint64(binary.BigEndian.Uint32(rest[1:]))
		}
		if rest[0] < 0x80 {
			c.offset++
			return uint64(rest[0])
		}
	}
	k, n := c.readHead()
	switch k {
	case kindUint:
		return n
	case kindFloat16, kindFloat32, kindFloat64:
		if v, whole := wholeFloatToUint(k, n); whole {
			return v
		}
	}
	c.fail(mismatchReason(k, reasonUintExpected))
	return 0
}

// readJSONUint reads a non-negative JSON integer. Like the other serializers, it also accepts a float that is a whole
// number.
func (c *valueReader) readJSONUint() (n uint64) {
	start := c.offset
	for c.offset < len(c.input) && isDigit(c.input[c.offset]) {
		d := uint64(c.input[c.offset] - '0')
		if n > (1<<64-1-d)/10 {
			c.fail(reasonUintExpected)
			return 0
		}
		n = n*10 + d
		c.offset++
	}
	if c.offset == start || c.input[start] == '0' && c.offset > start+1 {
		c.fail(reasonUintExpected)
		return 0
	}
	if c.offset < len(c.input) && (c.input[c.offset] == '.' || c.input[c.offset]|0x20 == 'e') {
		return c.readJSONWholeFloat(start)
	}
	return n
}

// readJSONWholeFloat reads the JSON number at b[start], which has a fraction or an exponent, as an integer. It fails unless
// the number is whole, such as the 5000.0 that Python writes for a float.
func (c *valueReader) readJSONWholeFloat(start int) uint64 {
	if end, _, reason := scanJSONNumber(c.input, start); reason == "" {
		if f, err := strconv.ParseFloat(string(c.input[start:end]), 64); err == nil {
			if n, whole := wholeFloatToUint(kindFloat64, math.Float64bits(f)); whole {
				c.offset = end
				return n
			}
		}
	}
	c.fail(reasonUintExpected)
	return 0
}

// readID reads a WAMP id, and fails if it is outside [1, 2^53].
func (c *valueReader) readID() uint64 {
	n := c.readUint()
	if !wamp.ValidID(n) {
		c.fail(reasonIDExpected)
	}
	return n
}

// readBool reads true or false. It accepts no other value in their place (MSG-06).
func (c *valueReader) readBool() bool {
	if c.serializer == wamp.JSON {
		k, n, end, _ := parseJSONLiteral(c.input, c.offset)
		c.offset = end
		if k != kindBool {
			c.fail(reasonBoolExpected)
		}
		return n == 1
	}
	k, n := c.readHead()
	if k != kindBool {
		c.fail(mismatchReason(k, reasonBoolExpected))
	}
	return k == kindBool && n == 1
}

// readText reads a string. The result aliases the input, or c.scratch if the string had JSON escapes or CBOR chunks to
// decode.
func (c *valueReader) readText() []byte {
	if c.serializer == wamp.JSON {
		return c.readJSONText()
	}
	if c.serializer == wamp.MsgPack && c.offset < len(c.input) && c.input[c.offset]&0xe0 == 0xa0 { // fast path for short strings
		if end := c.offset + 1 + int(c.input[c.offset]&0x1f); end <= len(c.input) {
			text := c.input[c.offset+1 : end : end]
			c.offset = end
			if !isValidUTF8(text) {
				c.fail(reasonInvalidUTF8)
			}
			return text
		}
	}
	k, n := c.readHead()
	if k != kindText {
		c.fail(mismatchReason(k, reasonTextExpected))
		return nil
	}
	return c.readStringContent(k, n)
}

// readStringContent reads the bytes of a string of kind k, whose head has been read.
func (c *valueReader) readStringContent(k valueKind, n uint64) []byte {
	at := c.offset
	if n == indefiniteLength {
		end, reason := validateCBORChunks(c.input, at, k)
		c.offset = end
		if reason != "" {
			c.fail(reason)
			return nil
		}
		start := len(c.scratch)
		c.scratch = appendCBORChunks(c.scratch, c.input, at)
		return c.scratch[start:len(c.scratch):len(c.scratch)]
	}
	c.offset += int(n)
	text := c.input[at:c.offset:c.offset]
	if k == kindText && !isValidUTF8(text) {
		c.fail(reasonInvalidUTF8)
	}
	return text
}

func (c *valueReader) readJSONText() []byte {
	start := c.offset
	if start >= len(c.input) || c.input[start] != '"' {
		c.fail(reasonTextExpected)
		return nil
	}
	end, escaped, reason := scanJSONString(c.input, start)
	c.offset = end
	if reason != "" {
		c.fail(reason)
		return nil
	}
	raw := c.input[start+1 : end-1 : end-1]
	if !escaped {
		return raw
	}
	scratchStart := len(c.scratch)
	var unpaired int
	c.scratch, unpaired = jsonUnescape(c.scratch, raw)
	c.numUnpairedSurrogates += unpaired
	return c.scratch[scratchStart:len(c.scratch):len(c.scratch)]
}

// entryIter is the state of an iteration over the entries of a list or dict.
type entryIter struct {
	remainingEntries int  // the number of remaining entries; -1 if the length is indefinite
	atFirstEntry     bool // no entry has been read yet
	closingBracket   byte // in JSON, the bracket that ends the container: ']' or '}'
}

func (c *valueReader) beginList() entryIter {
	return c.beginContainer(kindList, '[', reasonListExpected)
}
func (c *valueReader) beginDict() entryIter {
	return c.beginContainer(kindDict, '{', reasonDictExpected)
}

func (c *valueReader) beginContainer(want valueKind, bracket byte, expected string) entryIter {
	if c.serializer == wamp.JSON {
		if c.offset >= len(c.input) || c.input[c.offset] != bracket {
			return c.readEmptySubstitute(c.offset, want, expected)
		}
		c.offset++
		return entryIter{remainingEntries: -1, atFirstEntry: true, closingBracket: bracket + 2}
	}
	at := c.offset
	k, n := c.readHead()
	if k != want {
		return c.readEmptySubstitute(at, want, expected)
	}
	return c.iterForEntryCount(n)
}

// readEmptySubstitute is called when the value at b[at] is not the list or dict that was expected. It accepts the
// values that some languages write in place of an empty list or dict, and fails on all others. Go writes null for a nil
// slice or map, PHP writes [] for both, and Lua writes [] or {}. Realms that are configured as strict accept only null.
func (c *valueReader) readEmptySubstitute(at int, want valueKind, expected string) entryIter {
	c.offset = at
	c.sawEmptySubstitute = c.skipNull()
	if c.sawEmptySubstitute {
		return entryIter{}
	}
	c.sawEmptySubstitute = c.skipEmptyContainer(kindList + kindDict - want)
	if c.sawEmptySubstitute {
		c.sawEmptyListDictMismatch = true
		return entryIter{}
	}
	k := want
	c.offset = at
	if c.serializer != wamp.JSON {
		k, _ = c.readHead()
	}
	c.fail(mismatchReason(k, expected))
	return entryIter{}
}

// skipEmptyContainer skips the next value if it is an empty container of the given kind, and reports whether it did.
func (c *valueReader) skipEmptyContainer(containerKind valueKind) bool {
	at := c.offset
	if c.serializer == wamp.JSON {
		if at < len(c.input) && (containerKind == kindList && c.input[at] == '[' || containerKind == kindDict && c.input[at] == '{') {
			if end := skipJSONSpace(c.input, at+1); end < len(c.input) && c.input[end] == c.input[at]+2 {
				c.offset = end + 1
				return true
			}
		}
		return false
	}
	switch k, n := c.readHead(); {
	case k == containerKind && n == 0:
		return true
	case k == containerKind && n == indefiniteLength && c.offset < len(c.input) && c.input[c.offset] == cborBreak:
		c.offset++
		return true
	}
	c.offset = at
	return false
}

// iterForEntryCount returns an iterator for a MessagePack or CBOR list or dict whose header declares n entries.
func (c *valueReader) iterForEntryCount(n uint64) entryIter {
	if n == indefiniteLength {
		return entryIter{remainingEntries: -1}
	}
	return entryIter{remainingEntries: int(n)}
}

// nextEntry advances to the next entry and returns true. After the last entry, it advances past the container and returns
// false.
func (c *valueReader) nextEntry(it *entryIter) bool {
	if it.remainingEntries > 0 {
		it.remainingEntries--
		return true
	}
	return it.remainingEntries < 0 && c.nextIndefiniteEntry(it)
}

func (c *valueReader) nextIndefiniteEntry(it *entryIter) bool {
	if c.serializer == wamp.JSON {
		c.offset = skipJSONSpace(c.input, c.offset)
	}
	if c.offset >= len(c.input) {
		c.fail(reasonTruncated)
		return false
	}
	at := c.input[c.offset]
	if c.serializer != wamp.JSON {
		if at != cborBreak {
			return true
		}
	} else if at != it.closingBracket {
		switch {
		case it.atFirstEntry:
			it.atFirstEntry = false
		case at == ',':
			c.offset = skipJSONSpace(c.input, c.offset+1)
		default:
			c.fail(reasonCommaExpected)
			return false
		}
		return true
	}
	c.offset++
	it.remainingEntries = 0
	return false
}

// readKey reads a dict key and advances to its value.
func (c *valueReader) readKey() []byte {
	if c.serializer != wamp.JSON {
		k, n := c.readHead()
		if k != kindText {
			c.fail(mismatchReason(k, reasonNonStringKey))
			return nil
		}
		return c.readStringContent(k, n)
	}
	if c.offset < len(c.input) && c.input[c.offset] != '"' {
		c.fail(reasonNonStringKey)
		return nil
	}
	key := c.readJSONText()
	if !c.ok() {
		return nil
	}
	c.skipColon()
	return key
}

// skipColon skips the colon and white space between a JSON key and its value.
func (c *valueReader) skipColon() {
	var reason string
	c.offset, reason = skipJSONColon(c.input, c.offset)
	if reason != "" {
		c.fail(reason)
		return
	}
	c.offset = skipJSONSpace(c.input, c.offset)
}

// skipNull skips the next value if it is null or undefined, and reports whether it did. Some clients write null or
// undefined as the value of an option that is not set. In MessagePack, JavaScript's encoders write undefined as an
// extension of type 0 with one zero byte.
func (c *valueReader) skipNull() bool {
	rest := c.input[c.offset:]
	n := 0
	switch c.serializer {
	case wamp.MsgPack:
		switch {
		case len(rest) > 0 && rest[0] == 0xc0:
			n = 1
		case len(rest) > 2 && rest[0] == 0xd4 && rest[1] == 0 && rest[2] == 0:
			n = 3
		}
	case wamp.CBOR:
		if len(rest) > 0 && (rest[0] == 0xf6 || rest[0] == 0xf7) {
			n = 1
		}
	default:
		if len(rest) > 3 && string(rest[:4]) == "null" {
			n = 4
		}
	}
	c.offset += n
	return n > 0
}

// validateAndSkipValue validates and skips one value. The parameter depth is the number of lists and dicts around the value, which
// count toward MaxDepth.
func (c *valueReader) validateAndSkipValue(depth int) {
	var reason string
	switch c.serializer {
	case wamp.MsgPack:
		c.offset, reason = validateMsgPackValues(c.input, c.offset, 1, depth)
	case wamp.CBOR:
		c.offset, reason = validateCBORValues(c.input, c.offset, 1, depth)
	default:
		c.offset, reason = validateJSONValue(c.input, c.offset, depth)
	}
	if reason != "" {
		c.fail(reason)
	}
}

// expectEndOfInput fails with the given reason if any input remains.
func (c *valueReader) expectEndOfInput(reason string) {
	if c.serializer == wamp.JSON {
		c.offset = skipJSONSpace(c.input, c.offset)
	}
	if c.ok() && c.offset != len(c.input) {
		c.fail(reason)
	}
}

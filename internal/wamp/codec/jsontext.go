package codec

import (
	"encoding/binary"
	"math/bits"
	"unicode/utf16"
	"unicode/utf8"
)

// These constants classify the bytes in a JSON string (RFC 8259, 7). A plain byte needs no
// escaping.
const (
	byteClassPlain = iota
	byteClassQuote
	byteClassBackslash
	byteClassControl
)

var jsonStringByteClasses = func() (t [256]uint8) {
	for c := range 0x20 {
		t[c] = byteClassControl
	}
	t['"'] = byteClassQuote
	t['\\'] = byteClassBackslash
	return t
}()

// Constants for scanning eight bytes at a time. Each repeats one byte eight times.
const (
	eachByte0x01      = 0x0101010101010101
	eachByte0x02      = 0x0202020202020202
	eachByte0x21      = 0x2121212121212121
	eachByte0x80      = 0x8080808080808080
	eachByteBackslash = 0x5c5c5c5c5c5c5c5c // '\\'
)

// specialJSONByteMask treats x as eight bytes, and finds the lowest one that is a quote, a
// backslash, a control character or not ASCII. The result has bit 7 of that byte set, or is 0 if
// there is no such byte. Higher bytes of the result have no meaning, because the subtractions
// borrow from them.
//
// Flipping bit 1 turns a quote into 0x20 and leaves control characters below 0x20, so subtracting
// 0x21 sets bit 7 for both. The second subtraction sets bit 7 for a backslash. A non-ASCII byte
// still has bit 7 set after at least one of the two subtractions.
func specialJSONByteMask(x uint64) uint64 {
	return (((x ^ eachByte0x02) - eachByte0x21) | ((x ^ eachByteBackslash) - eachByte0x01)) & eachByte0x80
}

// skipPlainJSONText skips ASCII characters that need no escape in a string. It may stop early
// within the last seven bytes of b.
func skipPlainJSONText(b []byte, i int) int {
	for ; i <= len(b)-8; i += 8 {
		if m := specialJSONByteMask(binary.LittleEndian.Uint64(b[i : i+8 : i+8])); m != 0 {
			return i + bits.TrailingZeros64(m)>>3
		}
	}
	return i
}

// scanJSONString validates the string whose opening quote is b[i]. end is the offset after its
// closing quote, and escaped reports whether it contains escapes. It does not check that surrogates
// are paired; jsonUnescape does.
func scanJSONString(b []byte, i int) (end int, escaped bool, reason string) {
	return scanJSONStringRest(b, i+1)
}

// scanJSONStringRest is like scanJSONString, but continues at b[i] inside a string whose earlier
// bytes are known to be plain ASCII.
func scanJSONStringRest(b []byte, i int) (end int, escaped bool, reason string) {
	start := i
	var highBits uint64 // the OR of the string's bytes; if a byte has bit 7 set, the text is not pure ASCII
	for {
		for ; i <= len(b)-8; i += 8 {
			x := binary.LittleEndian.Uint64(b[i : i+8 : i+8])
			// Find the next quote, backslash or control character. "&^ x" removes the non-ASCII
			// bytes from the mask, which is safe because they cause no borrow that would corrupt
			// the higher bytes.
			if m := specialJSONByteMask(x) &^ x; m != 0 {
				highBits |= x & (m ^ (m - 1))
				i += bits.TrailingZeros64(m) >> 3
				break
			}
			highBits |= x
		}

		if i >= len(b) {
			return len(b), escaped, reasonTruncated
		}

		switch c := b[i]; jsonStringByteClasses[c] {
		case byteClassPlain:
			highBits |= uint64(c)
			i++
		case byteClassQuote:
			if highBits&eachByte0x80 != 0 && !utf8.Valid(b[start:i]) {
				return i, escaped, reasonInvalidUTF8
			}
			return i + 1, escaped, ""
		case byteClassBackslash:
			n := jsonEscapeLen(b[i:])
			if n == 0 {
				return i, true, reasonUnknownEscape
			}
			escaped = true
			i += n
		default:
			return i, escaped, reasonControlCharacter
		}
	}
}

// jsonEscapeLen returns the length of the escape sequence at the start of b, or 0 if it is invalid.
func jsonEscapeLen(b []byte) int {
	if len(b) < 2 {
		return 0
	}

	switch b[1] {
	case '"', '\\', '/', 'b', 'f', 'n', 'r', 't':
		return 2
	case 'u':
		if _, ok := parseFourHexDigits(b[2:]); ok {
			return 6
		}
	}
	return 0
}

// parseFourHexDigits reads the four hexadecimal digits that b begins with.
func parseFourHexDigits(b []byte) (r rune, ok bool) {
	if len(b) < 4 {
		return 0, false
	}

	for _, c := range b[:4] {
		switch {
		case c >= '0' && c <= '9':
			c -= '0'
		case c >= 'a' && c <= 'f':
			c -= 'a' - 10
		case c >= 'A' && c <= 'F':
			c -= 'A' - 10
		default:
			return 0, false
		}
		r = r<<4 | rune(c)
	}
	return r, true
}

// jsonUnescape appends the decoded text of raw, which is the content of a validated JSON string.
// UTF-8 cannot represent an unpaired surrogate, so each one becomes U+FFFD, as in browsers and most
// libraries. The second result is the number of such replacements.
func jsonUnescape(dst, raw []byte) (text []byte, unpaired int) {
	for i := 0; i < len(raw); {
		c := raw[i]
		if c != '\\' {
			dst = append(dst, c)
			i++
			continue
		}

		c = raw[i+1]
		switch c {
		case 'b':
			c = '\b'
		case 'f':
			c = '\f'
		case 'n':
			c = '\n'
		case 'r':
			c = '\r'
		case 't':
			c = '\t'
		case 'u':
			r, _ := parseFourHexDigits(raw[i+2:])
			i += 6
			if utf16.IsSurrogate(r) {
				var low rune
				if len(raw)-i >= 6 && raw[i] == '\\' && raw[i+1] == 'u' {
					low, _ = parseFourHexDigits(raw[i+2:])
				}
				r = utf16.DecodeRune(r, low)
				if r == utf8.RuneError {
					unpaired++ // r is now U+FFFD; any escape after the surrogate is left for the next iteration
				} else {
					i += 6
				}
			}

			dst = utf8.AppendRune(dst, r)
			continue
		}

		dst = append(dst, c)
		i += 2
	}

	return dst, unpaired
}

const hexDigits = "0123456789abcdef"

// AppendJSONText appends text as a JSON string, with U+FFFD in place of invalid UTF-8.
func AppendJSONText(dst []byte, text string) []byte { return appendJSONText(dst, text) }

// appendJSONText appends text as a JSON string. Invalid UTF-8 becomes U+FFFD, so that the output is
// always valid JSON.
func appendJSONText[T ~string | ~[]byte](dst []byte, text T) []byte {
	dst = append(dst, '"')
	uncopiedStart := 0 // the bytes from this offset up to i need no escaping and are not yet appended
	for i := 0; i < len(text); {
		c := text[i]
		if c < utf8.RuneSelf && jsonStringByteClasses[c] == byteClassPlain {
			i++
			continue
		}

		if c >= utf8.RuneSelf {
			r, n := utf8.DecodeRuneInString(string(text[i:min(i+utf8.UTFMax, len(text))]))
			if r != utf8.RuneError || n > 1 {
				i += n
				continue
			}
			dst = append(append(dst, text[uncopiedStart:i]...), `\ufffd`...)
		} else {
			dst = append(dst, text[uncopiedStart:i]...)
			switch c {
			case '"', '\\':
				dst = append(dst, '\\', c)
			case '\n':
				dst = append(dst, '\\', 'n')
			case '\r':
				dst = append(dst, '\\', 'r')
			case '\t':
				dst = append(dst, '\\', 't')
			default:
				dst = append(dst, '\\', 'u', '0', '0', hexDigits[c>>4], hexDigits[c&15])
			}
		}

		i++
		uncopiedStart = i
	}

	return append(append(dst, text[uncopiedStart:]...), '"')
}

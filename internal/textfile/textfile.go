package textfile

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// encoding is one way to write text that is not UTF-8.
type encoding struct {
	mark  string // the byte-order mark as it writes it
	width int    // bytes of a unit
	order binary.ByteOrder
}

// encodings are in the order in which their marks are looked for: the mark of UTF-32 begins with that of
// UTF-16.
var encodings = []encoding{
	{"\xff\xfe\x00\x00", 4, binary.LittleEndian},
	{"\x00\x00\xfe\xff", 4, binary.BigEndian},
	{"\xff\xfe", 2, binary.LittleEndian},
	{"\xfe\xff", 2, binary.BigEndian},
}

const (
	utf8Mark = "\ufeff"
	// dosEnd ends the text files of DOS, and what "copy" puts together there.
	dosEnd = "\x1a"
)

// Decode gives the text that b holds. An error says what b holds instead, to be put behind the name of the
// file.
func Decode(b []byte) ([]byte, error) {
	if e, ok := encodingOf(b); ok {
		var err error
		if b, err = e.decode(bytes.TrimPrefix(b, []byte(e.mark))); err != nil {
			return nil, err
		}
	}
	if i := bytes.IndexByte(b, 0); i >= 0 {
		return nil, fmt.Errorf("contains zero bytes starting on line %d, possibly because of a crash or a full disk: restore it", 1+bytes.Count(b[:i], []byte("\n")))
	}
	// Concatenated files have marks in the middle. In invalid text, removing one could join the bytes around it.
	if b = bytes.TrimPrefix(b, []byte(utf8Mark)); utf8.Valid(b) {
		b = bytes.ReplaceAll(b, []byte(utf8Mark), nil)
	}
	b = bytes.TrimSuffix(b, []byte(dosEnd))
	b = bytes.ReplaceAll(b, []byte("\r\n"), []byte("\n"))
	return bytes.ReplaceAll(b, []byte("\r"), []byte("\n")), nil
}

// encodingOf goes by the mark, and without one by the zero bytes that UTF-16 has beside each letter of ASCII.
func encodingOf(b []byte) (encoding, bool) {
	for _, e := range encodings {
		if bytes.HasPrefix(b, []byte(e.mark)) {
			return e, true
		}
	}
	var zeros [2]int // at even and at odd places
	for i, c := range b {
		if c == 0 {
			zeros[i%2]++
		}
	}
	switch half := len(b) / 2; {
	case half == 0 || len(b)%2 != 0:
	case zeros[0] == 0 && zeros[1] > half/2 && b[1] == 0:
		return encoding{"", 2, binary.LittleEndian}, true
	case zeros[1] == 0 && zeros[0] > half/2 && b[0] == 0:
		return encoding{"", 2, binary.BigEndian}, true
	}
	return encoding{}, false
}

func (e encoding) decode(b []byte) (out []byte, err error) {
	if len(b)%e.width != 0 {
		return nil, fmt.Errorf("is UTF-%d and ends in the middle of a character, possibly because of a crash or a full "+
			"disk: restore it", 8*e.width)
	}
	if e.width == 4 {
		for ; len(b) > 0; b = b[4:] {
			out = utf8.AppendRune(out, rune(e.order.Uint32(b)&0x7fffffff))
		}
		return out, nil
	}
	units := make([]uint16, 0, len(b)/2)
	for ; len(b) > 0; b = b[2:] {
		units = append(units, e.order.Uint16(b))
	}
	for _, r := range utf16.Decode(units) {
		out = utf8.AppendRune(out, r)
	}
	return out, nil
}

// Secret gives what a file with a secret holds. A secret may be any bytes: those that are no text stay as
// they are.
func Secret(b []byte) []byte {
	text, err := Decode(b)
	if err != nil || !utf8.Valid(text) || bytes.ContainsFunc(text, stranger) {
		return b
	}
	return text
}

// stranger tells what no text has that people write.
func stranger(r rune) bool {
	return r == utf8.RuneError || !unicode.IsGraphic(r) && r != '\n' && r != '\t'
}

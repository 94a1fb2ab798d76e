package sse

import (
	"bytes"
	"io"
	"unicode/utf8"
)

// jsonEscapes has the characters that are valid in a JSON string, but end a line for the line
// readers of Python and Swift. All other line breaks are control characters, which JSON escapes.
var jsonEscapes = map[rune][]byte{
	'\u0085': []byte(`\u0085`),
	'\u2028': []byte(`\u2028`),
	'\u2029': []byte(`\u2029`),
}

// The first bytes of the keys of jsonEscapes in UTF-8.
const nextLineLead, separatorLead = 0xc2, 0xe2

// Escaper replaces Unicode line breaks in a stream with their JSON escapes. They can occur only in
// the strings of an event's data, so the data keeps its value. The zero value is ready for use.
type Escaper struct {
	partialRune []byte // the start of a character whose end is in the next chunk
}

// Write writes the next chunk of the stream to w. A chunk may end within a character.
func (e *Escaper) Write(w io.Writer, chunk []byte) error {
	if e.partialRune != nil {
		chunk = append(e.partialRune, chunk...)
		e.partialRune = nil
	}

	if bytes.IndexByte(chunk, nextLineLead) < 0 && bytes.IndexByte(chunk, separatorLead) < 0 {
		_, err := w.Write(chunk)
		return err
	}

	// the part that is still to be written
	start := 0
	end := len(chunk)
	for i, c := range chunk {
		if c != nextLineLead && c != separatorLead {
			continue
		}
		if !utf8.FullRune(chunk[i:]) {
			e.partialRune = bytes.Clone(chunk[i:])
			end = i
			break
		}

		r, size := utf8.DecodeRune(chunk[i:])
		escape := jsonEscapes[r]
		if escape == nil {
			continue
		}
		if _, err := w.Write(chunk[start:i]); err != nil {
			return err
		}
		if _, err := w.Write(escape); err != nil {
			return err
		}
		start = i + size
	}

	_, err := w.Write(chunk[start:end])
	return err
}

// Escape does the work of an Escaper for a complete JSON text or event.
func Escape(text []byte) []byte {
	var escaped bytes.Buffer
	new(Escaper).Write(&escaped, text) // writing to a buffer cannot fail
	return escaped.Bytes()
}

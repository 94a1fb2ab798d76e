package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"unicode"
	"unicode/utf8"

	textunicode "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

const (
	byteOrderMark        = "\ufeff"
	replacementCharacter = "\ufffd"
	// dosEOFMarker is the end-of-file marker of DOS, which "copy" also appends when it concatenates
	// files.
	dosEOFMarker = "\x1a"
)

var errUnsupportedEncoding = errors.New("is not UTF-8, or UTF-16 with a byte order mark")

// ToUTF8 converts b from the encoding that its byte order mark names, and removes the mark. It
// changes nothing else. The text of an error has no subject, as in "is not UTF-8", so the caller
// must prepend the name of the input.
func ToUTF8(b []byte) ([]byte, error) {
	if name := unsupportedEncodingOf(b); name != "" {
		return nil, fmt.Errorf("%w. Convert it: iconv -f %s -t UTF-8 FILE > NEW", errUnsupportedEncoding, name)
	}

	text, _, err := transform.Bytes(textunicode.BOMOverride(transform.Nop), b)
	if err != nil {
		return nil, fmt.Errorf("cannot be decoded: %w", err)
	}

	// The decoder replaces half a character without an error.
	if bytes.HasSuffix(text, []byte(replacementCharacter)) && !bytes.HasSuffix(b, []byte(replacementCharacter)) {
		return nil, errors.New("is UTF-16 and ends in the middle of a character, " +
			"possibly because of a crash or a full disk: restore it")
	}
	return text, nil
}

// unsupportedEncodingOf returns iconv's name for UTF-32, and for UTF-16 without a byte order mark,
// or else "". Such text has far more zero bytes than a random key, and must not pass for one.
func unsupportedEncodingOf(b []byte) string {
	switch {
	case len(b)%2 != 0 || 4*bytes.Count(b, []byte{0}) <= len(b):
		return ""
	case bytes.HasPrefix(b, []byte("\xff\xfe\x00\x00")), bytes.HasPrefix(b, []byte("\x00\x00\xfe\xff")):
		return "UTF-32"
	case bytes.Contains(b, []byte{0, 0}):
		return ""
	case b[0] == 0:
		return "UTF-16BE"
	case b[1] == 0:
		return "UTF-16LE"
	}
	return ""
}

// Decode is [ToUTF8] for a file. It also converts the line endings to LF, and rejects zero bytes.
func Decode(b []byte) ([]byte, error) {
	text, err := ToUTF8(b)
	if err != nil {
		return nil, err
	}

	if i := bytes.IndexByte(text, 0); i >= 0 {
		line := 1 + bytes.Count(text[:i], []byte("\n"))
		return nil, fmt.Errorf("contains zero bytes starting on line %d, possibly because of a crash or a full disk: "+
			"restore it, or save it as UTF-8", line)
	}

	// Concatenated files have byte order marks in the middle. They are removed only from valid
	// UTF-8, because removing one from invalid text could join the bytes around it into a
	// character.
	if utf8.Valid(text) {
		text = bytes.ReplaceAll(text, []byte(byteOrderMark), nil)
	}

	text = bytes.TrimSuffix(text, []byte(dosEOFMarker))
	text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))
	return bytes.ReplaceAll(text, []byte("\r"), []byte("\n")), nil
}

// DecodeSecret returns the secret in a file's content. It normalizes text like [Decode], and
// returns binary data unchanged. It fails only for text in an unsupported encoding.
func DecodeSecret(b []byte) ([]byte, error) {
	text, err := Decode(b)
	switch {
	case errors.Is(err, errUnsupportedEncoding):
		return nil, err
	case err != nil, bytes.ContainsFunc(text, isNonText):
		return b, nil
	}
	return text, nil
}

// isNonText reports whether r stands for invalid UTF-8, or does not occur in ordinary text.
func isNonText(r rune) bool {
	return r == utf8.RuneError || (!unicode.IsGraphic(r) && r != '\n' && r != '\t')
}

//go:build !slim

package main

import (
	"errors"
	"io"
	"os"
	"slices"
	"unicode/utf8"

	"kleeblatt/internal/base/textfile"
)

var errNotUTF8 = errors.New("is not valid UTF-8: convert it, for example with iconv")

// decodeInput returns the text of an argument, of standard input or of a program's output. The text
// of an error has no subject.
func decodeInput(b []byte) (string, error) {
	text, err := textfile.ToUTF8(b)
	if err == nil && !utf8.Valid(text) {
		return "", errNotUTF8
	}
	return string(text), err
}

// errInputIgnored is for a command that seems to have been given its payload on standard input.
var errInputIgnored = usageErrorf(`the payload is not read from standard input: pass it as an argument, ` +
	`such as "$(cat FILE)", or add </dev/null to send none`)

// lacksPayload reports whether the arguments of a payload are missing, or are the usual name of
// standard input.
func lacksPayload(words []string) bool { return len(words) == 0 || slices.Equal(words, []string{"-"}) }

// isUnreadFile reports whether stdin is a file with content of which nothing has been read. A
// partly read file belongs to a loop of the calling script.
func isUnreadFile(stdin io.Reader) bool {
	f, ok := stdin.(*os.File)
	if !ok {
		return false
	}

	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return false
	}
	offset, err := f.Seek(0, io.SeekCurrent)
	return err == nil && offset == 0
}

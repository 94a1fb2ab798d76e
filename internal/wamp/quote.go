package wamp

import (
	"unicode/utf8"
	"unsafe"

	"kleeblatt/internal/base/printable"
)

// maxQuotedBytes is the maximum number of bytes of client-supplied text that AppendQuoted includes.
// Ordinary names are shorter.
const maxQuotedBytes = 128

// AppendQuoted appends untrusted text in quotation marks, truncated to maxQuotedBytes and with
// unprintable characters escaped.
func AppendQuoted(dst, b []byte) []byte {
	truncated := len(b) > maxQuotedBytes
	if truncated {
		b = b[:maxQuotedBytes]
		for i := len(b) - 1; i >= maxQuotedBytes-utf8.UTFMax; i-- { // do not split a character
			if utf8.RuneStart(b[i]) {
				if !utf8.FullRune(b[i:]) {
					b = b[:i]
				}
				break
			}
		}
	}

	dst = printable.AppendQuoted(dst, unsafe.String(unsafe.SliceData(b), len(b)))
	if truncated {
		dst = append(dst, "…"...)
	}
	return dst
}

// Quoted is like AppendQuoted, but returns a string.
func Quoted(s string) string { return string(AppendQuoted(nil, []byte(s))) }

package main

import (
	"fmt"
	"io"
	"os"
	"unicode"
	"unicode/utf8"

	"golang.org/x/term"
)

// escaper protects a terminal from text that clients have written. It replaces control characters, other than newline
// and tab, and invalid UTF-8 by \u escapes, which leave the value of a JSON string unchanged. It also does so for files
// and pipes, which often end at a terminal. Each Write must hold whole characters.
type escaper struct{ w io.Writer }

func (e escaper) Write(p []byte) (int, error) {
	var out []byte
	copied := 0
	for i := 0; i < len(p); {
		r, n := utf8.DecodeRune(p[i:])
		if controlsTerminal(r) || r == utf8.RuneError && n == 1 {
			out = fmt.Appendf(append(out, p[copied:i]...), `\u%04x`, r)
			copied = i + n
		}
		i += n
	}
	if out == nil {
		return e.w.Write(p)
	}
	if _, err := e.w.Write(append(out, p[copied:]...)); err != nil {
		return 0, err
	}
	return len(p), nil
}

func controlsTerminal(r rune) bool {
	return unicode.IsControl(r) && r != '\n' && r != '\t' || r > unicode.MaxLatin1 && unicode.Is(unicode.Bidi_Control, r)
}

// unescaped returns the writer behind an escaper, for a command's own control sequences.
func unescaped(w io.Writer) io.Writer {
	if e, ok := w.(escaper); ok {
		return e.w
	}
	return w
}

func isTerminal(w io.Writer) bool {
	f, ok := unescaped(w).(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

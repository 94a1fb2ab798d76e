package top

import (
	"fmt"
	"strings"
	"unicode"

	"kleeblatt/internal/base/printable"
)

// escapeNonPrinting replaces non-printing characters with \uXXXX, because they could move the
// terminal's cursor, reverse the text direction or hide text.
func escapeNonPrinting(s string) string {
	var b strings.Builder
	for i, r := range s {
		if printable.At(s, i) {
			b.WriteRune(r)
		} else {
			fmt.Fprintf(&b, `\u%04x`, r)
		}
	}
	return b.String()
}

// wideRunes are the main Unicode blocks whose characters are two terminal cells wide.
var wideRunes = &unicode.RangeTable{
	R16: []unicode.Range16{
		{Lo: 0x1100, Hi: 0x115f, Stride: 1}, {Lo: 0x2e80, Hi: 0xa4cf, Stride: 1}, {Lo: 0xac00, Hi: 0xd7a3, Stride: 1},
		{Lo: 0xf900, Hi: 0xfaff, Stride: 1}, {Lo: 0xfe30, Hi: 0xfe6f, Stride: 1}, {Lo: 0xff00, Hi: 0xff60, Stride: 1},
	},
	R32: []unicode.Range32{{Lo: 0x1f300, Hi: 0x1faff, Stride: 1}, {Lo: 0x20000, Hi: 0x3fffd, Stride: 1}},
}

func runeWidth(r rune) int {
	switch {
	case r < 0x300:
		return 1
	case unicode.In(r, unicode.Mn, unicode.Me, unicode.Cf):
		return 0
	case unicode.Is(wideRunes, r):
		return 2
	}
	return 1
}

func widthOf(s string) (cells int) {
	for _, r := range s {
		cells += runeWidth(r)
	}
	return cells
}

// prefixOfWidth returns the longest beginning of s that fits into width cells.
func prefixOfWidth(s string, width int) string {
	for i, r := range s {
		width -= runeWidth(r)
		if width < 0 {
			return s[:i]
		}
	}
	return s
}

// truncate shortens s to at most width terminal cells, and replaces the removed end with an
// ellipsis.
func truncate(s string, width int) string {
	if widthOf(s) <= width {
		return s
	}
	return prefixOfWidth(prefixOfWidth(s, width-1)+"…", width)
}

// abbreviate shortens a name in the middle, because URIs and node names tend to differ at the end.
func abbreviate(s string, width int) string {
	remainingWidth := widthOf(s)
	if remainingWidth <= width {
		return s
	}

	head := prefixOfWidth(s, (width-1)/3) + "…"
	for i, r := range s {
		if widthOf(head)+remainingWidth <= width {
			return head + s[i:]
		}
		remainingWidth -= runeWidth(r)
	}
	return head
}

// wrapLines breaks a text into lines, at spaces if possible, and indents all but the first.
func wrapLines(s string, width, indent int) (lines []string) {
	for width > indent+2 && widthOf(s) > width {
		line := prefixOfWidth(s, width)
		if at := strings.LastIndexByte(line, ' '); at > indent {
			line = line[:at]
		}
		lines = append(lines, line)
		s = strings.Repeat(" ", indent) + strings.TrimPrefix(s[len(line):], " ")
	}
	return append(lines, s)
}

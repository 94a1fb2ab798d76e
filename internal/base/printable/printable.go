package printable

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	nonJoiner = '\u200c'
	joiner    = '\u200d'

	// The flag of a region, such as Wales, is a black flag, a few tag letters and a cancel tag.
	blackFlag    = "\U0001f3f4"
	firstTag     = '\U000e0020'
	cancelTag    = '\U000e007f'
	maxFlagBytes = 8 * utf8.UTFMax

	firstArabic = '\u0600'
	firstEmoji  = '\U0001f300'
	lastEmoji   = '\U0001faff'
)

// At reports whether the character that begins at s[i] may be shown as it is.
func At(s string, i int) bool {
	r, size := utf8.DecodeRuneInString(s[i:])
	switch {
	case r == utf8.RuneError:
		return size > 1
	case r == nonJoiner || r == joiner:
		before, _ := utf8.DecodeLastRuneInString(s[:i])
		after, _ := utf8.DecodeRuneInString(s[i+size:])
		return isShapedByJoiners(before) || isShapedByJoiners(after)
	case r == cancelTag || isTag(r):
		untagged := strings.TrimRightFunc(s[max(0, i-maxFlagBytes):i], isTag)
		return strings.HasSuffix(untagged, blackFlag)
	}
	return isGraphic(r)
}

// isGraphic includes the emoji that are newer than Go's tables.
func isGraphic(r rune) bool { return unicode.IsGraphic(r) || (r >= firstEmoji && r <= lastEmoji) }

func isTag(r rune) bool { return r >= firstTag && r < cancelTag }

// isShapedByJoiners reports whether a joiner next to r can be part of the spelling, as in Persian,
// Hindi and emoji. Between Latin letters, it only makes two names look alike.
func isShapedByJoiners(r rune) bool {
	return r >= firstArabic && r != utf8.RuneError && isGraphic(r) &&
		!unicode.In(r, unicode.Latin, unicode.Greek, unicode.Han, unicode.P, unicode.Z)
}

// All reports whether all of s may be shown as it is.
func All(s string) bool {
	for i := range s {
		if !At(s, i) {
			return false
		}
	}
	return true
}

// AppendEscaped appends s, with Go's escapes for the characters that may not be shown. The
// characters in except are never escaped.
func AppendEscaped(dst []byte, s, except string) []byte {
	return appendEscapedUnless(dst, s, func(i int, r rune) bool { return At(s, i) || strings.ContainsRune(except, r) })
}

// AppendQuoted appends s as a Go string literal. It also escapes the spaces that resemble U+0020.
func AppendQuoted(dst []byte, s string) []byte {
	dst = appendEscapedUnless(append(dst, '"'), s, func(i int, r rune) bool {
		return At(s, i) && r != '"' && r != '\\' && !unicode.IsSpace(r)
	})
	return append(dst, '"')
}

// Quoted is like AppendQuoted, but returns a string.
func Quoted(s string) string { return string(AppendQuoted(nil, s)) }

// Word returns s, in quotes unless it can stand as one word among others.
func Word(s string) string {
	if All(s) && !strings.ContainsFunc(s, func(r rune) bool { return r == '"' || unicode.IsSpace(r) }) {
		return s
	}
	return Quoted(s)
}

func appendEscapedUnless(dst []byte, s string, isKept func(i int, r rune) bool) []byte {
	for i, r := range s {
		if isKept(i, r) {
			dst = utf8.AppendRune(dst, r)
			continue
		}

		_, size := utf8.DecodeRuneInString(s[i:])
		start := len(dst)
		dst = strconv.AppendQuote(dst, s[i:i+size])
		dst = append(dst[:start], dst[start+1:len(dst)-1]...) // without the quotation marks
	}
	return dst
}

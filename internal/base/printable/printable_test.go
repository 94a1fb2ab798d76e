package printable

import (
	"strconv"
	"strings"
	"testing"
	"unicode"
)

func TestSpellingIsKept(t *testing.T) {
	for what, text := range map[string]string{
		"Persian":                      "علی\u200cرضا",
		"a Persian suffix":             "iPhone\u200cها",
		"Sinhala":                      "ශ්\u200dරී",
		"a joined emoji":               "👩🏽\u200d💻",
		"an emoji with a selector":     "🏳\ufe0f\u200d🌈",
		"a recent emoji":               "\U0001fae9",
		"the flag of Wales":            "🏴\U000e0067\U000e0062\U000e0077\U000e006c\U000e0073\U000e007f",
		"a real replacement character": "a\ufffd",
	} {
		if got := Word(text); got != text {
			t.Errorf("%s is shown as %s", what, got)
		}
	}
}

func TestHiddenCharactersAreEscaped(t *testing.T) {
	for _, text := range []string{
		"ad\u200cmin", "admin\u200d", "\u200d", "a\u200d\u200db", "é\u200cẹ", "علی\u202eرضا", "علی\u200fرضا",
		"👩\u200b💻",
		"a\u2066b", "a\U000e0067", "a\x1b[2J", "a\nb", "a\u0085", "a\xffb", "a\u00a0b", `a "b\`,
	} {
		if got, want := Word(text), strconv.Quote(text); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func FuzzQuoted(f *testing.F) {
	f.Add("ع\u200c\u202e\xff\"🏴\U000e0067")
	f.Fuzz(func(t *testing.T, text string) {
		quoted := Quoted(text)

		if back, err := strconv.Unquote(quoted); err != nil || back != text {
			t.Errorf("%q is quoted as %s", text, quoted)
		}
		if strings.ContainsFunc(quoted, func(r rune) bool { return unicode.In(r, unicode.Cc, unicode.Bidi_Control) }) {
			t.Errorf("%q has a control character", quoted)
		}
	})
}

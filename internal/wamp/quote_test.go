package wamp

import (
	"strings"
	"testing"
)

func TestQuoted(t *testing.T) {
	long := strings.Repeat("ä", 100)
	for given, want := range map[string]string{
		"com.example.a": `"com.example.a"`,
		"":              `""`,
		"a\x00\n\"b\"":  `"a\x00\n\"b\""`,
		"käse.大":        `"käse.大"`,
		"\xff":          `"\xff"`,
		long:            `"` + long[:128] + `"…`,
		"a" + long:      `"a` + long[:126] + `"…`,
	} {
		if got := Quoted(given); got != want {
			t.Errorf("Quoted(%q) = %s, want %s", given, got, want)
		}
	}
}

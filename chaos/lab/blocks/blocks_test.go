package blocks

import (
	"strings"
	"testing"
)

const start, end = "<!-- generated: a -->\n", endMarker + "\n"

func TestUpdateReplacesOnlyBlocks(t *testing.T) {
	contents := map[string]string{"a": "new\n", "unused": "other"}
	want := "before\n" + start + "\nnew\n\n" + end + "after\n"
	for _, page := range []string{"before\n" + start + "old\n" + end + "after\n", want} {
		if got, err := Update(page, contents); got != want || err != nil {
			t.Errorf("updating %q gave %q (error %v), want %q", page, got, err, want)
		}
	}
}

func TestUpdateRejectsBrokenMarkers(t *testing.T) {
	for page, want := range map[string]string{
		start + "text\n":                "no end marker",
		start + start + end:             "no end marker",
		end:                             "no start marker",
		"<!-- generated: b -->\n" + end: `no block "b"`,
	} {
		if _, err := Update(page, map[string]string{"a": ""}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("updating %q returned %v, want an error with %q", page, err, want)
		}
	}
}

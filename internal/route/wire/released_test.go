package wire

import (
	"encoding/hex"
	"os"
	"strings"
	"testing"
)

// These tests check that data from version 0.1 is decoded, and encoded to the same bytes: frames
// between two of its nodes, and elements of the tables, which reach nodes of any version.

func TestReleasedFrames(t *testing.T) {
	for _, b := range released(t, "frames.txt") {
		var f Frame
		if err := f.Parse([]byte(b)); err != nil {
			t.Errorf("%x cannot be read any more: %v", b, err)
		} else if now := string(AppendFrame(nil, &f)); now != b {
			t.Errorf("what was written as\n%x is\n%x", b, now)
		}
	}
}

func TestReleasedElements(t *testing.T) {
	for _, b := range released(t, "elements.txt") {
		e, err := ParseElement(b)
		if err != nil {
			t.Errorf("%x cannot be read any more: %v", b, err)
			continue
		}
		now := AppendElement(nil, &e)
		if string(now) != b {
			t.Errorf("an element of kind %d was written as\n%x, and is\n%x: a new fact needs a new kind",
				e.Kind, b, now)
		}
	}
}

func released(t *testing.T, file string) (all []string) {
	t.Helper()
	text, err := os.ReadFile("testdata/released/" + file)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		b, err := hex.DecodeString(strings.TrimSpace(line))
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, string(b))
	}
	if len(all) == 0 {
		t.Fatal("nothing to read")
	}
	return all
}

package eventstore

import (
	"encoding/base64"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

// releasedPositions returns the bodies of positions that release 0.14 has written, in formats 1 and
// 2 for each state of a reader.
func releasedPositions(t testing.TB) map[string][2][]byte {
	text, err := os.ReadFile("testdata/positions.txt")
	if err != nil {
		t.Fatal(err)
	}

	positions := map[string][2][]byte{}
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		var bodies [2][]byte
		for i := range bodies {
			bodies[i], err = base64.RawURLEncoding.DecodeString(fields[1+i])
			if err != nil {
				t.Fatalf("decode the position %s: %v", fields[0], err)
			}
		}
		positions[fields[0]] = bodies
	}
	return positions
}

// equalPositions ignores the ages of sequences, because format 2 rounds them.
var equalPositions = cmp.Options{
	cmp.Exporter(func(reflect.Type) bool { return true }),
	cmpopts.EquateEmpty(),
	cmpopts.IgnoreFields(sequenceEntry{}, "lastUsedAt"),
}

func TestFormatsHoldTheSameData(t *testing.T) {
	parsed := map[string]*Position{}
	for name, bodies := range releasedPositions(t) {
		previous, err := parsePosition(minute, nil, bodies[0])
		if err != nil {
			t.Fatalf("parse %s in format 1: %v", name, err)
		}
		current, err := parsePosition(minute, nil, bodies[1])
		if err != nil {
			t.Fatalf("parse %s in format 2: %v", name, err)
		}

		if diff := cmp.Diff(current, previous, equalPositions); diff != "" {
			t.Errorf("%s (-format 2 +format 1):\n%s", name, diff)
		}
		parsed[name] = previous
	}

	p := parsed["every-field"]
	for name, count := range map[string]int{
		"skipped ranges":                len(p.onceSequences[0].skippedRanges),
		"floors":                        len(p.floors),
		"seen events":                   len(p.seenEvents),
		"order markers":                 len(p.orderMarkers),
		"skipUpTo":                      len(p.cursors[0].skipUpTo),
		"earlyUpTo":                     len(p.cursors[0].earlyUpTo),
		"packed sequences":              len(parsed["packed-sequences"].onceSequences) - maxListedSequences,
		"cursors without subscriptions": len(parsed["no-subscriptions"].cursors),
	} {
		if count <= 0 {
			t.Errorf("the positions have no %s", name)
		}
	}
}

package topics

import (
	"maps"
	"math/bits"
	"runtime"
	"slices"
	"strings"
	"testing"
	"unsafe"
	"weak"

	"pgregory.net/rapid"

	"kleeblatt/internal/wamp"
)

// Scan continues from any topic, after any edits, and its tree stays balanced.
func TestScanAgainstASortedList(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		name := rapid.StringMatching(`[ab]{1,2}(\.[ab]){0,2}`)
		var retained *Retained
		live := map[string]bool{}

		for _, topic := range rapid.SliceOfN(name, 1, 100).Draw(t, "edits") {
			delete(live, topic)
			switch how := rapid.IntRange(0, 3).Draw(t, "how"); {
			case how == 0 && retained.Of(topic) != nil:
				retained = retained.Without(retained.Of(topic).Latest())
			case how <= 1:
				retained = retained.With(&RetainedEvent{Topic: topic, Void: true})
			default:
				retained = retained.With(&RetainedEvent{Topic: topic})
				live[topic] = true
			}
		}

		if height := retained.topicsByName.height(); 2*height > 3*bits.Len(uint(len(live))) {
			t.Fatalf("the tree is unbalanced: %v topics take %v levels", len(live), height)
		}

		after := name.Draw(t, "after")
		for k, matches := range map[Key]func(string) bool{
			{Match: wamp.Prefix, Topic: "a"}: func(s string) bool { return s[0] == 'a' },
			{Match: wamp.Exact, Topic: "b"}:  func(s string) bool { return s == "b" },
			{Match: wamp.Wildcard, Topic: ".a"}: func(s string) bool {
				return strings.Count(s, ".") == 1 && strings.HasSuffix(s, "a")
			},
			{Match: wamp.Wildcard, Topic: "b..a"}: func(s string) bool { return s == "b.a.a" || s == "b.b.a" },
		} {
			var got []string
			for topic, events := range retained.Scan(k, after) {
				if events != nil {
					got = append(got, topic)
				}
			}

			want := slices.DeleteFunc(slices.Sorted(maps.Keys(live)), func(s string) bool {
				return s <= after || !matches(s)
			})
			if !slices.Equal(got, want) {
				t.Fatalf("scanning %v after %q returned %v, want %v", k, after, got, want)
			}
		}
	})
}

func TestReplacingAnEventLeavesTheTreeUnchanged(t *testing.T) {
	before := new(Retained).With(&RetainedEvent{Topic: "price"})

	after := before.With(&RetainedEvent{Topic: "price", Clock: 1})

	if after.topicsByName != before.topicsByName {
		t.Error("the tree was copied")
	}
}

// The topic of an event points into its body.
func TestTreeDoesNotKeepAReplacedEventInMemory(t *testing.T) {
	for _, topicBytes := range []int{maxCopiedTopicBytes, maxCopiedTopicBytes + 1} {
		oldBody := strings.Repeat("a", 1000)
		newBody := strings.Repeat("a", 1001)
		weakOldBody := weak.Make(unsafe.StringData(oldBody))

		retained := new(Retained).With(&RetainedEvent{Topic: oldBody[:topicBytes], Body: oldBody})
		retained = retained.With(&RetainedEvent{Topic: newBody[:topicBytes], Body: newBody, Clock: 1})
		runtime.GC()

		if weakOldBody.Value() != nil {
			t.Errorf("with a topic of %d bytes, the replaced event is still in memory", topicBytes)
		}
		runtime.KeepAlive(retained)
	}
}

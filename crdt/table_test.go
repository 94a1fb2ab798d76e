package crdt

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// Snapshots share pages with their part, and must not change while it grows, shrinks and grows
// again.
func TestSnapshotsAreIsolatedFromLaterChanges(t *testing.T) {
	const elements = 1000
	random := rand.New(rand.NewPCG(3, 4))
	p := NewPart(testIncarnation)

	var snapshots []*Snapshot
	var want [][]Entry
	for _, addPercent := range []int{90, 0, 60} {
		for i := range 5 * elements {
			e := fmt.Sprint("e", random.IntN(elements))
			if random.IntN(100) < addPercent {
				_, _ = p.Add(e)
			} else {
				p.Remove(e)
			}

			if i%250 == 0 {
				check(t, p)
				snapshots = append(snapshots, p.Snapshot())
				want = append(want, p.Entries())
			}
		}
	}

	for i, s := range snapshots {
		found := 0
		for k := range elements {
			if s.Contains(fmt.Sprint("e", k)) {
				found++
			}
		}

		got := s.Chunk(0, 1<<20)
		if !slices.Equal(got, want[i]) {
			t.Fatalf("the %v entries of snapshot %v differ from its original %v", len(got), i, len(want[i]))
		}
		if found != len(got) {
			t.Fatalf("snapshot %v finds %v elements, want %v", i, found, len(got))
		}
	}
}

func TestElementsOfEveryLengthAreStored(t *testing.T) {
	p := NewPart(Incarnation{Epoch: 1, Nonce: 1})
	var elements []string
	for _, length := range []int{
		0, 1, longElementMarker - 1, longElementMarker, longElementMarker + 1, ElementBytesMax,
	} {
		elements = append(elements, strings.Repeat("x", length))
		p.Add(strings.Repeat("x", length))
	}

	runtime.GC() // only the part refers to its copies

	for i, e := range elements {
		if got := p.At(i); got != (Entry{e, uint64(i + 1)}) {
			t.Errorf("entry %d has %d bytes and counter %d, want %d bytes", i, len(got.Element), got.Counter, len(e))
		}
	}

	for _, e := range elements {
		if !p.Remove(e) {
			t.Errorf("the element of %d bytes is not found", len(e))
		}
	}
}

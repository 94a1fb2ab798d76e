package inflight

import (
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestTableAgainstMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var tab recordHashTable
		twin := map[uint32]uint32{} // record → hash
		hashes := rapid.SampledFrom([]uint32{1, 7, 1 << 20, math.MaxUint32}).Draw(t, "hashes")

		for range rapid.IntRange(1, 200).Draw(t, "edits") {
			i := rapid.Uint32Range(1, 60).Draw(t, "record")
			if _, in := twin[i]; in {
				tab.remove(i)
				delete(twin, i)
			} else {
				twin[i] = rapid.Uint32Range(0, hashes).Draw(t, "hash")
				tab.add(i, twin[i])
			}

			for _, h := range twin {
				var got, want []uint32
				for i := tab.firstWithHash(h); i != 0; i = tab.nextWithSameHash(i) {
					got = append(got, i)
				}
				for i, hash := range twin {
					if hash == h {
						want = append(want, i)
					}
				}

				slices.Sort(got)
				slices.Sort(want)
				if !slices.Equal(got, want) {
					t.Fatalf("the records with hash %v are %v, want %v", h, got, want)
				}
			}
		}
	})
}

func TestDeadlinesAgainstList(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var h deadlineHeap
		twin := map[uint32]int64{}
		for range rapid.IntRange(1, 200).Draw(t, "edits") {
			i := rapid.Uint32Range(1, 40).Draw(t, "record")
			if rapid.IntRange(0, 2).Draw(t, "clear") == 0 {
				h.clearDeadline(i)
				delete(twin, i)
			} else {
				twin[i] = rapid.Int64Range(1, 9).Draw(t, "at")
				h.setDeadline(i, twin[i])
			}

			if len(h.heap) != len(twin) {
				t.Fatalf("the heap has %v deadlines, want %v", len(h.heap), len(twin))
			}
		}

		for len(twin) > 0 {
			got := h.heap[0]
			for i, at := range twin {
				if (heapEntry{at, i}).isBefore(got) {
					t.Fatalf("the heap begins with %v, although %v is earlier", got, heapEntry{at, i})
				}
			}

			h.clearDeadline(got.callIndex)
			delete(twin, got.callIndex)
		}
	})
}

// An id is never reused, neither by the slot's next record nor after the slot's generations are
// exhausted.
func TestIdsAreNeverUsedAgain(t *testing.T) {
	s := slab[int]{firstGeneration: math.MaxUint32 - 5}
	seen := map[uint64]bool{}

	for range 10 {
		c, index := s.allocCell()
		id := c.id(index)
		if id == 0 {
			t.Fatal("a new record has the id 0")
		}
		if seen[id] {
			t.Fatalf("the id %x was issued twice", id)
		}

		seen[id] = true
		if s.byID(id) != &c.value {
			t.Fatalf("a new record is not found by its id %x", id)
		}

		s.freeCell(c, index)
		for id := range seen {
			if s.byID(id) != nil {
				t.Fatalf("id %x outlives its record", id)
			}
		}
	}

	if s.allocatedCellCount != 4 {
		t.Fatalf("10 records used %v cells, want 4 with up to three generations each", s.allocatedCellCount)
	}
	if s.recordCount != 0 {
		t.Fatalf("%v records remain after all were freed, want none", s.recordCount)
	}

	for _, id := range []uint64{0, 1, 5 << 32, math.MaxUint64, 1<<32 | 1<<31} {
		if s.byID(id) != nil {
			t.Fatalf("found an entry for the unused id %x", id)
		}
	}
}

func TestHashSpreads(t *testing.T) {
	for _, seed := range []uint64{0, 1, 0xdeadbeef00000000} {
		buckets := map[uint32]int{}
		for slot := range uint64(16) {
			for request := range uint64(256) {
				buckets[hashOf(seed, slot, request)&4095]++
			}
		}

		for b, n := range buckets {
			if n > 12 {
				t.Fatalf("seed %x: bucket %v has %v of 4096 keys, want at most 12", seed, b, n)
			}
		}
	}
}

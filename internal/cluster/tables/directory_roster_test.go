package tables

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// TestRoster checks that the session list matches the adds and removes, including roles, and that
// snapshots do not change.
func TestRoster(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		type seen struct {
			v    *sessionListSnapshot
			want []uint64
			odd  []uint64
		}
		var r sessionList
		roles := map[uint64]uint32{}
		indexes := map[uint64]uint32{}
		var views []seen
		next := uint64(0)
		for range rapid.IntRange(1, 40).Draw(t, "steps") {
			n := rapid.IntRange(1, 100).Draw(t, "n")
			switch rapid.IntRange(0, 2).Draw(t, "step") {
			case 0:
				for range n {
					next++
					roles[next] = uint32(next % 3)
					indexes[next] = r.add(next, roles[next])
				}
			case 1:
				ids := slices.Sorted(maps.Keys(roles))
				for range min(n, len(ids)) {
					i := rapid.IntRange(0, len(ids)-1).Draw(t, "who")
					at := indexes[ids[i]]
					delete(roles, ids[i])
					delete(indexes, ids[i])
					if moved := r.remove(at); moved != ids[i] {
						indexes[moved] = at
					}
					ids = slices.Delete(ids, i, i+1)
				}
			case 2:
				x := seen{v: r.snapshot(), want: slices.Sorted(maps.Keys(roles))}
				for _, id := range x.want {
					if roles[id] == 1 {
						x.odd = append(x.odd, id)
					}
				}
				if r.snapshot() != x.v {
					t.Fatal("another view, and nothing has changed")
				}
				views = append(views, x)
			}
		}
		for _, x := range views {
			if got := x.v.appendIDs(nil, false, nil); !slices.Equal(slices.Sorted(slices.Values(got)), x.want) {
				t.Fatalf("%d sessions of %d", len(got), len(x.want))
			}
			if got := x.v.appendIDs(nil, true, []uint32{1}); !slices.Equal(slices.Sorted(slices.Values(got)), x.odd) {
				t.Fatalf("%d sessions of a role, of %d", len(got), len(x.odd))
			}
		}
	})
}

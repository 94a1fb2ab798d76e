package crdt

import (
	"maps"
	"slices"
	"strconv"
	"testing"

	"pgregory.net/rapid"
)

// tombstones is the reference model of ORSet. It keeps every add and every remove.
type tombstones struct {
	added   map[tag]bool
	removed map[tag]bool
}

type tag struct {
	element string
	dot     Dot
}

func newTombstones() *tombstones { return &tombstones{map[tag]bool{}, map[tag]bool{}} }

func (ts *tombstones) remove(e string) {
	for t := range ts.added {
		if t.element == e {
			ts.removed[t] = true
		}
	}
}

func (ts *tombstones) add(e string, d Dot) {
	ts.remove(e)
	ts.added[tag{e, d}] = true
}

func (ts *tombstones) merge(o *tombstones) {
	maps.Copy(ts.added, o.added)
	maps.Copy(ts.removed, o.removed)
}

func (ts *tombstones) elements() []string {
	live := map[string]bool{}
	for t := range ts.added {
		if !ts.removed[t] {
			live[t.element] = true
		}
	}
	return slices.Sorted(maps.Keys(live))
}

// replica is one replica with its reference model and the deltas that it has made.
type replica struct {
	incarnation Incarnation
	set         ORSet
	twin        *tombstones
	deltas      []ORSet
}

func newReplicas(n int) []*replica {
	all := make([]*replica, n)
	for i := range all {
		all[i] = &replica{incarnation: Incarnation{1, uint64(i + 1)}, twin: newTombstones()}
	}
	return all
}

func (r *replica) change(t *rapid.T) {
	e := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "element")
	if rapid.Bool().Draw(t, "add") {
		next := Dot{r.incarnation, r.set.causalContext.versionVector[r.incarnation] + 1}
		r.deltas = append(r.deltas, r.set.Add(r.incarnation, e))
		r.twin.add(e, next)
	} else {
		r.deltas = append(r.deltas, r.set.Remove(e))
		r.twin.remove(e)
	}
}

func (r *replica) mergeFrom(o *replica) {
	r.set.Merge(&o.set)
	r.twin.merge(o.twin)
}

// drawHistory returns replicas after a random sequence of changes and merges.
func drawHistory(t *rapid.T) []*replica {
	all := newReplicas(3)
	for range rapid.IntRange(0, 30).Draw(t, "steps") {
		r := all[rapid.IntRange(0, 2).Draw(t, "who")]
		if rapid.IntRange(0, 3).Draw(t, "merge") == 0 {
			r.mergeFrom(all[rapid.IntRange(0, 2).Draw(t, "from")])
		} else {
			r.change(t)
		}
	}
	return all
}

func joined(sets ...*ORSet) *ORSet {
	j := sets[0].Clone()
	for _, s := range sets[1:] {
		j.Merge(s)
	}
	return &j
}

func TestORSetLaws(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		all := drawHistory(t)
		a := &all[0].set
		b := &all[1].set
		c := &all[2].set

		if !joined(a, b).Equal(joined(b, a)) {
			t.Fatal("merge does not commute")
		}
		if !joined(joined(a, b), c).Equal(joined(a, joined(b, c))) {
			t.Fatal("merge is not associative")
		}
		if !joined(a, a).Equal(a) {
			t.Fatal("merge is not idempotent")
		}
		if ab := joined(a, b); !joined(ab, a).Equal(ab) {
			t.Fatal("merging the same set again changed the result")
		}
	})
}

func TestORSetMatchesReferenceModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		for i, r := range drawHistory(t) {
			if got, want := r.set.Elements(), r.twin.elements(); !slices.Equal(got, want) {
				t.Fatalf("replica %v has %q, want %q as in the reference model", i, got, want)
			}

			for e, dots := range r.set.dotsByElement {
				for _, d := range dots {
					if !r.set.causalContext.Contains(d) {
						t.Fatalf("%s holds a dot that its context has not seen", e)
					}
				}
			}
		}
	})
}

// TestF2bORSetDeltas checks that deltas in any order, with duplicates, give the same result as
// merging the whole set.
func TestF2bORSetDeltas(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		all := drawHistory(t)
		var deltas []ORSet
		for _, r := range all {
			deltas = append(deltas, r.deltas...)
			deltas = append(deltas, r.deltas[len(r.deltas)/2:]...)
		}
		if len(deltas) > 0 {
			deltas = rapid.Permutation(deltas).Draw(t, "order")
		}

		var got ORSet
		for i := range deltas {
			got.Merge(&deltas[i])
		}

		if want := joined(&all[0].set, &all[1].set, &all[2].set); !got.Equal(want) {
			t.Fatalf("deltas lead to %v, the sets to %v", got, want)
		}
	})
}

func TestORSetAddWins(t *testing.T) {
	a := Incarnation{1, 1}
	b := Incarnation{1, 2}
	var x, y ORSet
	x.Add(a, "t")
	y.Merge(&x)

	y.Remove("t") // observes one add …
	x.Add(b, "t") // … and this add is concurrent
	merged := joined(&x, &y)
	if !merged.Contains("t") {
		t.Fatalf("a remove won over a concurrent add: the set has %q", merged.Elements())
	}
	if merged.Len() != 1 {
		t.Fatalf("the merged set has %q, want one element", merged.Elements())
	}

	x.Remove("t")
	merged = joined(&x, &y)
	if merged.Len() != 0 {
		t.Fatalf("after both adds were removed, the set has %q, want nothing", merged.Elements())
	}
	if dots := merged.causalContext.outOfOrderDots; len(dots) != 0 {
		t.Fatalf("the merged context has the out-of-order dots %v, want none", dots)
	}
}

// TestContextCompact checks that the dot cloud is empty once there is no gap.
func TestContextCompact(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var dots []Dot
		for l := range 2 {
			for n := range 8 {
				dots = append(dots, Dot{Incarnation{1, uint64(l)}, uint64(n + 1)})
			}
		}
		dots = rapid.Permutation(dots).Draw(t, "order")
		cut := rapid.IntRange(0, len(dots)).Draw(t, "cut")

		var c, o Context
		for _, d := range dots[:cut] {
			c.Add(d)
		}
		for _, d := range dots[cut:] {
			o.Add(d)
		}

		for i, d := range dots {
			if c.Contains(d) != (i < cut) {
				t.Fatalf("Contains returned %v for the dot %v, want %v", c.Contains(d), d, i < cut)
			}
		}

		c.Merge(&o)
		if len(c.outOfOrderDots) != 0 {
			t.Fatalf("the merged context has the out-of-order dots %v, want none", c.outOfOrderDots)
		}
		for _, writer := range []Incarnation{{1, 0}, {1, 1}} {
			if got := c.versionVector[writer]; got != 8 {
				t.Fatalf("the merged context has version %v of %v, want 8", got, writer)
			}
		}
	})
}

func TestIncarnationOrder(t *testing.T) {
	incarnations := []Incarnation{{}, {1, 2}, {1, 3}, {2, 1}}
	for i, l := range incarnations {
		for j, o := range incarnations {
			if l.Less(o) != (i < j) {
				t.Errorf("Less returned %v for %v and %v, want %v", l.Less(o), l, o, i < j)
			}
		}
	}

	if !incarnations[0].IsZero() {
		t.Error("the zero incarnation is not reported as zero")
	}
	if incarnations[1].IsZero() {
		t.Errorf("the incarnation %v is reported as zero", incarnations[1])
	}

	if got := (Incarnation{7, 255}).String(); got != "7.ff" {
		t.Errorf("the incarnation is formatted as %q, want 7.ff", got)
	}
}

func elementName(i int) string { return "element-" + strconv.Itoa(i) }

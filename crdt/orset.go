package crdt

import (
	"maps"
	"slices"
)

// ORSet is an optimized observed-remove set with multiple writers. An add wins over a concurrent
// remove, and a removed element leaves no tombstone, only its dots in the causal context. The zero
// value is an empty set.
//
// Add and Remove return a delta, which is itself a small ORSet. Merging all deltas, in any order
// and any number of times, gives the same result as merging the whole set.
type ORSet struct {
	// dotsByElement maps each element to the identifiers (dots) of its additions that have not been
	// removed. Each list is sorted and nonempty, and causalContext contains all dots of all lists.
	dotsByElement map[string][]Dot
	causalContext Context
}

// Add adds the element e as a change by incarnation l, which must be the caller's own, and returns
// the delta. The new addition replaces all earlier additions of e that s has seen.
func (s *ORSet) Add(l Incarnation, e string) (delta ORSet) {
	d := s.causalContext.Next(l)
	for _, old := range s.dotsByElement[e] {
		delta.causalContext.Add(old)
	}
	delta.causalContext.Add(d)
	delta.setDots(e, []Dot{d})

	s.setDots(e, []Dot{d})
	return delta
}

// Remove removes all additions of the element e that s has seen, and returns the delta.
func (s *ORSet) Remove(e string) (delta ORSet) {
	for _, old := range s.dotsByElement[e] {
		delta.causalContext.Add(old)
	}
	delete(s.dotsByElement, e)
	return delta
}

// Merge merges the set o into s. An element that one set has added stays, unless the other set has
// seen that addition and removed it.
func (s *ORSet) Merge(o *ORSet) {
	for e, mine := range s.dotsByElement {
		s.setDots(e, survivingDots(mine, &s.causalContext, o.dotsByElement[e], &o.causalContext))
	}
	for e, theirs := range o.dotsByElement {
		if _, both := s.dotsByElement[e]; !both {
			s.setDots(e, survivingDots(nil, &s.causalContext, theirs, &o.causalContext))
		}
	}

	s.causalContext.Merge(&o.causalContext)
}

// survivingDots returns the identifiers (dots) of one element's additions that remain after merging
// two sets: those that both sets hold, and those that one set holds and the other has never seen.
func survivingDots(a []Dot, seenA *Context, b []Dot, seenB *Context) []Dot {
	var result []Dot
	for _, d := range a {
		if slices.Contains(b, d) || !seenB.Contains(d) {
			result = append(result, d)
		}
	}
	for _, d := range b {
		if !seenA.Contains(d) {
			result = append(result, d)
		}
	}

	slices.SortFunc(result, Dot.Compare)
	return result
}

func (s *ORSet) setDots(e string, dots []Dot) {
	if len(dots) == 0 {
		delete(s.dotsByElement, e)
		return
	}

	if s.dotsByElement == nil {
		s.dotsByElement = map[string][]Dot{}
	}
	s.dotsByElement[e] = dots
}

// Contains reports whether e is in the set.
func (s *ORSet) Contains(e string) bool { return len(s.dotsByElement[e]) > 0 }

// Len returns the number of elements.
func (s *ORSet) Len() int { return len(s.dotsByElement) }

// Elements returns the elements in sorted order.
func (s *ORSet) Elements() []string { return slices.Sorted(maps.Keys(s.dotsByElement)) }

// Equal reports whether s and o have the same elements, added by the same changes, and have seen
// the same changes.
func (s *ORSet) Equal(o *ORSet) bool {
	return maps.EqualFunc(s.dotsByElement, o.dotsByElement, slices.Equal) && s.causalContext.Equal(&o.causalContext)
}

// Clone returns a deep copy of s.
func (s *ORSet) Clone() ORSet {
	c := ORSet{causalContext: s.causalContext.Clone()}
	for e, d := range s.dotsByElement {
		c.setDots(e, slices.Clone(d))
	}
	return c
}

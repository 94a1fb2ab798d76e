package broker

// tidyMin is how many places of subscriptions, or pairs, are not worth giving back.
const tidyMin = 4096

// Tidy compacts l to release memory if at least three quarters of its peak capacity is unused, and
// reports whether it did so. It preserves all orderings. The cost is that of a few removals for
// each released entry. Tidy must not be called during an iteration.
func (l *Local) Tidy() bool {
	if !MostlyFree(l.subsUsed, len(l.ids)) && !MostlyFree(l.edgesUsed, l.pairs) {
		return false
	}
	old := *l
	*l = Local{pairs: old.pairs}
	if old.pairs == 0 {
		return true
	}
	l.ids = make(map[uint64]uint32, len(old.ids))
	moved := make([]uint32, old.edgesUsed+1) // edge → its new place
	for i := range old.subsUsed {
		from := old.subs.At(i)
		if at, known := old.ids[from.id]; !known || at != i {
			continue // a free place
		}
		old.closeUp(from)
		l.ids[from.id] = l.subsUsed
		*l.subs.Make(l.subsUsed) = *from
		for place, e := range from.edges {
			l.edgesUsed++
			l.edge.Make(l.edgesUsed)
			*l.edge.Value(l.edgesUsed) = edge{sub: l.subsUsed, place: uint32(place)}
			moved[e], from.edges[place] = l.edgesUsed, l.edgesUsed
		}
		l.subsUsed++
	}
	for e := uint32(1); e <= l.edgesUsed; e++ {
		x := l.edge.Value(e)
		s := uint32(l.subs.At(x.sub).slots[x.place])
		if h := l.held.Make(s); h.N == 0 {
			old.edge.Each(old.held.At(s), func(was uint32) bool { l.edge.PushBack(h, moved[was]); return true })
		}
	}
	return true
}

// MostlyFree reports whether a container is worth compacting, given its peak number of entries
// (used) and its current number (now).
func MostlyFree(used uint32, now int) bool { return used > tidyMin && now < int(used)/4 }

// Packed returns a copy of m that is sized for its current contents, because Go maps never shrink.
func Packed[K comparable, V any](m map[K]V) map[K]V {
	out := make(map[K]V, len(m))
	for k, v := range m {
		out[k] = v
	}
	return out
}

package topics

// minEntriesToCompact is the threshold for compaction: a container that has never held more entries
// is too small to be worth compacting.
const minEntriesToCompact = 4096

// MostlyFree reports whether a container is worth compacting, given its peak number of entries
// (used) and its current number (now).
func MostlyFree(used uint32, now int) bool { return used > minEntriesToCompact && now < int(used)/4 }

// Packed returns a copy of m that is sized for its current contents, because Go maps never shrink.
func Packed[K comparable, V any](m map[K]V) map[K]V {
	out := make(map[K]V, len(m))
	for k, v := range m {
		out[k] = v
	}
	return out
}

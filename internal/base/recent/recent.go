package recent

// MinEntries is the number of entries that a Map holds at least. It holds at most twice as many.
const MinEntries = 1 << 15

// Map holds the entries that were stored last. When the current generation is full, it replaces
// the previous one. The zero value is empty.
type Map[K comparable, V any] struct{ current, previous map[K]V }

// Get returns the value of a key, or the zero value if the key is unknown.
func (m *Map[K, V]) Get(key K) V {
	if value, ok := m.current[key]; ok {
		return value
	}
	return m.previous[key]
}

// Put stores the value of a key.
func (m *Map[K, V]) Put(key K, value V) {
	if m.current == nil || len(m.current) >= MinEntries {
		m.previous = m.current
		m.current = map[K]V{}
	}
	m.current[key] = value
}

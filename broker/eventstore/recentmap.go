package eventstore

// maxRecentEntries is the capacity of each generation of a recentMap.
const maxRecentEntries = 1 << 14

// recentMap holds an entry for at least onceSequenceRetention, unless maxRecentEntries others follow
// it. The zero value is empty.
type recentMap[K comparable, V any] struct {
	current, previous map[K]V
	rotatedAt         int64
}

func (m *recentMap[K, V]) isEmpty() bool { return m.current == nil && m.previous == nil }

func (m *recentMap[K, V]) get(k K) (v V, ok bool) {
	v, ok = m.current[k]
	if !ok {
		v, ok = m.previous[k]
	}
	return v, ok
}

func (m *recentMap[K, V]) put(now int64, k K, v V) {
	if len(m.current) >= maxRecentEntries {
		m.rotate(now)
	}
	m.removeExpired(now)

	if m.current == nil {
		m.current = map[K]V{}
	}
	m.current[k] = v
}

func (m *recentMap[K, V]) removeExpired(now int64) {
	if now-m.rotatedAt >= onceSequenceRetention {
		m.rotate(now)
	}
}

func (m *recentMap[K, V]) rotate(now int64) {
	m.previous = m.current
	m.current = nil
	m.rotatedAt = now
}

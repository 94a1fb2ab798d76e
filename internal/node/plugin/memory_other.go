//go:build !unix && !slim

package plugin

// linearMemory is a plugin's memory, allocated at its maximum size so that it never moves.
type linearMemory []byte

func allocateLinearMemory(size int) (linearMemory, error) { return make([]byte, size), nil }

// Reallocate returns the first size bytes without moving them, or nil if size exceeds the maximum.
func (m linearMemory) Reallocate(size uint64) []byte {
	if size > uint64(len(m)) {
		return nil
	}
	return m[:size:size]
}

func (m linearMemory) Free() {}

//go:build unix && !slim

package plugin

import "syscall"

// linearMemory is a plugin's memory. The system allocates its pages on first use, and Go's garbage
// collector does not count them.
type linearMemory []byte

func allocateLinearMemory(size int) (linearMemory, error) {
	return syscall.Mmap(-1, 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
}

// Reallocate returns the first size bytes without moving them, or nil if size exceeds the maximum.
func (m linearMemory) Reallocate(size uint64) []byte {
	if size > uint64(len(m)) {
		return nil
	}
	return m[:size:size]
}

func (m linearMemory) Free() {
	syscall.Munmap(m) // fails only for memory that allocateLinearMemory has not mapped
}

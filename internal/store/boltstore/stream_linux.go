//go:build !portable

package boltstore

import (
	"os"

	"golang.org/x/sys/unix"
)

// memoryFile returns an empty file that is in no directory.
func memoryFile() (*os.File, error) {
	const name = "kleeblatt-backup"
	fd, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}

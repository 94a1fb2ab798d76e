package boltstore

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"kleeblatt/internal/base/errno"
)

// The functions in this file change nothing, so the node may be running.

// CheckReadable returns the error with which Load would fail because it cannot open the store in
// dir.
func CheckReadable(dir string) error {
	path := filepath.Join(dir, FileName)
	f, _, err := openForReading(path)
	switch {
	case err == nil:
		return f.Close()
	case errors.Is(err, fs.ErrNotExist):
		return nil
	}
	return describeUnreadable(path, err)
}

// CheckWritable returns an error if this process may read the store in dir, but not write it.
func CheckWritable(dir string) error {
	if CheckReadable(dir) != nil {
		return nil // Load reports that
	}

	s := New(dir, "")
	f, err := os.OpenFile(s.path, os.O_RDWR, 0)
	switch {
	case err == nil:
		return f.Close()
	case errors.Is(err, fs.ErrPermission) || errno.Is(err, syscall.EROFS):
		return s.describeError(err)
	}
	return nil
}

// CheckIdentity returns an error if the store in dir belongs to another cluster. It reads only the
// header, and leaves all other faults to Load.
func CheckIdentity(dir, cluster string) error {
	s := New(dir, cluster)
	errAccepted := errors.New("the header is enough")
	err := Read(s.path, func(stored string) error { return cmp.Or(s.checkClusterIdentity(stored), errAccepted) }, nil)
	if !errors.Is(err, errOtherCluster) {
		return nil
	}

	return fmt.Errorf("%s: %w, so the node would serve without its histories, retained events and revocations. "+
		"Put the previous value back. To change only the key, set identity_file to a copy of the previous one. "+
		"If the new identity is intended, move the file away, and unless running peers have its data, "+
		"pass it to kleeblatt restore after the start", s.path, err)
}

package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

const (
	keptFile         = "kept"
	keptHeader       = "kleeblatt kept 1\n"
	maxKeptFileBytes = 256 << 20
)

// KeptList returns the data last saved with SaveKeptList, or nil. An error is not fatal to the
// node.
func (d *Dir) KeptList() ([]byte, error) {
	return d.readBodyUpTo(keptFile, keptHeader, maxKeptFileBytes)
}

// SaveKeptList stores the list of kept topics, or removes it if list is nil. It may run
// concurrently with the other methods.
func (d *Dir) SaveKeptList(list []byte) error {
	if list != nil || d.path == "" {
		return d.saveBody(keptFile, keptHeader, string(list))
	}

	err := os.Remove(filepath.Join(d.path, keptFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return describeFault(d.path, "written", err)
	}
	return nil
}

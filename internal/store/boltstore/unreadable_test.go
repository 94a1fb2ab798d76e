//go:build unix

package boltstore

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"kleeblatt/internal/base/boltfile"
	"kleeblatt/internal/store/durable"
)

func TestUnreadableStoreIsNeverWritten(t *testing.T) {
	mistakes := map[string]func(path string) error{
		"directory":     func(path string) error { return os.Mkdir(path, 0o700) },
		"dangling link": func(path string) error { return os.Symlink("missing", path) },
		"link cycle":    func(path string) error { return os.Symlink(FileName, path) },
	}
	if os.Getuid() != 0 {
		mistakes["no permission"] = func(path string) error { return os.WriteFile(path, nil, 0) }
	}

	for name, create := range mistakes {
		dir := t.TempDir()
		path := filepath.Join(dir, FileName)
		if err := create(path); err != nil {
			t.Fatal(err)
		}
		expectRefusal := func(action string, err error) {
			if !errors.Is(err, durable.ErrStorageUnreadable) {
				t.Errorf("%s: %s returns %v, want that the store cannot be read", name, action, err)
			}
		}

		s := New(dir, "")
		expectRefusal("CheckReadable", CheckReadable(dir))
		expectRefusal("Load", s.Load(func(durable.Record) {}))

		// The node has not loaded the file that the operator puts in place.
		if err := errors.Join(os.Remove(path), Write(path, "", nil, nil)); err != nil {
			t.Fatal(err)
		}
		expectRefusal("Commit", s.Commit(nil))
		expectRefusal("Replace", s.Replace(nil, true))
	}
}

// failingDisk can read only the meta pages.
type failingDisk struct{ io.ReaderAt }

func (d failingDisk) ReadAt(p []byte, offset int64) (int, error) {
	if offset >= 2*boltfile.PageSize {
		return 0, syscall.EIO
	}
	return d.ReaderAt.ReadAt(p, offset)
}

func TestIOErrorIsNotDamage(t *testing.T) {
	var file bytes.Buffer
	if err := WriteTo(&file, "", nil, nil); err != nil {
		t.Fatal(err)
	}

	disk := failingDisk{bytes.NewReader(file.Bytes())}
	err := readStoreFile(disk, int64(file.Len()), func(string) error { return nil }, func(durable.Record) {})
	if !errors.Is(err, durable.ErrStorageUnreadable) {
		t.Errorf("reading returns %v, want that the store cannot be read", err)
	}
}

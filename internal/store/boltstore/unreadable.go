package boltstore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"kleeblatt/internal/store/durable"
)

// openForReading opens a store file. Its error wraps fs.ErrNotExist or
// durable.ErrStorageUnreadable.
func openForReading(path string) (f *os.File, size int64, err error) {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if target, errLink := os.Readlink(path); errLink == nil { // its volume may not be mounted
			return nil, 0, unreadable(fmt.Errorf("it links to %s, which does not exist", target))
		}
		return nil, 0, err
	case err != nil:
		return nil, 0, unreadable(err)
	case !info.Mode().IsRegular():
		return nil, 0, unreadable(errors.New("it is not a regular file"))
	}

	f, err = os.Open(path)
	if err != nil {
		return nil, 0, unreadable(err)
	}
	return f, info.Size(), nil
}

func unreadable(cause error) error {
	if withPath, ok := errors.AsType[*fs.PathError](cause); ok {
		cause = withPath.Err
	}
	return fmt.Errorf("%w (%w)", durable.ErrStorageUnreadable, cause)
}

// describeUnreadable adds the path and the remedy to an error from unreadable.
func describeUnreadable(path string, err error) error {
	remedy := "check the file and its volume"
	if errors.Is(err, fs.ErrPermission) {
		remedy = "let the node's user read and write the file and its directory"
		if user := os.Getuid(); user >= 0 { // Windows has no numeric user ids
			remedy += fmt.Sprintf(" (chown -R %d %s && chmod -R u+rwX %[2]s)", user, filepath.Dir(path))
		}
	}
	return fmt.Errorf("%s: %w: %s, and restart the node. To start without this data, move the file away",
		path, err, remedy)
}

// watchedReader remembers a failed read, which a boltfile.Reader would report as damage.
type watchedReader struct {
	file io.ReaderAt
	err  error
}

func (w *watchedReader) ReadAt(p []byte, offset int64) (int, error) {
	n, err := w.file.ReadAt(p, offset)
	if err != nil && !errors.Is(err, io.EOF) { // a truncated file is damaged
		w.err = err
	}
	return n, err
}

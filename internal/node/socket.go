package node

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"kleeblatt/transport"
)

// trySocket says why a Unix socket cannot be opened at path. One that a killed process has left is no reason.
func trySocket(path string) error {
	info, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		_, err = os.Stat(filepath.Dir(path))
		return err
	case err != nil:
		return err
	case info.Mode()&os.ModeSocket == 0:
		return errors.New("the path exists and is not a socket")
	case transport.SocketInUse(path):
		return errors.New("another process is listening on it")
	}
	return nil
}

//go:build !portable

package transport

import (
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"kleeblatt/internal/testing/platform"
)

// A socket whose backlog is full is not stale, so a second node that is started by mistake does not
// replace it.
func TestBusySocketIsNotStale(t *testing.T) {
	path := filepath.Join(platform.SocketDir(t), "busy")
	fd, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(fd)
	if err := syscall.Bind(fd, &syscall.SockaddrUnix{Name: path}); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Listen(fd, 0); err != nil {
		t.Fatal(err)
	}

	// Fill the backlog.
	for range 100 {
		c, err := net.Dial("unix", path)
		if err != nil {
			break
		}
		defer c.Close()
	}

	removeStaleSocket(path)
	if _, err := os.Stat(path); err != nil {
		t.Errorf("the socket of a busy process is gone: %v", err)
	}
}

package node

import (
	"net"
	"path/filepath"
	"strings"
	"testing"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/platform"
	"kleeblatt/internal/testing/testutil"
)

// An unusable Unix socket path is reported before the node joins the cluster.
func TestSocketThatCannotBeOpened(t *testing.T) {
	dir := platform.SocketDir(t)
	file := filepath.Join(dir, "file")
	live := filepath.Join(dir, "live")
	left := filepath.Join(dir, "left")
	testutil.WriteFile(t, file, "precious")
	for _, path := range []string{live, left} {
		ln, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
		if err != nil {
			t.Fatal(err)
		}
		ln.SetUnlinkOnClose(false)
		if path == left {
			ln.Close()
		}
		defer ln.Close()
	}
	for path, want := range map[string]string{
		file:                               "the path exists and is not a socket: check the address",
		live:                               "address already in use: stop the process",
		filepath.Join(dir, "none", "sock"): "no such file or directory: check the address",
		left:                               "",
		filepath.Join(dir, "new"):          "",
	} {
		n := &Node{}
		n.cfg.Listen = []config.Listener{{URL: "unix://" + path, Scheme: "unix", Addr: path}}
		err := n.checkPorts()
		if (err == nil) != (want == "") ||
			(err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("checking the socket path %s returned %v, want %q (empty for no error)", path, err, want)
		}
	}
}

package admin

import (
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/testing/platform"
)

// Commands find each node of this machine, in whatever folder its socket lies.
func TestSockets(t *testing.T) {
	longName := strings.Repeat("n", 100) // too long for a Unix socket
	var folders []string
	for _, node := range []string{"n1", "n2", longName} {
		folder := platform.SocketDir(t)
		ln, err := listenInDirectory(folder, node)
		if err != nil {
			t.Fatal(err)
		}
		defer serve(ln, nil, http.NotFoundHandler(), slog.Default()).Close()
		if _, err := listenInDirectory(folder, node); err == nil {
			t.Errorf("two processes listen as %s", node)
		}
		folders = append(folders, folder, filepath.Join(folder, "missing"))
	}
	if got := slices.Sorted(maps.Keys(FindNodeSockets(folders))); !slices.Equal(got, []string{"n1", "n2", longName}) {
		t.Errorf("found are %v", got)
	}
}

func TestLoopbackSocketNeedsItsSecrets(t *testing.T) {
	folder := t.TempDir()
	path := filepath.Join(folder, "socket")
	ln, err := listenOnLoopback(filepath.Join(folder, "new"), path)
	if err != nil {
		t.Fatal(err)
	}
	server := serve(ln, nil, http.NotFoundHandler(), slog.Default())
	defer server.Close()
	l := ln.(*loopbackListener)
	port := l.Listener.Addr().(*net.TCPAddr)
	request := func(c net.Conn, err error) string {
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		io.WriteString(c, "GET / HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n")
		response, _ := io.ReadAll(c)
		return string(response)
	}
	if got := request(DialSocket(t.Context(), path)); !strings.HasPrefix(got, "HTTP/1.1 404") {
		t.Errorf("with the secret: got %q, want the handler's response", got)
	}
	if got := request(net.Dial("tcp", port.String())); got != "" {
		t.Errorf("without the secret: got %q, want a closed connection", got)
	}

	stale := filepath.Join(folder, "stale")
	for _, secrets := range [][2]string{{l.nodeSecret, l.nodeSecret}, {l.commandSecret, l.commandSecret}} {
		if err := os.WriteFile(stale, fmt.Appendln(nil, port.Port, secrets[0], secrets[1]), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := DialSocket(t.Context(), stale); err == nil {
			t.Error("a file with a wrong secret connects")
		}
	}
	server.Close()
	if _, err := os.Stat(path); !os.IsNotExist(err) {
		t.Errorf("the file remains after Close: %v", err)
	}
}

package admin

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/testing/platform"
)

// Commands find each node of this machine once, in whatever folder its socket lies, and even if
// another node has the same name.
func TestSockets(t *testing.T) {
	longName := strings.Repeat("n", 100) // too long for a Unix socket
	first := platform.SocketDir(t)
	second := platform.SocketDir(t)
	for folder, nodes := range map[string][]string{first: {"n1", "n1", "n2"}, second: {"n1", longName, longName}} {
		for _, node := range nodes {
			ln, err := listenInDirectory(folder, node)
			if err != nil {
				t.Fatalf("listen as %s: %v", node, err)
			}
			defer serve(ln, nil, http.NotFoundHandler(), slog.Default()).Close()
		}
	}

	var got []string
	for _, s := range FindNodeSockets([]string{first, filepath.Join(first, "missing"), second, first}) {
		got = append(got, s.Node)
	}

	if want := []string{"n1", "n1", "n1", "n2", longName, longName}; !slices.Equal(got, want) {
		t.Errorf("found the nodes %v, want %v", got, want)
	}
}

func TestSocketOfKilledNodeIsReplaced(t *testing.T) {
	folder := platform.SocketDir(t)
	path := filepath.Join(folder, "kleeblatt-n1.sock")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}

	ln, err := listenInDirectory(folder, "n1")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	if got := ln.Addr().String(); got != path {
		t.Errorf("the node listens on %s, want %s", got, path)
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

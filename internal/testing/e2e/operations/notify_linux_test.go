//go:build !portable

package operations

import (
	"net"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/platform"
	"kleeblatt/internal/testing/testutil"
)

// TestProcessSystemd checks the sd_notify messages for readiness, the watchdog, reloads and
// shutdown.
func TestProcessSystemd(t *testing.T) {
	c := e2e.NewCluster(t, 1)
	notifications := listenAsSystemd(t)
	expectNotification := func(want string) { notifications.readUntil(t, want) }
	t.Setenv("WATCHDOG_USEC", "100000")
	p := c.Nodes[0]
	p.Start()
	expectNotification("READY=1")
	if status, _, err := p.Get("/readyz"); status != 200 {
		t.Errorf("READY=1 was sent, but /readyz returns %d, %v", status, err)
	}
	expectNotification("WATCHDOG=1")
	expectNotification("STATUS=This node is running alone.")
	p.Signal(syscall.SIGHUP)
	expectNotification("RELOADING=1")
	expectNotification("READY=1")
	p.Signal(syscall.SIGTERM)
	expectNotification("STOPPING=1")
	p.AwaitExit()
}

// After kleeblatt drain, the node reports its shutdown, as it does after SIGTERM.
func TestProcessSystemdDrain(t *testing.T) {
	token := testutil.TempFile(t, "token", "the token of this test")
	c := e2e.NewCluster(t, 1, "--drain-timeout", "5m", "--admin-token-file", token)
	notifications := listenAsSystemd(t)
	p := c.Nodes[0]
	p.Start()
	notifications.readUntil(t, "READY=1")

	e2e.Output(t, "drain", "--admin", p.Admin, "--token-file", token)

	if got := notifications.readUntil(t, "STOPPING=1"); !slices.Contains(got, "EXTEND_TIMEOUT_USEC=360000000") {
		t.Errorf("the node sent %q, want it to extend the timeout to 6 minutes", got)
	}
}

// systemdSocket receives the notifications of nodes.
type systemdSocket struct{ *net.UnixConn }

func listenAsSystemd(t *testing.T) systemdSocket {
	socket := filepath.Join(platform.SocketDir(t), "notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })

	conn.SetReadDeadline(time.Now().Add(e2e.Patience))
	t.Setenv("NOTIFY_SOCKET", socket)
	return systemdSocket{conn}
}

// readUntil returns all states up to the end of the message that has the wanted one.
func (s systemdSocket) readUntil(t *testing.T, want string) (states []string) {
	t.Helper()
	for b := make([]byte, 4096); !slices.Contains(states, want); {
		n, err := s.Read(b)
		if err != nil {
			t.Fatalf("the node did not send %s: %v", want, err)
		}
		states = append(states, strings.Split(string(b[:n]), "\n")...)
	}
	return states
}

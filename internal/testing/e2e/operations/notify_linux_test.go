//go:build !portable

package operations

import (
	"net"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/platform"
)

// TestProcessSystemd checks the sd_notify messages for readiness, the watchdog, reloads and
// shutdown.
func TestProcessSystemd(t *testing.T) {
	c := e2e.NewCluster(t, 1)
	socket := filepath.Join(platform.SocketDir(t), "notify")
	heard, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer heard.Close()
	heard.SetReadDeadline(time.Now().Add(e2e.Patience))
	expectNotification := func(want string) {
		t.Helper()
		for b := make([]byte, 4096); ; {
			n, err := heard.Read(b)
			if err != nil {
				t.Fatalf("the node did not send %s: %v", want, err)
			}
			if strings.Contains("\n"+string(b[:n])+"\n", "\n"+want+"\n") {
				return
			}
		}
	}
	t.Setenv("NOTIFY_SOCKET", socket)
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

package proxies

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/wamp"
)

// frozenNode returns a node whose process is stopped. Its kernel still accepts connections.
func frozenNode(t *testing.T) *e2e.Node {
	p := e2e.StartCluster(t, 1, "--insecure").Nodes[0]
	p.Signal(syscall.SIGSTOP)
	return p
}

// vanishedNode returns an address that neither accepts nor refuses connections, because Linux drops
// a SYN while the accept queue is full.
func vanishedNode(t *testing.T) *e2e.Node {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Close(fd) })
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Listen(fd, 0); err != nil {
		t.Fatal(err)
	}
	bound, err := syscall.Getsockname(fd)
	if err != nil {
		t.Fatal(err)
	}
	address := fmt.Sprint("127.0.0.1:", bound.(*syscall.SockaddrInet4).Port)
	filler, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { filler.Close() })
	return &e2e.Node{Client: address}
}

// clientPatience is how long the clients wait for a node by default.
const clientPatience = 9 * time.Second

// With the manual's configuration, no new client is sent to a node that does not respond.
func TestNginxAvoidsSilentNodes(t *testing.T) {
	t.Parallel()
	p := nginx(t, []*e2e.Node{frozenNode(t), vanishedNode(t), e2e.StartCluster(t, 1, "--insecure").Nodes[0]})
	p.web.Timeout = clientPatience
	for i := range 12 {
		if status := p.handshake(); status != http.StatusSwitchingProtocols {
			t.Fatalf("handshake %d: status %d", i, status)
		}
	}
}

// With the manual's configuration, the health check removes a node that does not respond. A
// WebSocket that is idle meanwhile outlasts the timeouts of that check.
func TestProxiesStopUsingASilentNode(t *testing.T) {
	forEachProxy(t, func(t *testing.T, start func(a, b *e2e.Node) *proxied) {
		healthy := e2e.StartCluster(t, 1, "--insecure").Nodes[0]
		idle := e2e.Connect(t, client.Config{NoReconnect: true}, "ws://"+start(healthy, healthy).address+"/ws")

		for _, p := range []*proxied{start(frozenNode(t), healthy), start(vanishedNode(t), healthy)} {
			logins := 0
			e2e.Eventually(t, "the proxy sends all pages to the healthy node", func() bool {
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
				defer cancel()
				c, err := client.Dial(ctx,
					client.Config{URLs: []string{"ws://" + p.address + "/ws"}, NoReconnect: true})
				if err != nil {
					logins = 0
					return false
				}

				c.Close()
				logins++
				return logins == 4
			})

			p.web.Timeout = clientPatience
			for i := range 12 {
				if status := p.handshake(); status != http.StatusSwitchingProtocols {
					t.Fatalf("handshake %d: status %d", i, status)
				}
			}
		}

		if _, err := e2e.Call(t, idle, wamp.ProcedureSessionCount); err != nil {
			t.Errorf("a call on the idle connection has failed: %v", err)
		}
	})
}

//go:build !portable

package transport

import (
	"errors"
	"net"
	"os/exec"
	"runtime"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// ownNetwork moves the test to a new network namespace with only loopback and the given addresses.
// Its goroutine stays locked to its thread, which exits with it.
func ownNetwork(t *testing.T, addresses ...string) {
	t.Helper()
	runtime.LockOSThread()
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		runtime.UnlockOSThread()
		t.Skip("this needs the right to make a network namespace: ", err)
	}

	ip(t, "link", "set", "lo", "up")
	for _, a := range addresses {
		ip(t, "address", "add", a+"/32", "dev", "lo")
	}
}

func ip(t *testing.T, words ...string) {
	t.Helper()
	out, err := exec.Command("ip", words...).CombinedOutput()
	if errors.Is(err, exec.ErrNotFound) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatalf("the command ip %v failed with %v: %s", words, err, out)
	}
}

// A client whose machine has vanished is closed within the ping and pong timeouts, with or without
// data in flight. A live client that does not read stays connected.
func TestVanishedRawSocketClients(t *testing.T) {
	ownNetwork(t, "10.9.0.1", "10.9.0.2", "10.9.0.3")

	h := &hooks{}
	q := &commands{}
	type end struct {
		c   ConnID
		err error
	}
	opened := make(chan ConnID, 1)
	closed := make(chan end, 3)
	h.opened = func(c ConnID, _ *Info) { opened <- c }
	h.closed = func(c ConnID, err error) { closed <- end{c, err} }
	h.woken = q.run
	s := serve(t, Config{
		Listeners: []Listener{{URL: "rs://10.9.0.1:0"}},
		Limits:    Limits{PingInterval: time.Second, PongTimeout: time.Second},
	}, h)
	q.l = h.l

	join := func(from string) ConnID {
		d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
		nc, err := d.Dial("tcp", s.Addrs()[0].String())
		if err != nil {
			t.Fatal(err)
		}
		newClient(t, nc).rawHello(15, 1)
		return recv(t, opened)
	}
	idle := join("10.9.0.2")
	busy := join("10.9.0.2")
	deaf := join("10.9.0.3")

	// Two clients vanish. One of them has data in flight.
	ip(t, "route", "del", "local", "10.9.0.2", "table", "local")
	ip(t, "route", "add", "blackhole", "10.9.0.2/32", "table", "local")
	began := time.Now()
	q.do(func() {
		h.l.Send(busy, make([]byte, 100), false)
		h.l.Send(deaf, make([]byte, 12<<20), false)
	})

	first := recv(t, closed)
	second := recv(t, closed)
	if first.c+second.c != idle+busy {
		t.Errorf("the connections %d and %d have ended, want %d and %d", first.c, second.c, idle, busy)
	}
	for _, e := range []end{first, second} {
		if e.c == deaf {
			t.Errorf("the live client that does not read was closed: %v", e.err)
		}
		kernelGaveUp := errors.Is(e.err, syscall.ETIMEDOUT) || errors.Is(e.err, syscall.EHOSTUNREACH)
		if !errors.Is(e.err, ErrNoPong) && !kernelGaveUp {
			t.Errorf("connection %d has ended with %v, want a timeout or an unreachable host", e.c, e.err)
		}
	}
	if took := time.Since(began); took > 10*time.Second {
		t.Errorf("detecting the lost clients took %v, want at most 10s", took)
	}
	waitFor(t, "only the live client's connection", func() bool { return s.Stats().Connections == 1 })
}

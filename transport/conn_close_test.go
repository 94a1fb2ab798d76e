package transport

import (
	"bytes"
	"context"
	"io"
	"testing"
	"time"

	"kleeblatt/internal/testing/testutil"

	"github.com/gobwas/ws"
)

// Everything queued before Close is written before the close frame, even if the socket is full at
// that moment (P21).
func TestP21LastMessageBeforeClose(t *testing.T) {
	big := bytes.Repeat([]byte("x"), 6<<20) // more than the socket buffer holds
	for _, first := range [][]byte{nil, big} {
		h := &hooks{}
		closed := make(chan error, 1)
		h.received = func(c ConnID, msg []byte) {
			if first != nil {
				h.l.Send(c, first, false)
			}
			h.l.Send(c, []byte("[6,{},\"wamp.close.killed\"]"), true)
			h.l.Close(c, patience)
			if h.l.Send(c, []byte("late"), true) {
				t.Error("Send accepted a message after Close, want it refused")
			}
		}
		h.closed = func(_ ConnID, err error) { closed <- err }
		s := serve(t, Config{}, h)

		for range 2 {
			c := upgrade1(t, s.Addrs()[0], "wamp.2.json")
			// The client keeps sending, because closing a socket with unread input would reset it.
			c.frame(ws.OpText, true, []byte("bye"))
			c.frame(ws.OpText, true, []byte("and more"))
			if first != nil {
				c.wantFrame(ws.OpText, first)
			}
			c.wantFrame(ws.OpText, []byte("[6,{},\"wamp.close.killed\"]"))
			c.wantClose(ws.StatusNormalClosure)
			c.Close()
			wantError(t, recv(t, closed), nil)

			c = connect(t, s.Addrs()[0])
			c.rawHello(15, 1)
			c.put(rawFrame(0, []byte("bye"))...)
			c.put(rawFrame(0, []byte("and more"))...)
			want := 4 + 26 // the header and the last message
			if first != nil {
				want += 4 + len(first)
			}
			if got := len(c.wantEnd()); got != want {
				t.Errorf("the RawSocket client got %d bytes before the end, want %d", got, want)
			}
			wantError(t, recv(t, closed), nil)
		}
	}
}

// beyondSocketBuffers is more than the kernel buffers for a client that does not read.
const beyondSocketBuffers = 16 << 20

// TestLingerIsBounded checks that Close waits for a client that does not read only until the linger
// time ends.
func TestLingerIsBounded(t *testing.T) {
	h := &hooks{}
	closed := make(chan error, 1)
	h.received = func(c ConnID, msg []byte) {
		h.l.Send(c, make([]byte, beyondSocketBuffers), false)
		h.l.Close(c, 50*time.Millisecond)
	}
	h.closed = func(_ ConnID, err error) { closed <- err }
	s := serve(t, Config{}, h)

	c := upgrade1(t, s.Addrs()[0], "wamp.2.json")
	c.frame(ws.OpText, true, nil)

	wantError(t, recv(t, closed), ErrTimeout)
	if n := s.Stats().OutboxBytes; n != 0 {
		// The counter is published at the end of the iteration that reported the close.
		waitFor(t, "an empty outbox", func() bool { return s.Stats().OutboxBytes == 0 })
	}
}

// waitFor polls until ok returns true, for counters that are published once per loop iteration.
func waitFor(t testing.TB, what string, ok func() bool) {
	t.Helper()
	testutil.Eventually(t, patience, time.Millisecond, what, ok)
}

func TestReset(t *testing.T) {
	h := &hooks{}
	closed := make(chan error, 4)
	h.received = func(c ConnID, msg []byte) {
		h.l.Send(c, []byte("dropped"), false)
		h.l.Reset(c)

		// None of these calls has an effect on a reset connection.
		h.l.Reset(c)
		h.l.Close(c, time.Second)
		h.l.Pause(c)
		h.l.Resume(c)
		h.l.SetLimit(c, 1)
		if h.l.Send(c, msg, false) {
			t.Error("a reset connection accepted a message")
		}
		if n := h.l.Queued(c); n != 0 {
			t.Errorf("a reset connection has %d queued bytes, want none", n)
		}
	}
	h.closed = func(_ ConnID, err error) { closed <- err }
	s := serve(t, Config{}, h)

	c := upgrade1(t, s.Addrs()[0], "wamp.2.json")
	c.frame(ws.OpText, true, nil)

	wantError(t, recv(t, closed), ErrReset)
	if p, _ := io.ReadAll(c.r); len(p) > 0 {
		t.Errorf("received %q after Reset, want nothing", p)
	}
	if len(closed) > 0 {
		t.Error("the handler got Closed twice, want it once")
	}
}

// TestIDsAreNotReused checks that a reused slot gets a new connection id.
func TestIDsAreNotReused(t *testing.T) {
	seen := map[ConnID]bool{}
	opened := make(chan ConnID, 1)
	closed := make(chan error, 1)
	h := &hooks{opened: func(c ConnID, _ *Info) { opened <- c }, closed: func(_ ConnID, err error) { closed <- err }}
	s := serve(t, Config{}, h)

	for range 20 {
		c := connect(t, s.Addrs()[0])
		c.rawHello(15, 1)
		id := recv(t, opened)
		if seen[id] {
			t.Fatalf("a new connection got the id %x of an earlier one", uint64(id))
		}
		if id == 0 {
			t.Fatal("a new connection got the invalid id 0")
		}
		if id.Slot() > 3 {
			t.Fatalf("the only connection got slot %d, want a reused one up to 3", id.Slot())
		}

		seen[id] = true
		c.Close()
		wantError(t, recv(t, closed), nil)
	}
}

func TestLinkPortOutlastsTheClientPorts(t *testing.T) {
	s := serve(t, Config{}, &hooks{})
	clients := s.Addrs()[0]
	links, err := s.ListenLink("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	s.StopAcceptingClients()
	if c, err := dialTimeout(clients); err == nil {
		c.Close()
		t.Error("the client port is still open after StopAcceptingClients")
	}

	connect(t, links)
	waitFor(t, "the accepted link", func() bool { return s.Stats().Connections == 1 })

	s.StopAccepting()
	if c, err := dialTimeout(links); err == nil {
		c.Close()
		t.Error("the link port is still open after StopAccepting")
	}
}

// TestStop checks that the listeners close first, that clients get a going-away close, and that the
// handler sees Closed for every connection.
func TestStop(t *testing.T) {
	closed := make(chan error, 3)
	s := serve(t, Config{}, &hooks{closed: func(_ ConnID, err error) { closed <- err }})
	a := s.Addrs()[0]
	web := upgrade1(t, a, "wamp.2.json")
	raw := connect(t, a)
	young := connect(t, a)
	raw.rawHello(15, 1)
	// closing the listener would reset connections that have not been accepted
	waitFor(t, "three accepted connections", func() bool { return s.Stats().Connections == 3 })

	s.StopAccepting()
	if c, err := dialTimeout(a); err == nil {
		c.Close()
		t.Error("a port is open after StopAccepting")
	}
	web.frame(ws.OpText, true, []byte("still here"))
	web.wantFrame(ws.OpText, []byte("still here"))

	done := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		done <- s.Stop(ctx)
	}()

	web.wantClose(ws.StatusGoingAway)
	raw.wantEnd()
	young.wantEnd()
	web.Close()
	raw.Close()

	wantError(t, recv(t, done), nil)
	if len(closed) != 2 {
		t.Errorf("the handler got Closed %d times, want 2, one for each opened connection", len(closed))
	}
	stats := s.Stats()
	if stats.Connections != 0 {
		t.Errorf("%d connections are counted after Stop, want none", stats.Connections)
	}
	if stats.OutboxBytes != 0 {
		t.Errorf("%d bytes are queued after Stop, want none", stats.OutboxBytes)
	}
}

// TestStopAtOnce checks that Stop closes lingering connections when its context is done.
func TestStopAtOnce(t *testing.T) {
	h := &hooks{}
	closed := make(chan error, 1)
	h.closed = func(_ ConnID, err error) { closed <- err }
	h.received = func(c ConnID, _ []byte) { h.l.Send(c, make([]byte, beyondSocketBuffers), false) }
	s := serve(t, Config{Limits: Limits{Linger: patience}}, h)

	c := upgrade1(t, s.Addrs()[0], "wamp.2.json")
	c.frame(ws.OpText, true, nil)
	c.get(1)

	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	wantError(t, s.Stop(ctx), context.Canceled)
	wantError(t, recv(t, closed), ErrStopped)
}

// TestPing checks that an idle client is pinged, and closed if it stays silent. Any input counts as
// a response.
func TestPing(t *testing.T) {
	closed := make(chan error, 1)
	s := serve(t, Config{Limits: Limits{PingInterval: 100 * time.Millisecond, PongTimeout: 500 * time.Millisecond}},
		&hooks{closed: func(_ ConnID, err error) { closed <- err }})
	c := upgrade1(t, s.Addrs()[0], "wamp.2.json")

	for range 3 {
		c.wantFrame(ws.OpPing, nil)
		c.frame(ws.OpPong, true, nil)
	}

	c.wantFrame(ws.OpPing, nil)
	wantError(t, recv(t, closed), ErrNoPong)
	c.wantEnd()
}

// TestHandshakeTimeout checks that connections with a missing or partial handshake are closed and
// counted.
func TestHandshakeTimeout(t *testing.T) {
	s := serve(t, Config{Limits: Limits{HandshakeTimeout: 80 * time.Millisecond}}, nil)
	for _, p := range []string{"", "GET / HTTP/1.1\r\n", "\x7f\xf1"} {
		c := connect(t, s.Addrs()[0])
		c.put([]byte(p)...)
		io.Copy(io.Discard, c.r) // ends with a reset or EOF, depending on the kernel
	}

	if n := s.Stats().Refused[RefusedTimeout]; n != 3 {
		t.Errorf("the server counted %d handshake timeouts, want 3", n)
	}
}

package transport

import (
	"bytes"
	"fmt"
	"testing"

	"kleeblatt/internal/testing/platform"
	"kleeblatt/internal/wamp"
)

func rawServer(t *testing.T, h *hooks, limits Limits) *Server {
	return serve(t, Config{Listeners: []Listener{{URL: "rs://127.0.0.1:0"}}, Limits: limits}, h)
}

// On a RawSocket port, a first octet other than 0x7F closes the connection without a response.
func TestRAW01FirstOctet(t *testing.T) {
	s := rawServer(t, nil, Limits{})
	for _, first := range []string{"GET / HTTP/1.1\r\nHost: x\r\n\r\n", "\x00\x00\x00\x00", "\x7e"} {
		c := connect(t, s.Addrs()[0])
		c.put([]byte(first)...)
		if p := c.wantEnd(); len(p) > 0 {
			t.Errorf("%q got the response %q, want none", first, p)
		}
	}

	u := serve(t, Config{}, nil) // a universal port also closes input that is neither RawSocket nor HTTP
	c := connect(t, u.Addrs()[0])
	c.put(0, 0, 0, 0)
	if p := c.wantEnd(); len(p) > 0 {
		t.Errorf("an unknown protocol on a universal port got the response %q, want none", p)
	}
}

// The handshake reply has the router's maximum length and the client's serializer, or an error
// code.
func TestRAW02to04Handshake(t *testing.T) {
	for _, test := range []struct{ in, out string }{
		{"\x7f\xf1\x00\x00", "\x7f\xf1\x00\x00"},
		{"\x7f\x02\x00\x00", "\x7f\xf2\x00\x00"},
		{"\x7f\x93\x00\x00", "\x7f\xf3\x00\x00"},
		{"\x7f\xf9\x00\x00", "\x7f\x10\x00\x00"},
		{"\x7f\xf0\x00\x00", "\x7f\x10\x00\x00"},
		{"\x7f\xf1\x00\x01", "\x7f\x30\x00\x00"},
		{"\x7f\xf1\x80\x00", "\x7f\x30\x00\x00"},
	} {
		s := rawServer(t, nil, Limits{})
		c := connect(t, s.Addrs()[0])

		for i := range len(test.in) {
			c.put(test.in[i]) // octet by octet
		}
		c.want([]byte(test.out)...)
		if isRefused := test.out[1]&15 == 0; isRefused {
			c.wantEnd()
			if s.Stats().Refused[RefusedHandshake] != 1 {
				t.Errorf("the refused handshake % x was counted %d times, want once",
					test.in, s.Stats().Refused[RefusedHandshake])
			}
		}
	}

	s := rawServer(t, nil, Limits{MessageBytesMax: 3000})
	c := connect(t, s.Addrs()[0])
	c.put(0x7f, 0xf1, 0, 0)
	c.want(0x7f, 0x21, 0, 0) // 2^11 is the largest power of two within
}

// A connection above the limit gets an error on both RawSocket and HTTP, and a freed slot is
// reused.
func TestRAW05TooManyConnections(t *testing.T) {
	gone := make(chan error, 1)
	s := serve(t, Config{Limits: Limits{ConnectionsMax: 1}}, &hooks{closed: func(_ ConnID, err error) { gone <- err }})
	first := connect(t, s.Addrs()[0])
	first.rawHello(15, 1)

	c := connect(t, s.Addrs()[0])
	c.put(0x7f, 0xf1, 0, 0)
	c.want(0x7f, 0x40, 0, 0)
	c.wantEnd()

	c = connect(t, s.Addrs()[0])
	if status, _ := c.request("/ws", "wamp.2.json"); status != "HTTP/1.1 503 Service Unavailable" {
		t.Errorf("a WebSocket handshake above the limit got %q, want status 503", status)
	}

	if n := s.Stats().Refused[RefusedConnections]; n != 2 {
		t.Errorf("the server counted %d refused connections, want 2", n)
	}

	first.Close()
	recv(t, gone)
}

// A message above the client's maximum length is not sent, and has no other effect.
func TestRAW06PeerLimit(t *testing.T) {
	h := &hooks{}
	sent := make(chan bool, 1)
	h.received = func(c ConnID, msg []byte) {
		sent <- h.l.Send(c, make([]byte, 513), false)
		h.l.Fanout([]ConnID{c}, make([]byte, 513))
		h.l.Send(c, make([]byte, 512), false)
	}
	h.pressure = func(ConnID, Level) { t.Error("a message above the client's limit caused backpressure, want none") }

	s := rawServer(t, h, Limits{})
	c := connect(t, s.Addrs()[0])
	c.rawHello(0, 2)

	for range 2 {
		c.put(rawFrame(0, nil)...)
		if recv(t, sent) {
			t.Error("a message above the client's limit was queued")
		}
		c.want(rawFrame(0, make([]byte, 512))...)
	}
}

// An announced length above the router's limit fails before the payload arrives.
func TestRAW07OwnLimit(t *testing.T) {
	closed := make(chan error, 1)
	s := rawServer(t, &hooks{closed: func(_ ConnID, err error) { closed <- err }}, Limits{})
	c := connect(t, s.Addrs()[0])
	c.rawHello(15, 1)

	c.put(0, 1, 0, 1)
	c.wantEnd()
	wantError(t, recv(t, closed), ErrMessageTooLarge)
}

// A message of exactly 2^24 octets uses the X bit, in both directions.
func TestRAW09XBit(t *testing.T) {
	h := &hooks{}
	h.opened = func(c ConnID, _ *Info) { h.l.SetLimit(c, 1<<24) }
	h.received = func(c ConnID, msg []byte) {
		if !h.l.Send(c, msg, false) {
			t.Error("the echo was not queued")
		}
	}

	s := rawServer(t, h, Limits{})
	c := connect(t, s.Addrs()[0])
	c.rawHello(15, 2)

	msg := make([]byte, 1<<24)
	for i := range msg {
		msg[i] = byte(i >> 8)
	}

	go func() {
		c.Write([]byte{8, 0, 0, 0})
		c.Write(msg)
	}()
	c.want(8, 0, 0, 0)
	if got := c.get(1 << 24); !bytes.Equal(got, msg) {
		t.Error("the echo differs from the message of 2^24 octets")
	}
}

// Reserved bits, reserved types, and an X bit with a length close only that connection (P29).
func TestRAW10to13Reserved(t *testing.T) {
	closed := make(chan error, 16)
	s := rawServer(t, &hooks{closed: func(_ ConnID, err error) { closed <- err }}, Limits{})
	other := connect(t, s.Addrs()[0])
	other.rawHello(15, 1)

	for _, p := range [][]byte{
		{0x10, 0, 0, 0}, {0x80, 0, 0, 0}, {3, 0, 0, 0}, {4, 0, 0, 1, 0}, {5, 0, 0, 0}, {6, 0, 0, 0}, {7, 0, 0, 0},
		{8, 0, 0, 1, 'x'}, {8 | 3, 0, 0, 0}, {0xff, 0xff, 0xff, 0xff},
	} {
		c := connect(t, s.Addrs()[0])
		c.rawHello(15, 1)
		c.put(p...)
		if rest := c.wantEnd(); len(rest) > 0 {
			t.Errorf("% x got the response % x, want none", p, rest)
		}
		wantError(t, recv(t, closed), ErrRawSocketFrame)

		other.put(rawFrame(0, []byte("[]"))...)
		other.want(rawFrame(0, []byte("[]"))...)
	}

	// P29: announcing 2^24 octets before WELCOME is valid, but too large.
	c := connect(t, s.Addrs()[0])
	c.rawHello(15, 1)
	c.put(8, 0, 0, 0)
	c.wantEnd()
	wantError(t, recv(t, closed), ErrMessageTooLarge)
}

// Each PING gets one PONG with the same payload, in order with the messages. An unsolicited PONG
// has no effect (RAW-12).
func TestRAW11Ping(t *testing.T) {
	s := rawServer(t, nil, Limits{})
	c := connect(t, s.Addrs()[0])
	c.rawHello(15, 1)

	var in, out []byte
	for _, n := range []int{0, 1, 125, 5000} {
		p := bytes.Repeat([]byte{'p'}, n)
		in = append(append(in, rawFrame(1, p)...), rawFrame(0, p)...)
		in = append(in, rawFrame(2, p)...)
		out = append(append(out, rawFrame(2, p)...), rawFrame(0, p)...)
	}

	c.put(in...)
	c.want(out...)

	small := connect(t, s.Addrs()[0])
	small.rawHello(0, 1)
	small.put(rawFrame(1, make([]byte, 513))...) // exceeds the client's own maximum length
	small.wantEnd()
}

// One Unix socket serves both RawSocket and WebSocket.
func TestRAW14Unix(t *testing.T) {
	path := platform.SocketDir(t) + "/router.sock"
	infos := make(chan Info, 2)
	s := serve(t, Config{Listeners: []Listener{{URL: "unix://" + path}}}, &hooks{opened: func(_ ConnID, i *Info) {
		infos <- *i
	}})

	c := connect(t, s.Addrs()[0])
	c.rawHello(15, byte(wamp.CBOR))
	info := recv(t, infos)
	if !info.Local {
		t.Error("a client on a Unix socket counts as remote, want it local")
	}
	if info.Peer != "unix" {
		t.Errorf("a client on a Unix socket has the peer %q, want unix", info.Peer)
	}

	c = connect(t, s.Addrs()[0])
	if status, _ := c.request("/any/path", "wamp.2.json"); status != "HTTP/1.1 101 Switching Protocols" {
		t.Errorf("a WebSocket handshake on the Unix socket got %q, want status 101", status)
	}
}

// FuzzScanRaw checks that parsing a header never panics, and that appendRawHeader reproduces every
// valid one.
func FuzzScanRaw(f *testing.F) {
	f.Add([]byte{8, 0, 0, 0})
	f.Add([]byte{0, 0, 0, 1, 2})

	f.Fuzz(func(t *testing.T, p []byte) {
		typ, size, ok, err := parseRawFrameHeader(p)
		if !ok || err != nil {
			return
		}

		if got := appendRawHeader(nil, typ, size); !bytes.Equal(got, p[:4]) {
			t.Errorf("parsing and encoding the header % x gave % x, want the same bytes", p[:4], got)
		}
	})
}

// TestRawSocketFinalMessage checks that an oversized message gets an error in the client's
// serializer, after the messages already queued.
func TestRawSocketFinalMessage(t *testing.T) {
	s := serve(t, Config{
		Listeners: []Listener{{URL: "rs://127.0.0.1:0"}}, Limits: Limits{MessageBytesMax: 512},
		LastWord: func(s wamp.Serializer, reason string) []byte { return fmt.Appendf(nil, "%v: %s", s, reason) },
	}, nil)
	c := connect(t, s.Addrs()[0])
	c.put(rawMagic, 15<<4|1, 0, 0)
	c.want(rawMagic, 0x01, 0, 0)

	c.put(append(rawFrame(0, []byte("[]")), 0, 0, 2, 1)...) // the second header announces 513 bytes

	c.want(rawFrame(0, []byte("[]"))...)
	c.want(rawFrame(0, []byte("json: the message is longer than 512 bytes, the current limit for this session"))...)
	if rest := c.wantEnd(); len(rest) > 0 {
		t.Errorf("got %q after the final message, want nothing", rest)
	}
}

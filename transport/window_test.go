package transport

import (
	"math"
	"testing"

	"github.com/gobwas/ws"
)

// windowClient is a client whose window a test can inspect.
type windowClient struct {
	*client
	server *compressingServer
	id     ConnID
}

func joinWithWindow(t *testing.T, limits Limits, protocol string) *windowClient {
	s := serveCompressing(t, limits, CompressOff, &hooks{})
	c := s.join(protocol, "", CompressOff)
	return &windowClient{client: c.client, server: s, id: c.id}
}

func (c *windowClient) windowBytes() (n int) {
	c.server.do(func(l Loop) { n = WindowBytes(l, c.id) })
	return n
}

// pong sends a pong, and waits until the server has read it.
func (c *windowClient) pong(payload string) {
	c.t.Helper()
	c.frame(ws.OpPong, true, []byte(payload))
	c.frame(ws.OpPing, true, nil)
	c.wantFrame(ws.OpPong, nil)
}

// wantPing reads the window's ping with this number, and returns its payload.
func (c *windowClient) wantPing(number uint8) string {
	c.t.Helper()
	payload := windowPingPayload(number)
	c.wantFrame(ws.OpPing, payload[:])
	return string(payload[:])
}

// sendAndRead passes one message of n bytes to the client.
func (c *windowClient) sendAndRead(n int) {
	c.t.Helper()
	c.server.do(func(l Loop) { l.Send(c.id, make([]byte, n), false) })
	if op, _ := c.readFrame(); !op.IsData() {
		c.t.Fatalf("got a frame with opcode %d, want a message", op)
	}
}

// makePingOverdue moves the latest ping into the past.
func (c *windowClient) makePingOverdue() {
	c.server.do(func(l Loop) {
		w := l.(*loop).connTable.findOpen(c.id).window()
		w.pingedAt -= 2 * w.targetRoundTrip()
		w.repeatAt = math.MaxInt64 // the tests decide when a ping is repeated
	})
}

// stall leaves the client with an overdue ping, and with much output behind that. It returns the
// ping's payload.
func (c *windowClient) stall() string {
	c.t.Helper()
	c.windowBytes()
	c.pong(c.wantPing(0))

	c.sendAndRead(windowPingBytes)
	c.windowBytes()
	ping := c.wantPing(1)
	c.sendAndRead(windowPingBytes)
	c.makePingOverdue()
	return ping
}

func TestWindowClosesUntilThePongOfItsPing(t *testing.T) {
	for _, protocol := range []string{"wamp.2.msgpack", "wamp.2.msgpack.batched"} {
		t.Run(protocol, func(t *testing.T) {
			c := joinWithWindow(t, Limits{}, protocol)

			ping := c.stall()
			c.pong("unsolicited")
			if got := c.windowBytes(); got != 0 {
				t.Fatalf("with an overdue ping, the window has %d bytes, want 0", got)
			}

			// The late pong starts a drain, which ends with the next pong.
			c.pong(ping)
			c.windowBytes()
			c.pong(c.wantPing(2))
			if got := c.windowBytes(); got == 0 {
				t.Error("the window stays closed after the client has caught up")
			}
		})
	}
}

func TestWindowRepeatsASkippedPingAndCountsOneOfItsPongs(t *testing.T) {
	c := joinWithWindow(t, Limits{}, "wamp.2.msgpack")
	c.stall()
	c.server.do(func(l Loop) { l.(*loop).connTable.findOpen(c.id).window().repeatAt = 0 })

	c.pong("") // responds only to a later keep-alive ping
	c.windowBytes()
	repeated := c.wantPing(1)
	c.pong(repeated)
	c.windowBytes()
	next := c.wantPing(2)

	c.server.do(func(l Loop) { l.(*loop).connTable.findOpen(c.id).window().repeatAt = math.MaxInt64 })
	c.pong(repeated)
	if got := c.windowBytes(); got != 0 {
		t.Errorf("after a second pong of the repeated ping, the window has %d bytes, want 0", got)
	}

	c.pong(next)
	if got := c.windowBytes(); got == 0 {
		t.Error("the window stays closed after the client has caught up")
	}
}

func TestWindowOpensDuringAnUpload(t *testing.T) {
	c := joinWithWindow(t, Limits{}, "wamp.2.msgpack")
	c.stall()

	for range windowPingBytes / 100 {
		c.frame(ws.OpPong, true, make([]byte, 125))
	}
	c.pong("unsolicited")

	if got := c.windowBytes(); got == 0 {
		t.Error("the window stays closed although the client sends more than it gets")
	}
}

func TestWindowDoesNotLimitAPausedClient(t *testing.T) {
	c := joinWithWindow(t, Limits{}, "wamp.2.msgpack")
	c.stall()

	c.server.do(func(l Loop) { l.Pause(c.id) })
	if got := c.windowBytes(); got != math.MaxInt {
		t.Errorf("while paused, the window has %d bytes, want no limit", got)
	}

	c.server.do(func(l Loop) { l.Resume(c.id) })
	if got := c.windowBytes(); got != math.MaxInt {
		t.Errorf("after the pause, the window has %d bytes, want no limit until the next pong", got)
	}
}

func TestWindowPingsAClientWithoutPongsOnce(t *testing.T) {
	c := joinWithWindow(t, Limits{}, "wamp.2.msgpack")
	c.windowBytes()
	c.wantPing(0)
	c.makePingOverdue()

	for range 3 {
		c.sendAndRead(windowPingBytes)
		if got := c.windowBytes(); got != math.MaxInt {
			t.Fatalf("the window has %d bytes, want no limit", got)
		}
	}
}

func TestWindowSendsNoPingIfPingsAreOff(t *testing.T) {
	c := joinWithWindow(t, Limits{PingInterval: -1}, "wamp.2.msgpack")

	if got := c.windowBytes(); got != math.MaxInt {
		t.Errorf("the window has %d bytes, want no limit", got)
	}
	c.sendAndRead(1)
}

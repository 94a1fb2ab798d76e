package transport

import (
	"encoding/binary"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/gobwas/ws"
)

// closing reads up to a close frame, and returns its code and reason.
func (c *client) closing() (code ws.StatusCode, reason string) {
	c.t.Helper()
	for {
		op, p := c.readFrame()
		if op == ws.OpClose {
			if len(p) < 2 {
				return 0, ""
			}
			return ws.StatusCode(binary.BigEndian.Uint16(p)), string(p[2:])
		}
	}
}

// TestCloseCodesAreEchoed checks that all valid close codes are echoed, including those for
// restarts and applications. Other codes are a protocol error.
func TestCloseCodesAreEchoed(t *testing.T) {
	s := serve(t, Config{}, nil)
	for _, code := range []ws.StatusCode{1000, 1001, 1002, 1003, 1007, 1011, 1012, 1013, 1014, 3000, 3999, 4000, 4999} {
		c := upgrade1(t, s.Addrs()[0], "wamp.2.json")
		c.frame(ws.OpClose, true, ws.NewCloseFrameBody(code, "by hand: café"))
		got, reason := c.closing()
		if got != code {
			t.Errorf("closing with code %d got code %d, want an echo", code, got)
		}
		if reason != "by hand: café" {
			t.Errorf("closing with code %d got the reason %q, want an echo", code, reason)
		}
	}

	for _, code := range []ws.StatusCode{0, 999, 1004, 1005, 1006, 1015, 1016, 2999, 5000, 65535} {
		c := upgrade1(t, s.Addrs()[0], "wamp.2.json")
		c.frame(ws.OpClose, true, ws.NewCloseFrameBody(code, ""))
		got, reason := c.closing()
		if got != ws.StatusProtocolError {
			t.Errorf("closing with the invalid code %d got code %d, want a protocol error", code, got)
		}
		if !strings.Contains(reason, fmt.Sprint(uint16(code))) {
			t.Errorf("closing with the invalid code %d got the reason %q, want it to name the code", code, reason)
		}
	}
}

// TestEveryCloseHasAReason checks that a close reason names the exceeded limit, if any, and always
// fits in a frame.
func TestEveryCloseHasAReason(t *testing.T) {
	h := &hooks{}
	var reason atomic.Value
	h.received = func(c ConnID, msg []byte) {
		if w := reason.Load().(string); w != "" {
			h.l.Refuse(c, time.Second, msg, w)
		} else {
			h.l.Close(c, time.Second)
		}
	}
	s := serve(t, Config{Limits: Limits{FirstMessageBytesMax: 1000}}, h)

	for _, test := range []struct {
		why, sent string
		code      ws.StatusCode
		reason    string
	}{
		{"", "[]", ws.StatusNormalClosure, "the session has ended"},
		{"no HELLO came", "[]", ws.StatusNormalClosure, "no HELLO came"},
		{"anything", "[\"Gr\xfc\xdfe\"]", ws.StatusInvalidFramePayloadData, "UTF-8"},
		{"", strings.Repeat("x", 1001), ws.StatusMessageTooBig, "1000 bytes"},
		{"x" + strings.Repeat("ü", 200), "[]", ws.StatusNormalClosure, "x" + strings.Repeat("ü", 61)},
		{"half a letter: \xc3", "[]", ws.StatusNormalClosure, "half a letter: \uFFFD"},
	} {
		reason.Store(test.why)
		c := upgrade1(t, s.Addrs()[0], "wamp.2.json")
		c.frame(ws.OpText, true, []byte(test.sent))

		code, reason := c.closing()
		if code != test.code {
			t.Errorf("the close for %q has code %d, want %d", test.reason, code, test.code)
		}
		if !strings.Contains(reason, test.reason) {
			t.Errorf("the close has the reason %q, want it to contain %q", reason, test.reason)
		}
		if len(reason) > 123 {
			t.Errorf("the reason %q has %d bytes, want at most 123", reason, len(reason))
		}
		if !utf8.ValidString(reason) {
			t.Errorf("the reason %q is not valid UTF-8", reason)
		}
	}
}

// TestTheClientMayCloseFirst checks on each framing that Part gives the client time to close, and
// closes the connection afterwards.
func TestTheClientMayCloseFirst(t *testing.T) {
	h := &hooks{}
	wait := make(chan time.Duration, 1)
	closed := make(chan error, 1)
	h.closed = func(_ ConnID, err error) { closed <- err }
	h.received = func(c ConnID, msg []byte) {
		h.l.Send(c, msg, true)
		h.l.Part(c, <-wait)
	}
	s := serve(t, Config{}, h)

	web := upgrade1(t, s.Addrs()[0], "wamp.2.json")
	wait <- patience
	web.frame(ws.OpText, true, []byte("bye"))
	web.wantFrame(ws.OpText, []byte("bye"))
	web.frame(ws.OpPing, true, []byte("?"))
	web.wantFrame(ws.OpPong, []byte("?")) // and no close frame before
	web.frame(ws.OpClose, true, ws.NewCloseFrameBody(ws.StatusGoingAway, ""))
	web.wantClose(ws.StatusGoingAway)
	wantError(t, recv(t, closed), nil)

	raw := connect(t, s.Addrs()[0])
	raw.rawHello(15, 1)
	wait <- time.Millisecond
	raw.put(rawFrame(0, []byte("bye"))...)
	raw.want(rawFrame(0, []byte("bye"))...)
	raw.wantEnd()
	wantError(t, recv(t, closed), nil)
}

// TestOctalBatches covers autobahn-python, which terminates batched messages with 0x18 and expects
// the same in return.
func TestOctalBatches(t *testing.T) {
	s := serve(t, Config{Limits: Limits{IterationTime: patience}}, nil) // a late iteration splits a batch
	for _, end := range []string{"\x18", "\x1e"} {
		c := upgrade1(t, s.Addrs()[0], "wamp.2.json.batched")
		batch := []byte("[1]" + end + "[2,3]" + end)
		c.frame(ws.OpText, true, batch)
		c.wantFrame(ws.OpText, batch)
	}
}

package transport

import (
	"testing"

	"github.com/gobwas/ws"
)

// All incomplete input shares one budget. Above it, the client that holds the most is notified and
// closed. A single valid message still gets through.
func TestInputBudgetEvictsLargestHolder(t *testing.T) {
	const message, budget = 1 << 20, 8 << 20
	for _, protocol := range []string{"raw", "wamp.2.msgpack"} {
		h := &hooks{}
		notified := make(chan ConnID, 100)
		h.pressure = func(c ConnID, l Level) {
			if l == Gorged {
				h.l.Send(c, []byte("too much"), true)
				h.l.Close(c, DefaultLinger)
				notified <- c
			}
		}
		h.opened = func(c ConnID, _ *Info) { h.l.SetLimit(c, message) }
		s := serve(t, Config{Limits: Limits{MessageBytesMax: message}}, h)
		s.BoundInput(budget)

		join := func() *client {
			if protocol != "raw" {
				return upgrade1(t, s.Addrs()[0], protocol)
			}
			c := connect(t, s.Addrs()[0])
			c.put(rawMagic, 0xF2, 0, 0)
			c.get(4)
			return c
		}
		begin := func(c *client, bytes int) {
			if protocol == "raw" {
				c.put(rawFrame(0, make([]byte, message))[:4+bytes]...)
				return
			}
			c.frame(ws.OpBinary, false, make([]byte, bytes))
		}

		// Begin messages until the budget is exceeded. The first of clients holds the most.
		small := join()
		begin(small, 100)
		clients := []*client{join()}
		begin(clients[0], message-1)
		for len(notified) == 0 && len(clients) < 100 {
			c := join()
			begin(c, message/4*3)
			clients = append(clients, c)
			if in := s.Stats().InputBytes; in > budget+4*message {
				t.Fatalf("%s: the server keeps %d bytes of input, want at most %d", protocol, in, budget+4*message)
			}
		}
		recv(t, notified)

		// The largest holder was evicted, and the others are still served.
		whole := join()
		if protocol == "raw" {
			whole.put(rawFrame(0, make([]byte, message))...)
			whole.get(4 + message)
			clients[0].want(rawFrame(0, []byte("too much"))...)
		} else {
			whole.frame(ws.OpBinary, true, make([]byte, message))
			whole.wantFrame(ws.OpBinary, make([]byte, message))
			clients[0].wantFrame(ws.OpBinary, []byte("too much"))
		}
		if protocol == "raw" {
			small.put(make([]byte, message-100)...)
			small.get(4 + message)
		}

		for _, c := range clients {
			c.Close()
		}
		small.Close()
		whole.Close()
		waitFor(t, "the release of all input", func() bool { return s.Stats().InputBytes == 0 })
	}
}

//go:build !portable

package transport

import (
	"testing"

	"github.com/gobwas/ws"
)

// A new subscription skips the events whose time precedes it, so an early time would lose one.
func TestMessageAfterAStallDoesNotAppearOlder(t *testing.T) {
	stalled := make(chan bool, 3)
	proceed := make(chan bool)
	times := make(chan int64, 2)

	h := &hooks{}
	stallCount := 0
	h.received = func(_ ConnID, msg []byte) {
		switch {
		case string(msg) == "late":
			times <- h.l.Now()
		case stallCount < 2:
			stallCount++
			stalled <- true
			<-proceed
		}
	}
	s := serve(t, Config{Loops: 1, NewHandler: func(_ int, l Loop) Handler {
		h.l = l
		return h
	}}, nil)
	defer close(proceed)

	var clients [3]*client
	for i := range clients {
		clients[i] = connect(t, s.Addrs()[0])
		clients[i].upgrade("wamp.2.json")
	}
	send := func(text string, senders []*client) {
		for _, c := range senders {
			c.frame(ws.OpText, true, []byte(text))
		}
	}

	// The first stall makes two connections readable in one iteration.
	send("early", clients[:1])
	recv(t, stalled)
	send("early", clients[1:])
	proceed <- true

	// The second one comes between their reads.
	recv(t, stalled)
	sentAt := Nanotime()
	send("late", clients[1:])
	proceed <- true

	for range 2 {
		if at := recv(t, times); at < sentAt {
			t.Errorf("a message has a time %d ns before it was sent", sentAt-at)
		}
	}
}

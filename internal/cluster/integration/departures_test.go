package integration

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// openPages lets clients log in on a worker of the first node and subscribe to a topic of their
// own.
func openPages(w *simtest.World, worker, n int) (pages []*simtest.Client) {
	for range n {
		c := w.Join(w.Nodes[0], worker)
		c.Send(codec.AppendSubscribe(nil, simtest.Serializer, 1, fmt.Sprint("user.", c.SessionID()), wamp.Exact))
		pages = append(pages, c)
	}

	w.Advance(time.Second)
	return pages
}

// closePages disconnects 200 clients per second, and waits until no departure is delayed.
func closePages(w *simtest.World, pages []*simtest.Client) {
	for _, c := range pages {
		c.Disconnect()
		w.Advance(5 * time.Millisecond)
	}
	w.Advance(25 * time.Millisecond)
}

func TestDeparturesShareWritesOnBusyNode(t *testing.T) {
	t.Parallel()
	for worker := range 2 {
		w := simtest.NewWorld(t, 2, "a", "b")
		pages := openPages(w, worker, 100)
		link := w.Nodes[0].Peer("b").Link()
		before := link.Stats().Writes

		closePages(w, pages)

		if n := link.Stats().Writes - before; n > 50 {
			t.Errorf("worker %d: 100 departures took %d writes, want at most 50", worker, n)
		}
		if !peerKnowsAllSessions(w) {
			t.Errorf("worker %d: the peer still lists sessions that have ended", worker)
		}
	}
}

func TestDepartureWaitsOnlyIfNothingDependsOnIt(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		earlierDepartures int
		before, after     func(*simtest.World, *simtest.Client)
		wantDelay         bool
	}{
		"busy node":      {earlierDepartures: 20, wantDelay: true},
		"few departures": {earlierDepartures: 3},
		"a callee": {earlierDepartures: 20, before: func(_ *simtest.World, c *simtest.Client) {
			c.Send(codec.AppendRegister(nil, simtest.Serializer, 2, nil, "p.x"))
			c.Expect(wamp.Registered)
		}},
		"two logins follow": {earlierDepartures: 20, after: func(w *simtest.World, _ *simtest.Client) {
			w.Join(w.Nodes[0], 0)
			w.Join(w.Nodes[0], 0)
		}},
	} {
		w := simtest.NewWorld(t, 1, "a", "b")
		pages := openPages(w, 0, 1+test.earlierDepartures)
		if test.before != nil {
			test.before(w, pages[0])
		}
		closePages(w, pages[1:])

		pages[0].Disconnect()
		if test.after != nil {
			test.after(w, pages[0])
		}

		if isDelayed := !peerKnowsAllSessions(w); isDelayed != test.wantDelay {
			t.Errorf("%s: the departure is delayed: %v, want %v", name, isDelayed, test.wantDelay)
		}
	}
}

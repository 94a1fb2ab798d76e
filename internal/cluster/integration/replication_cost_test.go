package integration

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// loadPages lets clients log in on the first node and subscribe to a topic of their own, 50 per
// second.
func loadPages(w *simtest.World, n int) {
	for range n {
		c := w.Join(w.Nodes[0], 0)
		topic := fmt.Sprint("user.", c.SessionID())
		w.Advance(time.Millisecond)
		c.Send(codec.AppendSubscribe(nil, simtest.Serializer, 1, topic, wamp.Exact))
		w.Advance(19 * time.Millisecond)
	}
}

func peerKnowsAllSessions(w *simtest.World) bool {
	return w.Nodes[0].Cluster().Directory().Len() == w.Nodes[1].Cluster().Directory().Len()
}

func TestLoginAndSubscriptionShareOneWriteOnBusyNode(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b")
	link := w.Nodes[0].Peer("b").Link()
	loadPages(w, 100)
	before := link.Stats().Writes
	loadPages(w, 100)
	if n := link.Stats().Writes - before; n > 120 {
		t.Errorf("%d writes for 100 pages, want one each besides the heartbeats", n)
	}
}

func TestLoginIsNotDelayedWithoutBenefit(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(*simtest.World){
		"few logins": func(w *simtest.World) { loadPages(w, 20) },
		"lone login": func(w *simtest.World) {
			loadPages(w, 200)
			w.Advance(time.Second)
		},
		"clients that do not subscribe": func(w *simtest.World) {
			loadPages(w, 100)
			for range 3 {
				w.Join(w.Nodes[0], 0)
				w.Advance(20 * time.Millisecond)
			}
		},
	} {
		w := simtest.NewWorld(t, 1, "a", "b")
		prepare(w)
		w.Join(w.Nodes[0], 0)
		if !peerKnowsAllSessions(w) {
			t.Errorf("%s: the login is delayed", name)
		}
	}
}

func TestDelayedLoginReachesPeer(t *testing.T) {
	t.Parallel()
	for name, trigger := range map[string]func(*simtest.Client){
		"deadline":    func(c *simtest.Client) { c.World.Advance(5 * time.Millisecond) },
		"publication": (*simtest.Client).PublishOne,
		"barrier": func(c *simtest.Client) {
			n := c.Loop.Node
			n.Later(0, func() { n.Cluster().Barrier(time.Second, func(int, int) {}) })
			c.World.Run()
		},
	} {
		for worker := range 2 {
			w := simtest.NewWorld(t, 2, "a", "b")
			w.JoinHolder(w.Nodes[1], "t.x")
			loadPages(w, 100)
			c := w.Join(w.Nodes[0], worker)
			if peerKnowsAllSessions(w) {
				t.Fatal("the login is not delayed")
			}
			trigger(c)
			if !peerKnowsAllSessions(w) {
				t.Errorf("worker %d: the peer does not know the session after the %s", worker, name)
			}
		}
	}
}

func TestTableVersionIsBroadcastOnlyWhileMemberHasNoLink(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1)
	var broadcast uint64
	w.Configure = func(c *simnode.Config) {
		if c.Name == "a" {
			c.Announce = func(version uint64) { broadcast = version }
		}
	}
	w.StartCluster(1, "a", "b")
	loadPages(w, 50)
	if broadcast != 0 {
		t.Errorf("version %d was broadcast although all links are up", broadcast)
	}
	w.Isolated["b"] = true
	for _, when := range []string{"before", "after"} {
		loadPages(w, 2)
		w.Advance(3 * time.Second)
		if want := w.Nodes[0].Cluster().Gossip().Self().Version; broadcast != want {
			t.Errorf("changes %s the failure was detected: version %d was broadcast, want %d", when, broadcast, want)
		}
	}
}

package integration

import (
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/cluster/mesh"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/testing/simnode/simtest"
)

// gathered is the outcome of a request to all peers.
type gathered struct {
	responses []string
	done      int
	complete  bool
}

func requestAll(w *simtest.World, n *simtest.Node, kind wire.RequestKind, timeout time.Duration) *gathered {
	a := &gathered{}
	n.Later(0, func() {
		peer.Request{Kind: kind, Body: []byte("hello"), To: peer.SelectAll, Timeout: timeout}.Gather(n.Cluster(),
			func(response []byte) { a.responses = append(a.responses, string(response)) },
			func(complete bool) {
				a.done++
				a.complete = complete
			})
	})
	w.Run()
	return a
}

func (g *gathered) expect(t *testing.T, responses int, done int, complete bool) {
	t.Helper()
	if len(g.responses) != responses || g.done != done || (done > 0 && g.complete != complete) {
		t.Fatalf("%q, done %d times, complete: %v", g.responses, g.done, g.complete)
	}
}

// Without peers the request completes at once.
func TestRequestReachesEveryPeer(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 2, "a", "b", "c")
	a := requestAll(w, w.Nodes[0], wire.RequestPing, time.Second)
	a.expect(t, 2, 1, true)
	if a.responses[0] != "hello" {
		t.Errorf(`the peers responded to the ping with %q, want "hello" first`, a.responses)
	}
	alone := simtest.NewWorld(t, 1, "a")
	requestAll(alone, alone.Nodes[0], wire.RequestPing, time.Second).expect(t, 0, 1, true)
}

// A silent peer delays the result until the timeout, and a hidden one not at all. Either makes it
// incomplete. A late response is ignored.
func TestRequestTimeout(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b", "c")
	w.Isolated["c"] = true
	a := requestAll(w, w.Nodes[0], wire.RequestPing, 50*time.Millisecond)
	a.expect(t, 1, 0, false)
	w.Advance(49 * time.Millisecond)
	a.expect(t, 1, 0, false)
	w.Advance(time.Millisecond)
	a.expect(t, 1, 1, false)
	w.Isolated["c"] = false
	w.Advance(time.Second)
	a.expect(t, 1, 1, false)
	requestAll(w, w.Nodes[0], wire.RequestPing, time.Second).expect(t, 2, 1, true)

	w.Isolated["c"] = true
	w.Advance(2 * time.Second)
	w.SetMember(w.Nodes[0], w.Nodes[2], false)
	w.Run()
	if p := w.Nodes[0].Peer("c"); p.State() != gossip.Hidden {
		t.Fatalf("c is %v", p.State())
	}
	requestAll(w, w.Nodes[0], wire.RequestPing, time.Second).expect(t, 1, 1, false)
}

// Requests fail together with the calls, long before their timeout.
func TestRequestFailsWhenThePathIsLost(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b")
	w.Isolated["b"] = true
	a := requestAll(w, w.Nodes[0], wire.RequestPing, time.Hour)
	w.Advance(5 * time.Second)
	a.expect(t, 0, 1, false)
}

// A new incarnation replaces its links, so the responses to its earlier requests cannot arrive.
func TestRequestFailsWhenTheLinkIsReplaced(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b")
	w.Isolated["b"] = true
	n := w.Nodes[0]
	a := requestAll(w, n, wire.RequestPing, time.Hour)
	n.Later(0, func() {
		n.Cluster().Mesh().ResetConnections()
		n.Peer("b").Link().Restart()
	})
	w.Run()
	a.expect(t, 0, 1, false)
}

func TestUnknownRequestKindFailsAtOnce(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b")
	requestAll(w, w.Nodes[0], 200, time.Hour).expect(t, 0, 1, false)
}

func TestRequestsInFlightAreBounded(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b")
	w.Isolated["b"] = true
	n := w.Nodes[0]
	refused := 0
	n.Later(0, func() {
		for range 100 { // these do not count
			n.Peer("b").Link().Call(wire.RequestLongPoll, nil, time.Second, func([]byte, error) {})
		}
		for range mesh.MaxRequests + 5 {
			n.Peer("b").Link().Call(wire.RequestPing, nil, time.Second, func(_ []byte, err error) {
				if err != nil {
					refused++
				}
			})
		}
	})
	w.Run()
	if refused != 5 {
		t.Errorf("%d were refused", refused)
	}
	w.Advance(time.Second)
	if refused != mesh.MaxRequests+5 || n.Cluster().Mesh().Stats().Requests != 0 {
		t.Errorf("%d have ended, %d wait", refused, n.Cluster().Mesh().Stats().Requests)
	}
}

// Nodes compare their settings every few seconds. That must not show in the metrics of the clients'
// traffic.
func TestBackgroundRequestIsNotCountedAsData(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b")
	counts := func() [4]uint64 {
		a := w.Nodes[0].Peer("b").Link().Stats()
		b := w.Nodes[1].Peer("a").Link().Stats()
		return [4]uint64{a.DataOut, a.DataIn, b.DataOut, b.DataIn}
	}
	before := counts()
	requestAll(w, w.Nodes[0], wire.RequestSettingsChecksums, time.Second).expect(t, 1, 1, true)
	if after := counts(); after != before {
		t.Errorf("the frame counts have changed from %v to %v", before, after)
	}
}

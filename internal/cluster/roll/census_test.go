package roll

import (
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/cluster/peer"
)

// Membership may introduce a node later than a peer's roll or the own disk does.
func TestNodeOnTheRollIsAwaitedFromWhenThisNodeCanReachIt(t *testing.T) {
	old := encode(entry{name: "c", epoch: 1, status: status{incarnation: 1}, changedAt: -int64(time.Hour)})
	for name, steps := range map[string][]string{"from a peer": {"join", "merge"}, "from the disk": {"merge", "join"}} {
		n := newNode("a")
		for _, step := range steps {
			n.now += int64(time.Minute)
			if step == "merge" {
				n.Merge(old)
			} else {
				n.peers = []peer.Info{{Name: "b", State: gossip.Reachable, IsEstablished: true}}
				n.PeersChanged()
			}
			n.Tick()
		}
		if c := n.NodeSummary(); !c.AwaitsJoiningNode || len(c.AbsentNodes) > 0 {
			t.Errorf("%s: at once, the census is %+v", name, c)
		}
		n.now += joiningNodeTimeout
		if c := n.NodeSummary(); c.AwaitsJoiningNode || len(c.AbsentNodes) != 1 {
			t.Errorf("%s: after the wait, the census is %+v", name, c)
		}
	}
}

// A node that has never linked to a leaving one gets its last entry only from a peer.
func TestRollIsExchangedWhenANodeBecomesAbsent(t *testing.T) {
	n := newNode("a")
	n.now = int64(time.Second)
	n.peers = []peer.Info{{Name: "b", State: gossip.Reachable, IsEstablished: true}}
	n.Merge(encode(entry{name: "c", epoch: 1, status: status{incarnation: 1, hasDisk: true}}))
	n.Tick()
	n.peerContacts["b"].confirmedLocalChangeCount = n.localChangeCount
	n.now += int64(time.Minute)
	n.NodeSummary()
	if n.PeersAreUpToDate() {
		t.Error("no exchange is due")
	}
}

// Otherwise a new node that has never met the peer would wait for it, and then report it as
// unreachable.
func TestRollIsExchangedWhenAPeerLeavesAfterItsHandover(t *testing.T) {
	n := newNode("a")
	n.peers = []peer.Info{
		{Name: "new", State: gossip.Reachable, IsEstablished: true},
		{Name: "leaving", State: gossip.Reachable, IsEstablished: true},
	}
	n.Merge(encode(entry{name: "leaving", epoch: 2, status: status{state: handedOver}}))
	n.Tick()
	n.peerContacts["new"].confirmedLocalChangeCount = n.localChangeCount
	n.peers[1].State = gossip.Tombstoned
	n.PeersChanged()
	n.Tick()
	if n.PeersAreUpToDate() {
		t.Error("no exchange is due")
	}
}

// The entries of two nodes that crashed long ago have expired. They must not count as two new
// crashes when the nodes return.
func TestCrashedNodesThatReturnAreAwaited(t *testing.T) {
	n := newNode("a")
	n.now = int64(time.Hour)
	n.peers = []peer.Info{
		{Name: "b", State: gossip.Purged, Unrouted: true, Refusing: true},
		{Name: "c", State: gossip.Purged, Unrouted: true, Refusing: true},
	}
	n.PeersChanged()
	n.Tick()
	for i := range n.peers {
		n.peers[i].State = gossip.Hidden
		n.peers[i].Alive = true
	}
	n.PeersChanged()
	if c := n.NodeSummary(); !c.AwaitsJoiningNode || !c.HasAllEvents(false) {
		t.Errorf("the census is %+v", c)
	}
}

// Without its entry, a peer that is cut off would count as absent again. The resulting exchange of
// rolls would fetch the entry from a node on which it expires a moment later, and the two would
// repeat that, with a repair of all topics each time.
func TestReleasedEntryLastsAsLongAsItsPeer(t *testing.T) {
	n := newNode("a")
	n.peers = []peer.Info{
		{Name: "b", Incarnation: gossip.Incarnation{Epoch: 5}, State: gossip.Purged, Link: "none", Unrouted: true},
	}
	n.Merge(encode(entry{name: "b", epoch: 6, status: status{incarnation: 5, state: holdsNoEvents}}))
	n.Tick()
	repairs := n.LostPeerCount()

	n.now += int64(11 * time.Minute)
	n.Tick()
	if summary := n.NodeSummary(); !summary.HasAllEvents(false) || n.LostPeerCount() != repairs {
		t.Errorf("absent nodes: %q; %d further repairs", summary.AbsentNodes, n.LostPeerCount()-repairs)
	}

	n.peers = nil
	n.PeersChanged()
	n.Tick()
	if e := n.entryByName("b"); e != nil {
		t.Errorf("the entry outlasts its peer: %+v", *e)
	}
}

func TestOlderReleaseDoesNotEndTheWaitForARefusingNode(t *testing.T) {
	n := newNode("a")
	n.config.HasSeenClose = func(string) bool { return false }
	n.peers = []peer.Info{
		{
			Name:          "b",
			Incarnation:   gossip.Incarnation{Epoch: 1},
			State:         gossip.Hidden,
			Unrouted:      true,
			IsEstablished: true,
		},
	}
	n.Merge(encode(entry{name: "b", epoch: 1, status: status{incarnation: 1, state: processEnded}}))
	if n.NodeSummary().HasAllEvents(false) {
		t.Error("reads are complete, although only a peer's refused connection suggests a crash")
	}
}

func TestReadsWaitForADistantJoiningNode(t *testing.T) {
	const roundTrip = int64(300 * time.Millisecond)

	n := newNode("a")
	n.now = int64(time.Second)
	n.peers = []peer.Info{{Name: "b", Alive: true, State: gossip.Hidden}}
	n.PeersChanged()
	n.Tick()

	n.now += 8 * roundTrip
	n.Tick()
	if c := n.NodeSummary(); !c.AwaitsJoiningNode || !c.HasAllEvents(false) {
		t.Errorf("while the link is being set up, the census is %+v", c)
	}
}

package roll

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/route/wire"
)

// node is a Roll with its Host. Its peers never respond.
type node struct {
	*Roll
	now   int64
	peers []peer.Info
}

func newNode(name string) *node {
	n := new(node)
	n.Roll = New(Config{
		Name:           name,
		LeaveGrace:     30 * time.Second,
		EntryRetention: 10 * time.Minute,
		HasRepaired:    func([]Process) bool { return true },
	}, n)
	n.config.HasSeenClose = func(string) bool { return true }
	n.SetIncarnation(1)
	n.SetLocalNode(LocalNode{Incarnation: 1, MayHoldEvents: true})
	return n
}

func (n *node) Now() int64                           { return n.now }
func (n *node) OnCaughtUp()                          {}
func (n *node) PeerInfos(yield func(peer.Info) bool) { slices.Values(n.peers)(yield) }

func (n *node) Call(string, wire.RequestKind, []byte, time.Duration, func([]byte, error)) {}

func (n *node) PeerInfo(name string) (peer.Info, bool) {
	if i := slices.IndexFunc(n.peers, func(p peer.Info) bool { return p.Name == name }); i >= 0 {
		return n.peers[i], true
	}
	return peer.Info{}, false
}

func encode(entries ...entry) []byte {
	b := appendFormatVersion(nil)
	for _, e := range entries {
		b = appendEntry(b, e, 0)
	}
	return b
}

func TestRollsMergeInAnyOrder(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var copies [][]byte
		for range 12 {
			s := status{incarnation: random.Uint64N(2), state: nodeState(random.IntN(4))}
			copies = append(copies,
				encode(entry{name: fmt.Sprint(random.IntN(3)), epoch: random.Uint64N(3), status: s}))
		}
		a := newNode("self")
		b := newNode("self")
		for i, j := range random.Perm(len(copies)) {
			a.Merge(copies[i])
			b.Merge(copies[j])
		}
		if !bytes.Equal(a.AppendEncoded(nil), b.AppendEncoded(nil)) {
			t.Fatalf("%+v differs from %+v", a.entries, b.entries)
		}
	}
}

func TestCensusOfOnePeer(t *testing.T) {
	const waited = 3 * time.Second
	holds := &entry{name: "b", epoch: 1, status: status{incarnation: 1}}
	stores := &entry{name: "b", epoch: 1, status: status{incarnation: 1, hasDisk: true}}
	left := &entry{name: "b", epoch: 2, status: status{incarnation: 1, hasDisk: true, state: handedOver}}
	presumedDead := &entry{name: "b", epoch: 1, status: status{incarnation: 1, state: holdsNoEvents}}
	for _, c := range []struct {
		name  string
		entry *entry
		peer  peer.Info
		after time.Duration
		want  string
	}{
		{"reachable", holds, peer.Info{State: gossip.Reachable, IsEstablished: true}, 0, "asked complete"},
		{"just started", holds, peer.Info{State: gossip.Hidden, Alive: true}, 0, "arriving complete"},
		{"never linked", holds, peer.Info{State: gossip.Hidden, Alive: true}, waited, "absent"},
		{"crashed before any roll has arrived", nil, peer.Info{State: gossip.Hidden, Refusing: true}, waited, "absent"},
		{"shut down before any roll has arrived", nil, peer.Info{State: gossip.Tombstoned}, waited, "absent"},
		{"suspect", holds, peer.Info{State: gossip.Suspect, IsEstablished: true}, waited, "absent"},
		{
			"crashed", holds, peer.Info{State: gossip.Hidden, Refusing: true, Unrouted: true, IsEstablished: true},
			waited,
			"excused",
		},
		{
			"crashed long ago", holds,
			peer.Info{State: gossip.Gone, Refusing: true, Unrouted: true, IsEstablished: true},
			time.Hour, "complete",
		},
		{
			"crashed with a store", stores, peer.Info{
				State:         gossip.Gone,
				Refusing:      true,
				Unrouted:      true,
				IsEstablished: true,
			}, time.Hour, "absent excused",
		},
		{
			"reachable, but given up by a node behind a firewall", presumedDead,
			peer.Info{State: gossip.Reachable, IsEstablished: true}, 0, "asked complete",
		},
		{
			"suspect, and given up by that node", presumedDead, peer.Info{State: gossip.Suspect, IsEstablished: true},
			0,
			"absent",
		},
		{"exited", holds, peer.Info{State: gossip.Tombstoned, IsEstablished: true}, 0, "complete"},
		{"exited with a store", stores, peer.Info{State: gossip.Tombstoned, IsEstablished: true}, 0, "absent excused"},
		{
			"handed over, goodbye lost", left, peer.Info{State: gossip.Hidden, Unrouted: true, IsEstablished: true},
			waited,
			"complete",
		},
		{"in a handshake", stores, peer.Info{State: gossip.Reachable}, 0, "asked complete"},
	} {
		n := newNode("a")
		c.peer.Name = "b"
		c.peer.Incarnation.Epoch = max(c.peer.Incarnation.Epoch, 1)
		n.peers = []peer.Info{c.peer}
		if c.entry != nil {
			n.Merge(encode(*c.entry))
		}
		n.Tick()
		n.now += int64(c.after)
		if got := describe(n.NodeSummary()); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func describe(c *NodeSummary) string {
	var words []byte
	add := func(word string, applies bool) {
		if applies {
			words = append(words, " "+word...)
		}
	}
	add("asked", len(c.Holders) > 0)
	add("arriving", c.AwaitsJoiningNode)
	add("absent", len(c.AbsentNodes) > 0)
	add("excused", c.HasAllEvents(false) && !c.HasAllEvents(true))
	add("complete", c.HasAllEvents(true))
	return string(bytes.TrimSpace(words))
}

func TestReleasedEntriesExpireAlthoughTheyKeepBeingPassedOn(t *testing.T) {
	n := newNode("a")
	n.Merge(encode(entry{name: "gone", status: status{state: holdsNoEvents}}))
	for range 11 {
		n.now += int64(time.Minute)
		n.Tick()
		successor := newNode("a")
		successor.Merge(n.AppendEncoded(nil))
		n = successor
	}
	if n.KnowsOtherNodes() {
		t.Errorf("after 11 minutes of handovers, the roll has %+v, want the released entry expired", n.entries)
	}
}

func TestFullRollDropsReleasedEntriesFirst(t *testing.T) {
	n := newNode("a")
	n.Merge(encode(entry{name: "absent", changedAt: -int64(time.Hour)}))
	for i := range 2 * maxEntries {
		n.Merge(encode(entry{name: fmt.Sprint(i), status: status{state: handedOver}}))
	}
	n.now += joiningNodeTimeout
	if len(n.entries) != maxEntries || !slices.Equal(n.NodeSummary().AbsentNodes, []string{"absent"}) {
		t.Errorf("%d entries, of which %q are absent", len(n.entries), n.NodeSummary().AbsentNodes)
	}
}

// FuzzMerge checks that a node stays on its roll and can pass it on, whatever a peer or a disk
// gives it.
func FuzzMerge(f *testing.F) {
	f.Add(encode(entry{name: "a", epoch: maxEpoch, status: status{incarnation: maxEpoch, state: holdsNoEvents}},
		entry{name: "b"}))
	f.Fuzz(func(t *testing.T, encoded []byte) {
		n := newNode("a")
		n.Merge(encoded)
		n.Tick()
		if own := n.entryByName("a"); own == nil || own.state != mayHoldEvents ||
			!newNode("b").Merge(n.AppendEncoded(nil)) {
			t.Errorf("after the merge, the roll has %+v, "+
				"want node a as a possible holder and a state that peers accept", n.entries)
		}
	})
}

func holding(name string, epoch uint64) entry {
	return entry{name: name, epoch: epoch, status: status{incarnation: epoch, hasDisk: true}}
}

func TestForgetOverridesALaterEntryThatAnotherNodeBringsBack(t *testing.T) {
	left := holding("gone", 1000)
	left.state = handedOver
	for name, stored := range map[string]entry{
		"awaited":     holding("gone", 1000),
		"handed over": left,
		"unlisted":    holding("other", 1000),
	} {
		n := newNode("a")
		n.MergeStored(encode(stored))
		n.ForgetNode("gone")
		const yearsAhead = 4_000_000_000_000
		n.Merge(encode(holding("gone", yearsAhead)))
		if n.AwaitsNode("gone") {
			t.Errorf("%s: an incarnation from before the forget is awaited", name)
		}
		returned := newNode("gone") // with a clock that is far behind
		returned.Merge(n.AppendEncoded(nil))
		n.Merge(returned.AppendEncoded(nil))
		if !n.AwaitsNode("gone") {
			t.Errorf("%s: an incarnation from after the forget is not awaited", name)
		}
	}
}

func TestOldForgetDoesNotHideALaterProcessFromItsPeer(t *testing.T) {
	a := newNode("a")
	b := newNode("b")
	a.Merge(encode(holding("c", 1000)))
	a.ForgetNode("c")
	b.Merge(encode(holding("c", 2000)))
	for _, state := range []gossip.PeerState{gossip.Reachable, gossip.Hidden} {
		b.peers = []peer.Info{
			{Name: "c", State: state, Incarnation: gossip.Incarnation{Epoch: 2000}, IsEstablished: true},
		}
		b.PeersChanged()
		b.Tick()
	}
	b.Merge(a.AppendEncoded(nil))
	a.Merge(b.AppendEncoded(nil))
	if !a.AwaitsNode("c") || !b.AwaitsNode("c") {
		t.Errorf("the rolls are %+v and %+v", a.entries, b.entries)
	}
}

func TestReleasedNodeDoesNotCountAsKnown(t *testing.T) {
	n := newNode("a")
	released := holding("b", 1)
	released.state = handedOver
	n.MergeStored(encode(released))
	if n.KnowsOtherNodes() {
		t.Error("a node whose seeds are silent would report complete reads")
	}
}

func TestLossOfANodeThatWasNeverLinkedStartsARepair(t *testing.T) {
	dead := holding("b", 1)
	left := holding("b", 1)
	dead.state = processEnded
	left.state = handedOver
	for name, c := range map[string]struct {
		change func(*node)
		isLoss bool
	}{
		"dead":        {func(n *node) { n.Merge(encode(dead)) }, true},
		"restarted":   {func(n *node) { n.Merge(encode(holding("b", 2))) }, true},
		"forgotten":   {func(n *node) { n.ForgetNode("b") }, true},
		"silent":      {func(n *node) { n.now += joiningNodeTimeout }, true},
		"handed over": {func(n *node) { n.Merge(encode(left)) }, false},
	} {
		n := newNode("a")
		n.Merge(encode(holding("b", 1)))
		n.Tick()
		before := n.LostPeerCount()
		c.change(n)
		n.Tick()
		if (n.LostPeerCount() > before) != c.isLoss {
			t.Errorf("%s: the count of losses goes from %d to %d", name, before, n.LostPeerCount())
		}
	}
}

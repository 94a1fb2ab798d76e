package simnode

import (
	"kleeblatt/broker/eventstore"
	"kleeblatt/crdt"
	"kleeblatt/gossip"
	"kleeblatt/internal/cluster"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport/link"
)

// View is a snapshot of a node.
type View struct {
	Ready      bool
	Reason     string // why the node is not ready, a caveat to its readiness, or cluster.ReasonReady
	Self       gossip.PartStatus
	Digest     [16]byte // the digest of the node's routing tables
	Peers      []PeerView
	Gossip     gossip.Stats
	Rebirths   uint64
	Alarms     uint64 // counts the inconsistencies that the node has found in the routing tables
	Refused    uint64 // counts links that could not be set up
	Unknown    uint64 // counts routing table entries that the node could not use
	Dropped    uint64 // counts frames for other nodes that no link accepted
	Collisions uint64 // counts collisions of subscription and registration ids
	Tables     tables.RegistrationStats
	Retention  tables.RetentionStats
	Waiting    int64 // the number of bytes in the executors' mailboxes
	Backlog    gossip.Backlog
	Settled    bool // the workers route by everything that gossip has delivered
}

// PeerView is a snapshot of one peer. Its Machine is the live link, for reading only.
type PeerView struct {
	peer.Info
	*link.Machine
	State     gossip.PeerState
	Path      link.State
	Kind      string // the kind of the link's path: tcp, unix, relay or none
	Lingers   bool   // events still go to the peer, although the node's other routes to it are removed
	Full      bool   // a lane of the link has a full window or no flow-control credit
	Suspected uint64 // counts how often the link has suspected the peer
}

// View returns a snapshot. It must not be called from a handler.
func (n *Node) View() View {
	c := n.Cluster()
	ready := n.Readiness()
	g := c.Gossip()
	t := c.Tables()
	counters := c.Counters()
	v := View{
		Ready: ready.Ready, Reason: ready.Reason, Self: g.Self(), Digest: g.DigestRoot(), Gossip: g.Stats(),
		Backlog:  g.Backlog(),
		Rebirths: counters.Rebirths, Alarms: counters.Inconsistencies, Dropped: counters.Dropped,
		Refused: counters.Rejected + c.Mesh().Stats().Refused,
		Unknown: t.Unknown(), Collisions: t.Collisions(), Tables: t.Stats(), Retention: c.Retention().Stats(),
	}
	v.Settled = c.Settled() && v.Backlog.Tellings == 0
	for i := range n.workers {
		v.Waiting += n.Backlog(i)
	}
	for p := range c.Peers {
		v.Peers = append(v.Peers, viewOf(p))
	}
	return v
}

// EachPeer calls f with each peer, in the order of their slots. Its argument is valid during the
// call.
func (n *Node) EachPeer(f func(*PeerView)) {
	var v PeerView
	for p := range n.Cluster().Peers {
		v = viewOf(p)
		f(&v)
	}
}

// PeerView returns the peer with a name.
func (n *Node) PeerView(name string) (v PeerView, found bool) {
	if p := n.Cluster().Peer(name); p != nil {
		return viewOf(p), true
	}
	return v, false
}

func viewOf(p *cluster.Peer) PeerView {
	l := p.Link()
	info := p.Info()
	kind, _ := l.Path()
	return PeerView{
		Info:      info,
		Machine:   l.Link(),
		State:     info.State,
		Path:      l.State(),
		Kind:      kind,
		Lingers:   p.Lingers(),
		Full:      l.Full(),
		Suspected: l.Suspected(),
	}
}

// EachLane calls f with the state of each lane of the link to the peer in a slot.
func (n *Node) EachLane(slot route.NodeSlot, f func(lane int, x link.LaneStatus)) {
	for p := range n.Cluster().Peers {
		if l := p.Link().Link(); p.Info().Slot == slot {
			for i := range l.Lanes() {
				f(i, l.Lane(i))
			}
		}
	}
}

// Self returns the status of the node's own set.
func (n *Node) Self() gossip.PartStatus { return n.Cluster().Gossip().Self() }

// Settled reports whether the node has everything that its reachable peers have announced.
func (n *Node) Settled() bool { return n.Cluster().Gossip().Settled() }

// OwnDelta returns the changes of the node's own set after a version, or false if its log does not
// reach back that far.
func (n *Node) OwnDelta(from uint64) (crdt.Delta, bool) { return n.Cluster().Gossip().OwnDelta(from) }

// EachNode calls f with the status of each peer's set, in the order of their names.
func (n *Node) EachNode(f func(gossip.PartStatus)) { n.Cluster().Gossip().EachNode(f) }

// Elements returns the entries of a node's set. The caller must not change or retain them.
func (n *Node) Elements(owner string) []crdt.Entry { return n.Cluster().Gossip().Elements(owner) }

// Realm returns the routing snapshot of a realm, or nil.
func (n *Node) Realm(name string) *route.Snapshot {
	if r := n.realms.Get(name); r != nil {
		return r.Cell.Load()
	}
	return nil
}

// EachKept calls f with each subscription whose events the node keeps.
func (n *Node) EachKept(f func(match wamp.Match, topic string)) {
	n.Cluster().Roster().EachTopic(func(s eventstore.Subscription) { f(s.Match, s.Topic) })
}

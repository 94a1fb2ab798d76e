package session

import (
	"slices"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp/codec"
)

const (
	// NearWaitLimit is the longest time that a response waits for the near peers, or a request for
	// its session's subscriptions.
	NearWaitLimit = int64(250 * time.Millisecond)
	// PromptResponseTime is how long a near peer may take to respond before it is overdue.
	PromptResponseTime = int64(40 * time.Millisecond)
	// syncRetryDelay is how soon an overdue sync request is repeated, because a link can lose it.
	syncRetryDelay = int64(time.Second)
)

// The levels of InPeerAwaited.
const (
	PeerIsFar uint8 = iota
	PeerIsAwaited
	PeerIsSkipped // it is near, but overdue or without a link
)

// NearWaits holds the parts that make a cluster behave like one node: see "Near peers" in doc.go.
type NearWaits struct {
	Peers     NearPeers
	Responses HeldResponses
}

func (n *NearWaits) init(c *Core) {
	n.Peers = NearPeers{core: c}
	n.Responses = HeldResponses{core: c, peers: &n.Peers}
}

// Advance ends the waits that are over. The worker calls it when the event store has made progress.
func (n *NearWaits) Advance() {
	n.Peers.sendTableRequest()
	n.Peers.checkOverdue()
	n.Responses.OpenGates()
}

// OnPeerChanged handles InPeerAwaited. It re-evaluates all waits at the end of the loop iteration.
func (n *NearWaits) OnPeerChanged(node, level uint8) {
	p := &n.Peers
	p.awaited.Remove(node)
	p.skipped.Remove(node)
	if level == PeerIsAwaited && !p.IsStopped {
		p.awaited.Add(node)
	} else if level == PeerIsSkipped && !p.IsStopped {
		p.skipped.Add(node)
	}

	p.core.ScheduleStoreTick(p.core.Now)
}

// OnTablesConfirmed handles InTablesConfirmed.
func (n *NearWaits) OnTablesConfirmed(serial uint64, isComplete bool) {
	n.Peers.endedTableSerial = serial
	if isComplete {
		n.Peers.completeTableSerial = serial
	}
	n.Responses.OpenGates()
}

// Stop ends all waits for good, because the node is about to stop.
func (n *NearWaits) Stop() {
	n.Peers.IsStopped = true
	n.Peers.awaited = topics.NodeSet{}
	n.Peers.skipped = topics.NodeSet{}
}

// NearWait is a wait until some peers have applied what the worker had done before it began. The
// zero value is a wait that is over.
type NearWait struct {
	deadline int64
	// A wait that concerns only table changes has a tableSerial, and none of the other fields.
	tableSerial   uint64
	nodes         topics.NodeSet
	serial        wire.ConfirmationSerial
	awaitsOwnNode bool // the other workers of this node have to confirm too
}

func (n *NearWait) IsPending() bool { return n.deadline != 0 }

// NearPeers starts and ends waits for the near peers. It reports which of them are overdue, and the
// cluster loop decides which ones to skip. A wait that lacks a near peer counts as a timeout.
type NearPeers struct {
	core  *Core
	store Confirmer

	awaited, skipped topics.NodeSet
	overdue          []overdueSync // one for each peer that this worker has marked
	IsStopped        bool

	// These are serials of route.OpConfirmTables. The waits of one loop iteration share one. It is
	// complete if no peer was skipped.
	dueTableSerial, sentTableSerial, endedTableSerial, completeTableSerial uint64
}

// overdueSync is a sync request to which a peer has not responded promptly.
type overdueSync struct {
	node    uint8
	serial  wire.ConfirmationSerial
	retryAt int64
}

// UsesNearWaits reports whether neither a SUBSCRIBE or REGISTER nor its realm sets a barrier, or
// turns it off.
func UsesNearWaits(realm *route.Realm, o *codec.Options) bool {
	return o.Has&codec.OptBarrier == 0 && realm.BarrierMillis == 0 && !realm.BarrierIsOff
}

// All returns the near peers.
func (p *NearPeers) All() topics.NodeSet {
	nodes := p.awaited
	nodes.Or(p.skipped)
	return nodes
}

// AwaitsAll reports whether every reachable peer is near, and none is skipped.
func (p *NearPeers) AwaitsAll() bool {
	all := p.store.SyncPeers()
	return intersection(all, p.awaited) == all
}

// begin starts a wait for the awaited ones among the given nodes.
func (p *NearPeers) begin(nodes topics.NodeSet) NearWait {
	if !intersection(nodes, p.skipped).Empty() {
		p.core.Stats.NearWaitTimeouts++
	}

	nodes = p.store.Unsynced(p.store.NextSync(), intersection(nodes, p.awaited))
	if nodes.Empty() {
		return NearWait{}
	}

	now := p.core.Now
	return NearWait{nodes: nodes, serial: p.store.RequestSyncFrom(now, nodes), deadline: now + NearWaitLimit}
}

// BeginForAll starts a wait for all awaited peers.
func (p *NearPeers) BeginForAll() NearWait { return p.begin(p.All()) }

// beginForTables starts a wait until the awaited peers have applied this worker's table changes.
func (p *NearPeers) beginForTables() NearWait {
	if !p.RequestTableConfirmation() {
		return p.begin(p.skipped)
	}
	return NearWait{tableSerial: p.dueTableSerial, deadline: p.core.Now + NearWaitLimit}
}

// RequestTableConfirmation reports whether any peer is awaited. The request alone lets the cluster
// loop notice an overdue peer during a longer wait, so that the peer does not delay a client again.
func (p *NearPeers) RequestTableConfirmation() bool {
	if p.awaited.Empty() {
		return false
	}

	p.dueTableSerial = p.sentTableSerial + 1
	p.core.ScheduleStoreTick(p.core.Now)
	return true
}

func (p *NearPeers) sendTableRequest() {
	if p.sentTableSerial < p.dueTableSerial {
		p.sentTableSerial = p.dueTableSerial
		p.core.NotifyTables(route.Op{Kind: route.OpConfirmTables, Session: p.sentTableSerial})
	}
}

// BeginForSubscribers starts a wait for the given nodes, and for those that have got a publication.
// In a cluster, that includes this node's other workers with subscribers. A busy one can otherwise
// read a later publication from a link before it reads this one from its mailbox.
func (p *NearPeers) BeginForSubscribers(nodes, subscriberNodes topics.NodeSet, workers topics.WorkerSet) NearWait {
	c := p.core
	nodes.Or(subscriberNodes)
	wait := p.begin(nodes)

	if workers&^c.SelfWorkerSet != 0 && !p.awaited.Empty() {
		wait.awaitsOwnNode = true
		wait.serial = p.store.RequestLocalSync(c.Now)
		wait.deadline = c.Now + NearWaitLimit
	}
	return wait
}

// TryEnd ends a wait if its peers have confirmed it or its limit has passed, and reports whether it
// is over. Otherwise it marks the overdue peers, and schedules a tick of the event store.
func (p *NearPeers) TryEnd(wait *NearWait) bool {
	if !wait.IsPending() {
		return true
	}

	c := p.core
	missing := p.store.Unsynced(wait.serial, intersection(wait.nodes, p.awaited))
	lacksOwnNode := wait.awaitsOwnNode && !p.store.LocalSyncConfirmed(wait.serial)
	isWaiting := !p.IsStopped && (!missing.Empty() || lacksOwnNode || wait.tableSerial > p.endedTableSerial)
	if isWaiting && c.Now < wait.deadline {
		if overdueAt := wait.deadline - NearWaitLimit + PromptResponseTime; c.Now < overdueAt {
			c.ScheduleStoreTick(overdueAt)
		} else {
			p.mark(missing, wait.serial)
			c.ScheduleStoreTick(wait.deadline)
		}
		return false
	}

	lacksTables := wait.tableSerial > p.completeTableSerial && !p.IsStopped
	if isWaiting || lacksTables || !intersection(wait.nodes, p.skipped).Empty() {
		c.Stats.NearWaitTimeouts++
	}
	*wait = NearWait{}
	return true
}

// mark reports that some peers are overdue, until they have responded to a sync request.
func (p *NearPeers) mark(nodes topics.NodeSet, serial wire.ConfirmationSerial) {
	c := p.core
	for _, o := range p.overdue {
		nodes.Remove(o.node)
	}

	for node := range nodes.Each {
		p.overdue = append(p.overdue, overdueSync{node, serial, c.Now + syncRetryDelay})
		c.ScheduleStoreTick(c.Now + syncRetryDelay)
		c.NotifyTables(route.Op{Kind: route.OpMarkPeer, Node: route.NodeSlot(node)})
	}
}

// checkOverdue removes the mark of each peer that has responded, or is no longer reachable.
func (p *NearPeers) checkOverdue() {
	c := p.core
	for i := len(p.overdue) - 1; i >= 0; i-- {
		o := &p.overdue[i]
		var node topics.NodeSet
		node.Add(o.node)
		if p.store.Unsynced(o.serial, node).Empty() {
			c.NotifyTables(route.Op{Kind: route.OpUnmarkPeer, Node: route.NodeSlot(o.node)})
			p.overdue = slices.Delete(p.overdue, i, i+1)
			continue
		}

		if c.Now >= o.retryAt {
			p.store.RequestSyncFrom(c.Now, node)
			o.retryAt = c.Now + syncRetryDelay
		}
		c.ScheduleStoreTick(o.retryAt)
	}
}

func intersection(a, b topics.NodeSet) topics.NodeSet {
	for i := range a {
		a[i] &= b[i]
	}
	return a
}

// Confirmer requests confirmations from other workers and nodes, and counts their responses. The
// broker's event store implements it, and documents the methods.
type Confirmer interface {
	SyncPeers() topics.NodeSet
	SetSkippedNodes(topics.NodeSet)
	NextSync() wire.ConfirmationSerial
	RequestSyncFrom(now int64, nodes topics.NodeSet) wire.ConfirmationSerial
	Unsynced(wire.ConfirmationSerial, topics.NodeSet) topics.NodeSet
	RequestLocalSync(now int64) wire.ConfirmationSerial
	LocalSyncConfirmed(wire.ConfirmationSerial) bool
}

// SetConfirmer must be called before the first step.
func (n *NearWaits) SetConfirmer(store Confirmer) { n.Peers.store = store }

package worker

import (
	"slices"
	"time"

	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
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

// nearWaits holds the parts that make a cluster behave like one node: see "Near peers" in doc.go.
type nearWaits struct {
	peers     nearPeers
	responses heldResponses
}

func (n *nearWaits) init(w *Worker) {
	n.peers = nearPeers{worker: w, store: w.eventRecovery.store}
	n.responses = heldResponses{worker: w, peers: &n.peers}
}

// advance ends the waits that are over. The worker calls it when the event store has made progress.
func (n *nearWaits) advance() {
	n.peers.sendTableRequest()
	n.peers.checkOverdue()
	n.responses.openGates()
}

// onPeerChanged handles InPeerAwaited. It re-evaluates all waits at the end of the loop iteration.
func (n *nearWaits) onPeerChanged(node, level uint8) {
	p := &n.peers
	p.awaited.Remove(node)
	p.skipped.Remove(node)
	if level == PeerIsAwaited && !p.isStopped {
		p.awaited.Add(node)
	} else if level == PeerIsSkipped && !p.isStopped {
		p.skipped.Add(node)
	}

	p.worker.scheduleStoreTick(p.worker.now)
	p.worker.inboxes.forEach(p.worker.inboxes.wake)
}

// onTablesConfirmed handles InTablesConfirmed.
func (n *nearWaits) onTablesConfirmed(serial uint64, isComplete bool) {
	n.peers.endedTableSerial = serial
	if isComplete {
		n.peers.completeTableSerial = serial
	}
	n.responses.openGates()
}

// endAll ends all waits for good, because the node is about to stop.
func (n *nearWaits) endAll() {
	w := n.peers.worker
	n.peers.isStopped = true
	n.peers.awaited = topics.NodeSet{}
	n.peers.skipped = topics.NodeSet{}

	w.inboxes.forEach(w.inboxes.advance)
	n.responses.openGates()
	w.sendReadyAcks()
}

// nearWait is a wait until some peers have applied what the worker had done before it began. The
// zero value is a wait that is over.
type nearWait struct {
	deadline int64
	// A wait that concerns only table changes has a tableSerial, and none of the other fields.
	tableSerial   uint64
	nodes         topics.NodeSet
	serial        eventstore.ConfirmationSerial
	awaitsOwnNode bool // the other workers of this node have to confirm too
}

func (n *nearWait) isPending() bool { return n.deadline != 0 }

// nearPeers starts and ends waits for the near peers. It reports which of them are overdue, and the
// cluster loop decides which ones to skip. A wait that lacks a near peer counts as a timeout.
type nearPeers struct {
	worker *Worker
	store  *eventstore.Store

	awaited, skipped topics.NodeSet
	overdue          []overdueSync // one for each peer that this worker has marked
	isStopped        bool

	// These are serials of route.OpConfirmTables. The waits of one loop iteration share one. It is
	// complete if no peer was skipped.
	dueTableSerial, sentTableSerial, endedTableSerial, completeTableSerial uint64
}

// overdueSync is a sync request to which a peer has not responded promptly.
type overdueSync struct {
	node    uint8
	serial  eventstore.ConfirmationSerial
	retryAt int64
}

// usesNearWaits reports whether neither a SUBSCRIBE or REGISTER nor its realm sets a barrier, or
// turns it off.
func usesNearWaits(realm *route.Realm, o *codec.Options) bool {
	return o.Has&codec.OptBarrier == 0 && realm.BarrierMillis == 0 && !realm.BarrierIsOff
}

// all returns the near peers.
func (p *nearPeers) all() topics.NodeSet {
	nodes := p.awaited
	nodes.Or(p.skipped)
	return nodes
}

// awaitsAll reports whether every reachable peer is near, and none is skipped.
func (p *nearPeers) awaitsAll() bool {
	all := p.store.SyncPeers()
	return intersection(all, p.awaited) == all
}

// begin starts a wait for the awaited ones among the given nodes.
func (p *nearPeers) begin(nodes topics.NodeSet) nearWait {
	if !intersection(nodes, p.skipped).Empty() {
		p.worker.stats.NearWaitTimeouts++
	}

	nodes = p.store.Unsynced(p.store.NextSync(), intersection(nodes, p.awaited))
	if nodes.Empty() {
		return nearWait{}
	}

	now := p.worker.now
	return nearWait{nodes: nodes, serial: p.store.RequestSyncFrom(now, nodes), deadline: now + NearWaitLimit}
}

// beginForAll starts a wait for all awaited peers.
func (p *nearPeers) beginForAll() nearWait { return p.begin(p.all()) }

// beginForTables starts a wait until the awaited peers have applied this worker's table changes.
func (p *nearPeers) beginForTables() nearWait {
	if !p.requestTableConfirmation() {
		return p.begin(p.skipped)
	}
	return nearWait{tableSerial: p.dueTableSerial, deadline: p.worker.now + NearWaitLimit}
}

// requestTableConfirmation reports whether any peer is awaited. The request alone lets the cluster
// loop notice an overdue peer during a longer wait, so that the peer does not delay a client again.
func (p *nearPeers) requestTableConfirmation() bool {
	if p.awaited.Empty() {
		return false
	}

	p.dueTableSerial = p.sentTableSerial + 1
	p.worker.scheduleStoreTick(p.worker.now)
	return true
}

func (p *nearPeers) sendTableRequest() {
	if p.sentTableSerial < p.dueTableSerial {
		p.sentTableSerial = p.dueTableSerial
		p.worker.notifyTables(route.Op{Kind: route.OpConfirmTables, Session: p.sentTableSerial})
	}
}

// beginForSubscribers starts a wait for the given nodes, and for those that have got a publication.
// In a cluster, that includes this node's other workers with subscribers. A busy one can otherwise
// read a later publication from a link before it reads this one from its mailbox.
func (p *nearPeers) beginForSubscribers(to *topicMatches, nodes topics.NodeSet) nearWait {
	w := p.worker
	nodes.Or(to.nodes)
	wait := p.begin(nodes)

	if to.workers&^w.selfWorkerSet != 0 && !p.awaited.Empty() {
		wait.awaitsOwnNode = true
		wait.serial = p.store.RequestLocalSync(w.now)
		wait.deadline = w.now + NearWaitLimit
	}
	return wait
}

// tryEnd ends a wait if its peers have confirmed it or its limit has passed, and reports whether it
// is over. Otherwise it marks the overdue peers, and schedules a tick of the event store.
func (p *nearPeers) tryEnd(wait *nearWait) bool {
	if !wait.isPending() {
		return true
	}

	w := p.worker
	missing := p.store.Unsynced(wait.serial, intersection(wait.nodes, p.awaited))
	lacksOwnNode := wait.awaitsOwnNode && !p.store.LocalSyncConfirmed(wait.serial)
	isWaiting := !p.isStopped && (!missing.Empty() || lacksOwnNode || wait.tableSerial > p.endedTableSerial)
	if isWaiting && w.now < wait.deadline {
		if overdueAt := wait.deadline - NearWaitLimit + PromptResponseTime; w.now < overdueAt {
			w.scheduleStoreTick(overdueAt)
		} else {
			p.mark(missing, wait.serial)
			w.scheduleStoreTick(wait.deadline)
		}
		return false
	}

	lacksTables := wait.tableSerial > p.completeTableSerial && !p.isStopped
	if isWaiting || lacksTables || !intersection(wait.nodes, p.skipped).Empty() {
		w.stats.NearWaitTimeouts++
	}
	*wait = nearWait{}
	return true
}

// mark reports that some peers are overdue, until they have responded to a sync request.
func (p *nearPeers) mark(nodes topics.NodeSet, serial eventstore.ConfirmationSerial) {
	w := p.worker
	for _, o := range p.overdue {
		nodes.Remove(o.node)
	}

	for node := range nodes.Each {
		p.overdue = append(p.overdue, overdueSync{node, serial, w.now + syncRetryDelay})
		w.scheduleStoreTick(w.now + syncRetryDelay)
		w.notifyTables(route.Op{Kind: route.OpMarkPeer, Node: route.NodeSlot(node)})
	}
}

// checkOverdue removes the mark of each peer that has responded, or is no longer reachable.
func (p *nearPeers) checkOverdue() {
	w := p.worker
	for i := len(p.overdue) - 1; i >= 0; i-- {
		o := &p.overdue[i]
		var node topics.NodeSet
		node.Add(o.node)
		if p.store.Unsynced(o.serial, node).Empty() {
			w.notifyTables(route.Op{Kind: route.OpUnmarkPeer, Node: route.NodeSlot(o.node)})
			p.overdue = slices.Delete(p.overdue, i, i+1)
			continue
		}

		if w.now >= o.retryAt {
			p.store.RequestSyncFrom(w.now, node)
			o.retryAt = w.now + syncRetryDelay
		}
		w.scheduleStoreTick(o.retryAt)
	}
}

func intersection(a, b topics.NodeSet) topics.NodeSet {
	for i := range a {
		a[i] &= b[i]
	}
	return a
}

package roll

import (
	"slices"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/route/topics"
)

// joiningNodeTimeout is how long reads wait for the link to a node that has just started or
// returned. With TLS and the exchange of the tables, that takes about seven round trips, which can
// be 300 ms each between continents.
const joiningNodeTimeout = int64(3 * time.Second)

// NodeSummary is a summary of the other nodes that may have events, and of whether they are
// reachable. It is immutable, and is replaced only if its content changes.
type NodeSummary struct {
	Holders []string // the reachable nodes that may have events
	// AwaitsJoiningNode is true if a node that is not in Holders has just started or returned, and
	// is expected to become reachable shortly.
	AwaitsJoiningNode bool
	// AbsentNodes are the nodes that stay missing until they return or an operator runs "kleeblatt
	// forget", sorted by name.
	AbsentNodes []string
	// StrandedNodes are those of AbsentNodes that have failed to hand over their events. They may
	// be running again without them.
	StrandedNodes []string
	// Hash differs between two nodes if their rolls disagree on which nodes a read must query.
	Hash uint64

	unreachableCount int // the number of unreachable nodes that may still be running
	deadCount        int
	nodesVersion     uint64 // counts the changes other than those of Hash and of the order of Holders
}

// HasAllEvents reports whether the reachable nodes together have every event of a realm that still
// exists. In a realm that is not durable, one dead node is tolerated: its memory is gone, and each
// event was stored on two nodes.
func (s *NodeSummary) HasAllEvents(durable bool) bool {
	return s.unreachableCount == 0 && (s.deadCount == 0 || (s.deadCount == 1 && !durable))
}

// HasSameNodesSince reports whether the same nodes have been reachable, joining and absent ever
// since an earlier summary.
func (s *NodeSummary) HasSameNodesSince(earlier *NodeSummary) bool {
	return s.nodesVersion == earlier.nodesVersion
}

func (s *NodeSummary) hasSameNodes(d *NodeSummary) bool {
	isNew := func(h string) bool { return !slices.Contains(d.Holders, h) }
	hasSameHolders := slices.Equal(s.Holders, d.Holders) ||
		(len(s.Holders) == len(d.Holders) && !slices.ContainsFunc(s.Holders, isNew))

	return hasSameHolders &&
		slices.Equal(s.AbsentNodes, d.AbsentNodes) &&
		slices.Equal(s.StrandedNodes, d.StrandedNodes) &&
		s.AwaitsJoiningNode == d.AwaitsJoiningNode &&
		s.unreachableCount == d.unreachableCount &&
		s.deadCount == d.deadCount
}

func (s *NodeSummary) addUnreachable(name string) {
	s.unreachableCount++
	s.AbsentNodes = append(s.AbsentNodes, name)
}

func (s *NodeSummary) addDead(name string, stored bool) {
	s.deadCount++
	if stored {
		s.AbsentNodes = append(s.AbsentNodes, name)
	}
}

// NodeSummary returns the current summary of the other nodes that may have events.
func (r *Roll) NodeSummary() *NodeSummary {
	r.refresh()
	return r.nodeSummary
}

func (r *Roll) updateNodeSummary() {
	c := new(NodeSummary)
	var arriving []string
	awaitNode := func(name string, since int64) {
		if r.deadlineHasPassed(since + joiningNodeTimeout) {
			c.addUnreachable(name)
		} else {
			arriving = append(arriving, name)
		}
	}

	for i := range r.entries {
		e := &r.entries[i]
		if e.countsAsEmpty() {
			continue
		}

		c.Hash += topics.Prefers(topics.Hash(e.name), uint64(e.state))
		switch p, known := r.host.PeerInfo(e.name); {
		case e.name == r.config.Name:
			continue
		case e.isStranded():
			c.addUnreachable(e.nodeName())
			c.StrandedNodes = append(c.StrandedNodes, e.nodeName())
		// A reachable node is queried even if its entry claims that it has ended.
		case known && p.State == gossip.Reachable:
			c.Holders = append(c.Holders, e.name)
		case e.state == processEnded:
			c.addDead(e.name, e.hasDisk)
			// The entry may rest on refused connections alone.
			if r.mayBeBehindFirewall(p) {
				c.unreachableCount++
			}
		default:
			// The time counts from when this node could first have linked to the other one.
			awaitNode(e.name, max(e.learnedAt, r.joinedAt))
		}
	}

	for p := range r.host.PeerInfos {
		e := r.entryByName(p.Name)
		contact := r.peerContacts[p.Name]
		switch {
		// The loop above has counted this peer.
		case e != nil && !e.countsAsEmpty():
			continue
		case p.Routed() && !p.IsEstablished:
			c.unreachableCount++
		case contact.isJoining:
			awaitNode(p.Name, contact.joiningSince)
		// That an earlier process has handed over says nothing about this one.
		case e == nil || e.incarnation < p.Incarnation.Epoch:
			r.countUnlistedPeer(c, p)
		case e.state == holdsNoEvents && p.Routed():
			// Some node has given the peer up, and the peer has yet to correct that.
			r.countUnlistedPeer(c, p)
		}
	}

	for name := range r.unlistedRunningNodes {
		a, isAbsent := r.absences.get(name)
		if !isAbsent {
			a.Since = r.host.Now()
		}
		awaitNode(name, max(a.Since, r.joinedAt))
	}
	r.countJoiningNodes(c, arriving)

	slices.Sort(c.AbsentNodes)
	c.AbsentNodes = slices.Compact(c.AbsentNodes)
	c.StrandedNodes = slices.Compact(c.StrandedNodes)
	r.syncAfterPeerLoss(c.AbsentNodes)

	before := r.nodeSummary
	c.nodesVersion = before.nodesVersion
	// A counter also reveals a node that has left and returned during a read, which equal lists
	// would not.
	if !c.hasSameNodes(before) {
		c.nodesVersion++
	}
	if !c.HasSameNodesSince(before) || c.Hash != before.Hash || !slices.Equal(c.Holders, before.Holders) {
		r.nodeSummary = c
	}
}

// mayBeBehindFirewall reports whether only refused connections suggest that a peer has crashed, and
// its leave_grace has not passed.
func (r *Roll) mayBeBehindFirewall(p peer.Info) bool {
	return (p.State == gossip.Suspect || (p.State == gossip.Hidden && p.Unrouted)) && !r.config.HasSeenClose(p.Name)
}

// unlistedRunningNodes yields the processes that may be running, and of which this node has only a
// process record.
func (r *Roll) unlistedRunningNodes(yield func(name string) bool) {
	for _, p := range r.processes.records {
		if p.state != running || p.Name == r.config.Name || r.peerContacts[p.Name] != nil {
			continue
		}

		e := r.entryByName(p.Name)
		isUnlisted := e == nil || (e.countsAsEmpty() && e.incarnation < p.Incarnation)
		if isUnlisted && !yield(p.Name) {
			return
		}
	}
}

// syncAfterPeerLoss schedules an exchange of rolls with all peers, and a repair, if a node has
// newly become absent and messages are no longer routed to it. One of the peers may know that the
// node has handed over its events. A node that is only suspected of having failed is ignored, so a
// false suspicion causes no traffic.
func (r *Roll) syncAfterPeerLoss(absent []string) {
	lost := slices.DeleteFunc(slices.Clone(absent), func(name string) bool {
		p, known := r.host.PeerInfo(name)
		return known && p.Routed()
	})

	if slices.ContainsFunc(lost, func(name string) bool { return !slices.Contains(r.unroutedAbsentNodes, name) }) {
		r.localChangeCount++
		r.lostPeerCount++
	}
	r.unroutedAbsentNodes = lost
}

// countUnlistedPeer counts a peer whose roll has yet to arrive.
func (r *Roll) countUnlistedPeer(c *NodeSummary, p peer.Info) {
	switch hasCrashed := p.Refusing && !p.Routed(); {
	case p.State == gossip.Reachable:
		c.Holders = append(c.Holders, p.Name)
	// Without an entry, it is unknown whether the peer has a disk. It is assumed to be configured
	// like this node.
	case hasCrashed && (r.mayServe(p) || (r.wasCutOff(p) && r.localNode.HasDisk)):
		c.addDead(p.Name, r.localNode.HasDisk)
	case p.Routed() || r.mayServe(p):
		c.addUnreachable(p.Name)
	case r.joinedAt == 0 && r.processes.get(p.Name) == nil:
		c.addUnreachable(p.Name) // membership has introduced the peer, but no roll has ever arrived
	}
}

// countJoiningNodes makes reads wait for the nodes that are about to become reachable, or counts
// them as unreachable after joiningNodeTimeout. Nodes that arrive one after another share one such
// period.
func (r *Roll) countJoiningNodes(c *NodeSummary, names []string) {
	if len(names) == 0 {
		r.joinWaitDeadline = 0
		return
	}

	if r.joinWaitDeadline == 0 {
		r.joinWaitDeadline = r.host.Now() + joiningNodeTimeout
	}
	if !r.deadlineHasPassed(r.joinWaitDeadline) {
		c.AwaitsJoiningNode = true
		return
	}

	for _, name := range names {
		c.addUnreachable(name)
	}
}

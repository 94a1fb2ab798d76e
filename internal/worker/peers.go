package worker

import (
	"slices"

	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"
)

// peerStates tracks which other nodes are unreachable, congested or late. No link counts as both
// full and stuck.
type peerStates struct {
	unreachableNodes   topics.NodeSet // the nodes that are unreachable
	nodesWithFullLink  topics.NodeSet // the nodes whose link is full, and for which senders are paused
	nodesWithStuckLink topics.NodeSet // the nodes whose full link has made no progress, so senders no longer wait
	hasPauseTimer      topics.NodeSet // the nodes for which a linkPauseTimer is set

	isLeaving [topics.MaxNodes]bool // whether each node is shutting down gracefully; 0 is this node

	lateNodes topics.NodeSet      // the nodes that keep responding late
	lateLinks map[uint8]*lateLink // has an entry for each of lateNodes

	// The state that the filters use while a callee is being selected.
	triedCallees []uint64 // the callees that have refused the call
	// the index in the tried callees that isUntried compares first, to avoid searching the whole
	// list
	nextTriedIndex                                                   int
	untriedCalleeFilter, preferredCalleeFilter, punctualCalleeFilter func(*procedures.Callee) bool
}

// init stores the methods that filter callees in fields, because creating a method value for
// each call would allocate.
func (p *peerStates) init() {
	p.untriedCalleeFilter = p.isUntried
	p.preferredCalleeFilter = p.isReachableAndUntried
	p.punctualCalleeFilter = p.isPunctualAndUntried
	p.lateLinks = map[uint8]*lateLink{}
}

func (p *peerStates) setLate(node uint8, isLate bool) {
	if isLate {
		p.lateNodes.Add(node)
		p.lateLinks[node] = new(lateLink)
	} else {
		p.lateNodes.Remove(node)
		delete(p.lateLinks, node)
	}
}

func (p *peerStates) isReachable(node uint8) bool {
	return !p.unreachableNodes.Has(node) && !p.nodesWithStuckLink.Has(node)
}

func (p *peerStates) allReachable() bool {
	return p.unreachableNodes.Empty() && p.nodesWithStuckLink.Empty()
}

// onLinkFull records that a link has become full, or that a full link makes progress. Senders wait
// for a stuck link again as soon as it moves, because it would never drain while they send at full
// speed.
func (p *peerStates) onLinkFull(node uint8) {
	if !p.unreachableNodes.Has(node) {
		p.nodesWithStuckLink.Remove(node)
		p.nodesWithFullLink.Add(node)
	}
}

func (p *peerStates) onLinkStuck(node uint8) {
	p.nodesWithFullLink.Remove(node)
	p.nodesWithStuckLink.Add(node)
}

func (p *peerStates) onLinkDrained(node uint8) {
	p.nodesWithFullLink.Remove(node)
	p.nodesWithStuckLink.Remove(node)
	if l := p.lateLinks[node]; l != nil {
		l.onDrained()
	}
}

// pickPunctualCallee selects an untried callee on a reachable node that is not late. It returns nil
// if there is none, or if no node is late.
func (p *peerStates) pickPunctualCallee(r *procedures.Registration, random uint64, tried []uint64) *procedures.Callee {
	if p.lateNodes.Empty() {
		return nil
	}

	p.triedCallees = tried
	p.nextTriedIndex = 0
	if r.Invoke == wamp.Random { // Pick would give all calls of a late callee to its successor
		return r.PickByKey(random, p.punctualCalleeFilter)
	}
	return r.Pick(random, p.punctualCalleeFilter)
}

// pickUntriedCallee selects a callee that has not been tried. It selects one on an unreachable node
// only if there is no other.
func (p *peerStates) pickUntriedCallee(r *procedures.Registration, random uint64, tried []uint64) *procedures.Callee {
	p.triedCallees = tried
	p.nextTriedIndex = 0
	if c := r.Pick(random, p.preferredCalleeFilter); c != nil {
		return c
	}
	// Only unreachable callees are left. If the chosen node is still unreachable, its link reports
	// that at once.
	return r.Pick(random, p.untriedCalleeFilter)
}

// pickRandomUntriedCallee selects a reachable callee that has not been tried, or returns nil. It
// prefers nodes that are not late. It does not advance the rotation: while all callees fail,
// several steps per call would send all calls to the same few callees.
func (p *peerStates) pickRandomUntriedCallee(
	r *procedures.Registration,
	random uint64,
	tried []uint64,
) *procedures.Callee {
	p.triedCallees = tried
	p.nextTriedIndex = 0
	if c := r.PickByKey(random, p.punctualCalleeFilter); c != nil {
		return c
	}
	return r.PickByKey(random, p.preferredCalleeFilter)
}

func (p *peerStates) isUntried(c *procedures.Callee) bool {
	// Most policies visit the callees in the order in which they were tried.
	if p.nextTriedIndex < len(p.triedCallees) && p.triedCallees[p.nextTriedIndex] == c.Session {
		p.nextTriedIndex++
		return false
	}
	return !slices.Contains(p.triedCallees, c.Session)
}

func (p *peerStates) isReachableAndUntried(c *procedures.Callee) bool {
	return p.isReachable(c.Node) && p.isUntried(c)
}

func (p *peerStates) isPunctualAndUntried(c *procedures.Callee) bool {
	return !p.lateNodes.Has(c.Node) && p.isReachableAndUntried(c)
}

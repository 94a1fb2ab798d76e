package session

import "kleeblatt/internal/route/topics"

// PeerStates tracks which other nodes are unreachable, congested or late. No link counts as both
// full and stuck.
type PeerStates struct {
	UnreachableNodes   topics.NodeSet // the nodes that are unreachable
	NodesWithFullLink  topics.NodeSet // the nodes whose link is full, and for which senders are paused
	nodesWithStuckLink topics.NodeSet // the nodes whose full link has made no progress, so senders no longer wait
	hasPauseTimer      topics.NodeSet // the nodes for which a LinkPauseTimer is set

	// Linked holds the peers whose link works at the moment. A failed peer leaves it seconds before
	// it counts as unreachable.
	Linked topics.NodeSet
	// Minority is how many nodes this one reaches, including itself, if it has lost more than that.
	// Otherwise it is 0.
	Minority int

	IsLeaving [topics.MaxNodes]bool // whether each node is shutting down gracefully; 0 is this node

	LateNodes topics.NodeSet      // the nodes that keep responding late
	lateLinks map[uint8]*lateLink // has an entry for each of LateNodes
}

func (p *PeerStates) init() {
	p.lateLinks = map[uint8]*lateLink{}
}

func (p *PeerStates) setLate(node uint8, isLate bool) {
	if isLate {
		p.LateNodes.Add(node)
		p.lateLinks[node] = new(lateLink)
	} else {
		p.LateNodes.Remove(node)
		delete(p.lateLinks, node)
	}
}

// IsReachable reports whether a node is neither lost nor behind a stuck link.
func (p *PeerStates) IsReachable(node uint8) bool {
	return !p.UnreachableNodes.Has(node) && !p.nodesWithStuckLink.Has(node)
}

// KeepsPace reports whether the link to a late node carries at least limits.min_read_rate.
func (p *PeerStates) KeepsPace(node uint8) bool { return p.lateLinks[node].keepsPace }

func (p *PeerStates) AllReachable() bool {
	return p.UnreachableNodes.Empty() && p.nodesWithStuckLink.Empty()
}

// onLinkFull records that a link has become full, or that a full link makes progress. Senders wait
// for a stuck link again as soon as it moves, because it would never drain while they send at full
// speed.
func (p *PeerStates) onLinkFull(node uint8) {
	if !p.UnreachableNodes.Has(node) {
		p.nodesWithStuckLink.Remove(node)
		p.NodesWithFullLink.Add(node)
	}
}

func (p *PeerStates) onLinkStuck(node uint8) {
	p.NodesWithFullLink.Remove(node)
	p.nodesWithStuckLink.Add(node)
}

func (p *PeerStates) onLinkDrained(node uint8) {
	p.NodesWithFullLink.Remove(node)
	p.nodesWithStuckLink.Remove(node)
	if l := p.lateLinks[node]; l != nil {
		l.onDrained()
	}
}

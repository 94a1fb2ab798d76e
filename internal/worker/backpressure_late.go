package worker

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
)

// This file decides which senders wait for the full link of a late peer. That link may never drain,
// because with slow_link: auto or drop, feeds keep it full. The other senders therefore get a share
// of the bytes that the peer acknowledges, and wait only when they have spent it. The shares add up
// to less than the link's rate, so they cannot make its backlog grow without bound.

const (
	// minTransferBytes is the payload size from which a call or result is a transfer.
	minTransferBytes = 32 << 10
	// tableChangeOverheadBytes estimates what a table change takes on a link besides its content.
	tableChangeOverheadBytes = 128
)

// linkTraffic is the kind of message for which a session may have to wait for a link.
type linkTraffic uint8

const (
	eventTraffic    linkTraffic = iota // waits until the link has drained
	smallTraffic                       // small calls and results, and table changes
	transferTraffic                    // large or progressive calls and results, and transfers of events
)

// lateLink is a worker's account of the link to a late peer.
type lateLink struct {
	// The bytes that senders may still add to the full link. They wait while that is negative.
	smallBalance, transferBalance int
	allowance                     int  // the upper bound of smallBalance
	keepsPace                     bool // the link carries at least limits.min_read_rate
}

// spend charges a message, and reports whether its sender may go on.
func (l *lateLink) spend(kind linkTraffic, bytes int) bool {
	switch kind {
	case smallTraffic:
		l.smallBalance -= bytes
	case transferTraffic:
		l.transferBalance -= bytes
	}
	return l.allows(kind)
}

func (l *lateLink) allows(kind linkTraffic) bool {
	return (kind == smallTraffic && l.smallBalance >= 0) || (kind == transferTraffic && l.transferBalance >= 0)
}

func (l *lateLink) onDrained() {
	l.smallBalance = l.allowance
	l.transferBalance = 0
}

func trafficOfCallFrame(f *wire.Frame) linkTraffic {
	isProgressive := f.Flags&wire.FlagMoreChunks != 0 || (f.Kind == wire.Reply && f.Flags&wire.FlagProgress != 0)
	if isProgressive || len(f.Payload.Raw) >= minTransferBytes {
		return transferTraffic
	}
	return smallTraffic
}

// chargeFullLink pauses a session that has sent a message to a node whose link is full, unless the
// node is late and the message fits the session's share.
func (w *Worker) chargeFullLink(slot uint32, node uint8, kind linkTraffic, bytes int) {
	if l := w.peers.lateLinks[node]; l == nil || !l.spend(kind, bytes) {
		w.pauseForFullLink(slot, node, kind)
	}
}

// chargeTableChange is chargeFullLink for a table change, which is sent to every node.
func (w *Worker) chargeTableChange(slot uint32, bytes int) {
	for n := range w.peers.nodesWithFullLink.Each {
		w.chargeFullLink(slot, n, smallTraffic, tableChangeOverheadBytes+bytes)
	}
}

// chargePublication is chargeFullLink for a publication.
func (w *Worker) chargePublication(slot uint32, node uint8, to *topicMatches, bytes int) {
	if !w.skipsNode(node) {
		w.pauseForFullLink(slot, node, eventTraffic)
		return
	}

	// A publisher of one topic is in a transfer, unless waiting would slow other subscribers down
	// to less than min_read_rate.
	otherNodes := to.nodes
	otherNodes.Remove(node)
	hasAllSubscribers := otherNodes.Empty() && to.workers.Empty()
	if w.pauses.waitRule.servesOneTopic(slot) && (hasAllSubscribers || w.peers.lateLinks[node].keepsPace) {
		w.chargeFullLink(slot, node, transferTraffic, bytes)
	}
}

// skipsNode reports whether a node is late, and publishers wait for it only in a transfer.
func (w *Worker) skipsNode(node uint8) bool {
	return w.limits.SkipLatePeers && w.peers.lateNodes.Has(node)
}

// onNodeLate handles InNodeLate.
func (w *Worker) onNodeLate(node uint8, isLate bool, bytesPerSecond int) {
	p := &w.peers
	hasChanged := isLate != p.lateNodes.Has(node)
	if hasChanged {
		p.setLate(node, isLate)
	}
	if isLate {
		minRate := w.limits.MinReadRate
		p.lateLinks[node].keepsPace = minRate != route.ReadRateNever && bytesPerSecond >= minRate
	}
	if !hasChanged || !w.limits.SkipLatePeers {
		return
	}

	w.eventRecovery.store.SetSkippedNodes(p.lateNodes)
	if isLate {
		w.resumeSendersIf(linkReceiverKey(node), func(s *pausedSender) bool { return s.traffic == eventTraffic })
		w.scheduleStoreTick(w.now)
	}
}

// onLinkAllowance handles InLinkAllowance. Small messages get half of the link's progress, and can
// save it up to the allowance. Transfers get a quarter.
func (w *Worker) onLinkAllowance(node uint8, ackedBytes, allowanceBytes int) {
	l := w.peers.lateLinks[node]
	if l == nil {
		return
	}

	share := ackedBytes / w.config.Count
	spent := max(l.allowance-l.smallBalance-share/2, 0)
	l.allowance = allowanceBytes / w.config.Count
	l.smallBalance = l.allowance - spent
	l.transferBalance = min(l.transferBalance, 0) + share/4

	w.resumeSendersIf(linkReceiverKey(node), func(s *pausedSender) bool { return l.allows(s.traffic) })
}

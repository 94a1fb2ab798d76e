package session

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

// LinkTraffic is the kind of message for which a session may have to wait for a link.
type LinkTraffic uint8

const (
	EventTraffic    LinkTraffic = iota // waits until the link has drained
	smallTraffic                       // small calls and results, and table changes
	TransferTraffic                    // large or progressive calls and results, and transfers of events
)

// lateLink is a worker's account of the link to a late peer.
type lateLink struct {
	// The bytes that senders may still add to the full link. They wait while that is negative.
	smallBalance, transferBalance int
	allowance                     int  // the upper bound of smallBalance
	keepsPace                     bool // the link carries at least limits.min_read_rate
}

// spend charges a message, and reports whether its sender may go on.
func (l *lateLink) spend(kind LinkTraffic, bytes int) bool {
	switch kind {
	case smallTraffic:
		l.smallBalance -= bytes
	case TransferTraffic:
		l.transferBalance -= bytes
	}
	return l.allows(kind)
}

func (l *lateLink) allows(kind LinkTraffic) bool {
	return (kind == smallTraffic && l.smallBalance >= 0) || (kind == TransferTraffic && l.transferBalance >= 0)
}

func (l *lateLink) onDrained() {
	l.smallBalance = l.allowance
	l.transferBalance = 0
}

// TrafficOfCallFrame classifies the frame of a call for the allowance of a late link.
func TrafficOfCallFrame(f *wire.Frame) LinkTraffic {
	isProgressive := f.Flags&wire.FlagMoreChunks != 0 || (f.Kind == wire.Reply && f.Flags&wire.FlagProgress != 0)
	if isProgressive || len(f.Payload.Raw) >= minTransferBytes {
		return TransferTraffic
	}
	return smallTraffic
}

// ChargeFullLink pauses a session that has sent a message to a node whose link is full, unless the
// node is late and the message fits the session's share.
func (c *Core) ChargeFullLink(slot uint32, node uint8, kind LinkTraffic, bytes int) {
	if l := c.Peers.lateLinks[node]; l == nil || !l.spend(kind, bytes) {
		c.PauseForFullLink(slot, node, kind)
	}
}

// ChargeTableChange is ChargeFullLink for a table change, which is sent to every node.
func (c *Core) ChargeTableChange(slot uint32, bytes int) {
	for n := range c.Peers.NodesWithFullLink.Each {
		c.ChargeFullLink(slot, n, smallTraffic, tableChangeOverheadBytes+bytes)
	}
}

// SkipsNode reports whether a node is late, and publishers wait for it only in a transfer.
func (c *Core) SkipsNode(node uint8) bool {
	return c.Limits.SkipLatePeers && c.Peers.LateNodes.Has(node)
}

// OnNodeLate handles InNodeLate.
func (c *Core) OnNodeLate(node uint8, isLate bool, bytesPerSecond int) {
	p := &c.Peers
	hasChanged := isLate != p.LateNodes.Has(node)
	if hasChanged {
		p.setLate(node, isLate)
	}
	if isLate {
		minRate := c.Limits.MinReadRate
		p.lateLinks[node].keepsPace = minRate != route.ReadRateNever && bytesPerSecond >= minRate
	}
	if !hasChanged || !c.Limits.SkipLatePeers {
		return
	}

	c.Near.Peers.store.SetSkippedNodes(p.LateNodes)
	if isLate {
		c.resumeSendersIf(linkReceiverKey(node), func(s *pausedSender) bool { return s.traffic == EventTraffic })
		c.ScheduleStoreTick(c.Now)
	}
}

// OnLinkAllowance handles InLinkAllowance. Small messages get half of the link's progress, and can
// save it up to the allowance. Transfers get a quarter.
func (c *Core) OnLinkAllowance(node uint8, ackedBytes, allowanceBytes int) {
	l := c.Peers.lateLinks[node]
	if l == nil {
		return
	}

	share := ackedBytes / c.Config.Count
	spent := max(l.allowance-l.smallBalance-share/2, 0)
	l.allowance = allowanceBytes / c.Config.Count
	l.smallBalance = l.allowance - spent
	l.transferBalance = min(l.transferBalance, 0) + share/4

	c.resumeSendersIf(linkReceiverKey(node), func(s *pausedSender) bool { return l.allows(s.traffic) })
}

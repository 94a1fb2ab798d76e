package cluster

import (
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/session"
	"kleeblatt/internal/worker"
)

// SUBSCRIBED, REGISTERED and UNREGISTERED wait for the acknowledgements that gossip sends anyway. A
// peer acknowledges a version only after it has published a snapshot with it. Each of its workers
// loads the latest snapshot for every message, so one acknowledgement speaks for all of them.

// tableConfirmation is a route.OpConfirmTables that waits for acknowledgements. A worker sends at
// most one per loop iteration, and none waits longer than a peer's allowance lasts.
type tableConfirmation struct {
	worker          int
	serial, version uint64
	overdueAt       int64
}

func (n *nearPeers) requestConfirmation(op *route.Op) {
	now := n.Now()
	n.replication.loginBatching.recordUrgentChange(now)
	n.confirmations = append(n.confirmations, tableConfirmation{
		worker:    int(op.Worker),
		serial:    op.Session,
		version:   n.replication.gossip.Self().Version,
		overdueAt: now + session.PromptResponseTime,
	})
}

// confirmTables responds to the requests whose version all awaited peers have acknowledged.
func (n *nearPeers) confirmTables() {
	for len(n.confirmations) > 0 {
		c := n.confirmations[0]
		lacking := n.peersLacking(c.version, n.awaitedPeers)
		for slot := range lacking.Each {
			n.expectAck(&n.peers.slots[slot].nearness, c.version, c.overdueAt)
		}
		if !lacking.Empty() {
			return
		}

		skipped := n.peersLacking(c.version, n.skippedPeers)
		n.workers.Send(c.worker, worker.Input{Kind: worker.InTablesConfirmed, ID: c.serial, On: skipped.Empty()})
		n.confirmations = n.confirmations[1:]
	}
}

func (n *nearPeers) peersLacking(version uint64, among topics.NodeSet) (slots topics.NodeSet) {
	for slot := range among.Each {
		if p := n.peers.slots[slot]; p != nil && !n.hasAcked(p, version) {
			slots.Add(slot)
		}
	}
	return slots
}

// hasAcked reports whether a peer routes by a version of this node's tables. A new incarnation
// counts its versions from the start.
func (n *nearPeers) hasAcked(p *Peer, version uint64) bool {
	g := n.replication.gossip
	return g.AckedVersion(p.name) >= min(version, g.Self().Version)
}

// expectAck records that a peer owes the acknowledgement of a version, unless it owes an older one.
func (n *nearPeers) expectAck(p *peerNearness, version uint64, overdueAt int64) {
	if p.ackOverdueAt == 0 {
		p.owedVersion = version
		p.ackOverdueAt = overdueAt
		n.wakeAt = machine.EarlierDeadline(n.wakeAt, overdueAt)
	}
}

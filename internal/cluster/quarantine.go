package cluster

import (
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/revocations"
	"kleeblatt/internal/cluster/roll"
	"kleeblatt/internal/route"
	"kleeblatt/internal/worker"
	"kleeblatt/transport/link"
)

// Rechecks and revocations bypass a node that was forgotten or is presumed dead. Each peer that has
// stopped waiting notifies it on their link, ahead of any further data. The node then quarantines
// its sessions, which get no data from its peers, and goes through the following stages. Another
// notice starts them again.
type quarantineStage uint8

const (
	notQuarantined      quarantineStage = iota
	awaitingRoll                        // until the peers wait for this node again, so that it misses no further call
	awaitingRevocations                 // until this node has the revocations that it has missed
	endingSessions                      // until the workers have applied them
	authorizingSessions                 // until the workers have begun to authorize all other sessions again
)

// quarantine is the cluster loop's state of a node that returns after it was forgotten.
type quarantine struct {
	*environment
	peers            *peerTable
	roll             *roll.Roll
	readiness        *readinessState
	revocations      *revocations.Replica
	revocationSweeps *revocationSweeps

	stage               quarantineStage
	lastRevocationSweep uint64        // the last sweep for which endingSessions waits
	forgottenFor        time.Duration // how long the peers had forgotten this node, as far as it knows

	seenForgottenCount, seenProcessRevision uint64 // the roll's values at the last check
}

// peerForgetting records whether this node and a peer have forgotten each other.
type peerForgetting struct {
	notifiedIncarnation link.Incarnation // the peer's incarnation that this node has forgotten and notified
	// the peer has sent a notice, and has not taken part in a whole quarantine since
	hasForgottenUs bool
}

// notifyForgottenPeers must run before the links are flushed.
func (q *quarantine) notifyForgottenPeers() {
	revision := q.roll.ProcessRevision()
	for p := range q.peers.all {
		if revision != q.seenProcessRevision || p.state != gossip.Reachable {
			p.notifyIfForgotten()
		}
	}
	q.seenProcessRevision = revision
}

func (p *Peer) notifyIfForgotten() {
	f := &p.forgetting
	incarnation := p.link.Link().PeerIncarnation()
	if !p.cluster.roll().HasForgotten(p.name, incarnation.Epoch) {
		f.notifiedIncarnation = link.Incarnation{}
	} else if f.notifiedIncarnation != incarnation {
		f.notifiedIncarnation = incarnation
		p.link.NotifyForgotten()
		p.recordUnknownLosses(incarnation) // an earlier record may have been evicted with the peer
	}
}

func (h linkHandler) Forgotten() {
	h.forgetting.hasForgottenUs = h.cluster.readiness.isServing
	h.cluster.quarantine.begin(h.slot)
}

// checkForgettingOnLinkUp runs before a new connection carries data in either direction.
func (p *Peer) checkForgettingOnLinkUp() {
	p.notifyIfForgotten()
	if p.forgetting.hasForgottenUs {
		p.cluster.quarantine.begin(p.slot)
	}
}

// begin starts the first stage. from is the peer that has sent a notice, or 0. A node that does not
// serve yet has no sessions, and fetches the revocations before it does. One that has announced its
// exit has ended its sessions.
func (q *quarantine) begin(from route.NodeSlot) {
	if !q.readiness.isServing || q.roll.IsRetired() {
		return
	}

	if q.stage == notQuarantined {
		q.log.Warn("the cluster had stopped waiting for this node, or has relayed from PostgreSQL without it, " +
			"so its sessions get no data from other nodes until they are authorized again")
	}

	q.stage = awaitingRoll
	q.roll.ExchangeWithAllPeers()
	q.workers.Broadcast(worker.Input{Kind: worker.InQuarantine, ID: q.realms.BeginQuarantine(), Node: from})
}

func (q *quarantine) tick() {
	if count := q.roll.ForgottenCount(); count != q.seenForgottenCount {
		q.seenForgottenCount = count
		if q.stage != awaitingRoll {
			q.begin(0)
		}
		if q.stage == awaitingRoll {
			q.forgottenFor = max(q.forgottenFor, q.roll.ForgottenFor())
		}
	}

	for q.stage != notQuarantined && q.isStageComplete() {
		q.stage++
		switch q.stage {
		case awaitingRevocations:
			q.revocations.BeginRefresh()
		case endingSessions:
			q.revocations.EndRefresh()
			q.lastRevocationSweep = q.revocationSweeps.lastID
			for p := range q.peers.all {
				p.forgetting.hasForgottenUs = p.forgetting.hasForgottenUs && p.state != gossip.Reachable
			}
		case authorizingSessions:
			q.authorizeSessionsAgain()
		}
	}
}

func (q *quarantine) isStageComplete() bool {
	switch q.stage {
	case awaitingRoll:
		return q.canCatchUp() && q.roll.PeersAreUpToDate()
	case awaitingRevocations:
		return q.canCatchUp() && q.revocations.IsRefreshed()
	case endingSessions:
		return q.revocationSweeps.haveEndedUpTo(q.lastRevocationSweep)
	}
	return false
}

// canCatchUp reports whether the reachable peers know what this node has missed. Other peers than
// those that have sent a notice may have been forgotten too, so they suffice only if none of those
// can still deliver data.
func (q *quarantine) canCatchUp() bool {
	var reachesPeer, reachesSender, hasSuspectSender bool
	for p := range q.peers.all {
		switch isSender := p.forgetting.hasForgottenUs; {
		case p.state == gossip.Reachable:
			reachesPeer = true
			reachesSender = reachesSender || isSender
		case isSender && p.link.State() == link.Up:
			return false // its tables are still arriving, and may contain the authorizer
		case isSender && p.link.State() == link.Suspect:
			hasSuspectSender = true
		}
	}
	return reachesSender || (reachesPeer && !hasSuspectSender)
}

func (q *quarantine) authorizeSessionsAgain() {
	number := q.realms.QuarantineNumber()
	q.log.Info("this node has the cluster's revocations, and authorizes its sessions again")

	join := machine.NewCompletionGroup(func() {
		if number == q.realms.QuarantineNumber() {
			q.stage = notQuarantined
			q.forgottenFor = 0
		}
	})
	for i := range q.workerCount {
		join.Add()
		q.runSweep(i, worker.NewQuarantineSweep(number, q.forgottenFor), join.Done)
	}
	join.Done()
}

package session

import (
	"time"

	"kleeblatt/internal/route"
)

// A node that its peers had forgotten may have missed revocations and rechecks that were reported
// as complete. Its sessions therefore get no data from other nodes until their access is confirmed.
// This quarantine has two stages:
//
//  1. From InQuarantine, it covers whole sessions, including new ones, while the cluster loop
//     merges the peers' revocations.
//  2. A sweep then narrows it to the grants that the rules do not allow, and a recheck decides
//     about each of those.
//
// Events and calls from this node's own clients are not affected, and neither are the router's
// calls to authorizers.

// maxQuarantineDelay is how long the events of kept subscriptions wait in the replay buffers. They
// wait for all of a session's subscriptions together, to stay in order. Afterwards, those of
// quarantined grants are skipped so that the others continue.
const maxQuarantineDelay = int64(5 * time.Second)

const QuarantineText = "this node has rejoined the cluster and is authorizing its sessions again; try again shortly"

// Quarantine tracks which of a worker's sessions and grants must not get data from other nodes.
type Quarantine struct {
	core     *Core
	sessions *Table
	realms   *route.Realms

	Number            uint64 // the number of the latest quarantine; see route.Realms.BeginQuarantine
	coversNewSessions bool
	delayEndsAt       int64
	grantsBySlot      map[uint32]quarantinedGrants
}

// quarantinedGrants holds the Grant.Options with which each permission of a session awaits a
// decision.
type quarantinedGrants map[Permission]map[string]struct{}

// BeginFirstStage starts the first stage.
func (q *Quarantine) BeginFirstStage(number uint64) {
	q.Number = number
	q.delayEndsAt = q.core.Now + maxQuarantineDelay
	if q.coversNewSessions {
		return
	}

	q.coversNewSessions = true
	for slot := range q.sessions.BySlot {
		q.AddSession(uint32(slot))
	}
}

// BeginSecondStage stops covering new sessions. The sweep then narrows the quarantine of the
// others.
func (q *Quarantine) BeginSecondStage() { q.coversNewSessions = false }

// Spares reports whether a session is anonymous and has no rules. It has no access to lose, because
// any client can open another one.
func (q *Quarantine) Spares(slot uint32) bool {
	s := &q.sessions.BySlot[slot]
	return s.State == StateOpen && s.AuthSource == route.AuthAnonymous && !s.Role.Restricted()
}

// AddSession quarantines an open session during the first stage.
func (q *Quarantine) AddSession(slot uint32) {
	if q.coversNewSessions && q.sessions.BySlot[slot].State == StateOpen && !q.Spares(slot) {
		q.sessions.Receivers[slot].Flags |= sessionQuarantinedFlag
	}
}

// NarrowTo moves a session to the second stage, or ends its quarantine if grants is empty.
func (q *Quarantine) NarrowTo(slot uint32, grants []HeldGrant) {
	q.sessions.Receivers[slot].Flags &^= QuarantineFlags
	delete(q.grantsBySlot, slot)
	if len(grants) == 0 {
		return
	}

	all := quarantinedGrants{}
	for _, g := range grants {
		if all[g.Permission] == nil {
			all[g.Permission] = map[string]struct{}{}
		}
		all[g.Permission][g.Options] = struct{}{}
	}
	q.grantsBySlot[slot] = all
	q.sessions.Receivers[slot].Flags |= grantsQuarantinedFlag
}

// OnDecided ends the quarantine of a grant that a current decision has allowed or revoked.
func (q *Quarantine) OnDecided(slot uint32, g Grant) (isConfirmed bool) {
	all := q.grantsBySlot[slot]
	options := all[g.Permission]
	delete(options, g.Options)
	if options == nil || len(options) > 0 {
		return false
	}

	delete(all, g.Permission)
	if len(all) == 0 {
		q.RemoveGrants(slot)
	}
	return true
}

// RemoveGrants ends the second stage for a session.
func (q *Quarantine) RemoveGrants(slot uint32) {
	delete(q.grantsBySlot, slot)
	q.sessions.Receivers[slot].Flags &^= grantsQuarantinedFlag
}

// CoversSession reports whether a session is in the first stage.
func (q *Quarantine) CoversSession(slot uint32) bool {
	return q.sessions.Receivers[slot].Flags&sessionQuarantinedFlag != 0
}

// Affects reports whether a session is in either stage.
func (q *Quarantine) Affects(slot uint32) bool {
	return q.sessions.Receivers[slot].Flags&QuarantineFlags != 0
}

// AwaitsDecision reports whether a permission is in the second stage.
func (q *Quarantine) AwaitsDecision(slot uint32, p Permission) bool {
	return q.grantsBySlot[slot][p] != nil
}

// Covers reports whether a session must not get data from other nodes under a permission.
func (q *Quarantine) Covers(slot uint32, p Permission) bool {
	return q.CoversSession(slot) || q.AwaitsDecision(slot, p)
}

// IsImminent reports whether an InQuarantine is on its way. Retained events are shared memory, so
// those of the peers can become visible before that input arrives. The caller must load them before
// it calls IsImminent.
func (q *Quarantine) IsImminent() bool { return q.realms.QuarantineNumber() != q.Number }

// IsDelaying reports whether the events of the affected sessions' kept subscriptions still wait in
// the replay buffers.
func (q *Quarantine) IsDelaying() bool { return q.core.Now < q.delayEndsAt }

package worker

import (
	"cmp"
	"slices"
	"time"

	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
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

// The receiver flags of the two stages.
const (
	sessionQuarantinedFlag = resumableFlag << 1
	grantsQuarantinedFlag  = resumableFlag << 2
	quarantineFlags        = sessionQuarantinedFlag | grantsQuarantinedFlag
)

// maxQuarantineDelay is how long the events of kept subscriptions wait in the replay buffers. They
// wait for all of a session's subscriptions together, to stay in order. Afterwards, those of
// quarantined grants are skipped so that the others continue.
const maxQuarantineDelay = int64(5 * time.Second)

const quarantineText = "this node has rejoined the cluster and is authorizing its sessions again; try again shortly"

// quarantine tracks which of a worker's sessions and grants must not get data from other nodes.
type quarantine struct {
	worker   *Worker
	sessions *sessionTable
	realms   *route.Realms

	number            uint64 // the number of the latest quarantine; see route.Realms.BeginQuarantine
	coversNewSessions bool
	delayEndsAt       int64
	grantsBySlot      map[uint32]quarantinedGrants
}

// quarantinedGrants holds the grant.options with which each permission of a session awaits a
// decision.
type quarantinedGrants map[permission]map[string]struct{}

// beginFirstStage starts the first stage.
func (q *quarantine) beginFirstStage(number uint64) {
	q.number = number
	q.delayEndsAt = q.worker.now + maxQuarantineDelay
	if q.coversNewSessions {
		return
	}

	q.coversNewSessions = true
	for slot := range q.sessions.sessions {
		q.addSession(uint32(slot))
	}
}

// spares reports whether a session is anonymous and has no rules. It has no access to lose, because
// any client can open another one.
func (q *quarantine) spares(slot uint32) bool {
	s := &q.sessions.sessions[slot]
	return s.state == stateOpen && s.authSource == route.AuthAnonymous && !s.role.Restricted()
}

// addSession quarantines an open session during the first stage.
func (q *quarantine) addSession(slot uint32) {
	if q.coversNewSessions && q.sessions.sessions[slot].state == stateOpen && !q.spares(slot) {
		q.sessions.receivers[slot].flags |= sessionQuarantinedFlag
	}
}

// narrowTo moves a session to the second stage, or ends its quarantine if grants is empty.
func (q *quarantine) narrowTo(slot uint32, grants []heldGrant) {
	q.sessions.receivers[slot].flags &^= quarantineFlags
	delete(q.grantsBySlot, slot)
	if len(grants) == 0 {
		return
	}

	all := quarantinedGrants{}
	for _, g := range grants {
		if all[g.permission] == nil {
			all[g.permission] = map[string]struct{}{}
		}
		all[g.permission][g.options] = struct{}{}
	}
	q.grantsBySlot[slot] = all
	q.sessions.receivers[slot].flags |= grantsQuarantinedFlag
}

// onDecided ends the quarantine of a grant that a current decision has allowed or revoked.
func (q *quarantine) onDecided(slot uint32, g grant) {
	all := q.grantsBySlot[slot]
	options := all[g.permission]
	delete(options, g.options)
	if options == nil || len(options) > 0 {
		return
	}

	delete(all, g.permission)
	if len(all) == 0 {
		q.removeGrants(slot)
	}
	q.onPermissionConfirmed(slot, g.permission)
}

// removeGrants ends the second stage for a session.
func (q *quarantine) removeGrants(slot uint32) {
	delete(q.grantsBySlot, slot)
	q.sessions.receivers[slot].flags &^= grantsQuarantinedFlag
}

func (q *quarantine) coversSession(slot uint32) bool {
	return q.sessions.receivers[slot].flags&sessionQuarantinedFlag != 0
}

func (q *quarantine) affects(slot uint32) bool {
	return q.sessions.receivers[slot].flags&quarantineFlags != 0
}

// awaitsDecision reports whether a permission is in the second stage.
func (q *quarantine) awaitsDecision(slot uint32, p permission) bool {
	return q.grantsBySlot[slot][p] != nil
}

func (q *quarantine) covers(slot uint32, p permission) bool {
	return q.coversSession(slot) || q.awaitsDecision(slot, p)
}

func (q *quarantine) coversSubscription(slot uint32, id uint64) bool {
	return q.affects(slot) && q.covers(slot, q.permissionOf(id))
}

// isImminent reports whether an InQuarantine is on its way. Retained events are shared memory, so
// those of the peers can become visible before that input arrives. The caller must load them before
// it calls isImminent.
func (q *quarantine) isImminent() bool { return q.realms.QuarantineNumber() != q.number }

// isDelaying reports whether the events of the affected sessions' kept subscriptions still wait in
// the replay buffers.
func (q *quarantine) isDelaying() bool { return q.worker.now < q.delayEndsAt }

const expiredRevocationsText = "this node was separated from the cluster for so long " +
	"that it may have missed a revocation; log in again"

// permissionOf returns the permission that a subscription or a presence membership needs.
func (q *quarantine) permissionOf(subscriptionID uint64) permission {
	t, _ := q.worker.topicOf(subscriptionID)
	return permission{auth.Subscribe, t.match, t.topic}
}

// onPermissionConfirmed sends a session the member list that it missed while the permission was
// quarantined.
func (q *quarantine) onPermissionConfirmed(slot uint32, p permission) {
	w := q.worker
	if m := w.presence.findMembership(slot, roomName{w.sessions.sessions[slot].realm.Name, p.uri}); m != nil {
		w.presence.requestMissedMemberList(m)
	}
}

// begin handles InQuarantine.
func (q *quarantine) begin(number uint64, peer route.NodeSlot) {
	w := q.worker
	q.beginFirstStage(number)
	w.authorization.rechecks.discardDecisions(selectAllUsers)
	if peer != 0 {
		q.failCalls(uint8(peer))
	}
}

// failCalls ends the calls to and from a peer that were authorized by outdated decisions.
func (q *quarantine) failCalls(peer uint8) {
	w := q.worker

	var callIDs []uint64 // collected first, because the end of one call can end others
	var origins []dealer.Origin
	for slot := range q.sessions.sessions {
		if q.spares(uint32(slot)) {
			continue
		}
		w.outgoingCalls.EachOfSession(dealer.Slot(slot), func(c *dealer.Call) bool {
			if c.Node == peer {
				callIDs = append(callIDs, c.ID)
			}
			return true
		})
	}
	w.openInvocations.EachOfNode(peer, func(v *dealer.Invocation) bool {
		if !q.spares(uint32(v.Callee)) {
			origins = append(origins, v.Origin)
		}
		return true
	})

	for _, id := range callIDs {
		if c := w.outgoingCalls.FindByID(id); c != nil {
			saved := *c
			w.outgoingCalls.Close(c)
			w.failLostCall(saved)
		}
	}
	for _, o := range origins {
		if v := w.openInvocations.FindByOrigin(peer, o.Worker, o.Call); v != nil {
			saved := *v
			w.openInvocations.Close(v)
			w.interruptLostInvocation(saved)
		}
	}
}

func selectAllUsers(sessionUser) bool { return true }

// NewQuarantineSweep returns a sweep that authorizes all sessions again, and so ends the quarantine
// with the given number. forgottenFor is how long ago the peers forgot this node.
func NewQuarantineSweep(number uint64, forgottenFor time.Duration) *RevocationSweep {
	return &RevocationSweep{quarantineNumber: number, forgottenFor: forgottenFor}
}

// continueSweep moves the next sessions to the second stage, unless a later quarantine has begun.
func (q *quarantine) continueSweep(x *RevocationSweep) {
	w := q.worker
	if x.quarantineNumber != q.number {
		x.isDone = true
		return
	}

	if !x.hasStarted {
		x.hasStarted = true
		q.coversNewSessions = false
		// Rechecks may have skipped this node during the first stage.
		w.authorization.rechecks.discardDecisions(selectAllUsers)
	}

	budget := cmp.Or(w.config.StepLimit, sessionsPerSweepStep)
	for ; budget > 0 && x.nextSessionSlot < len(w.sessions.sessions); x.nextSessionSlot++ {
		budget--
		if slot := uint32(x.nextSessionSlot); q.coversSession(slot) {
			budget -= sweepSessionEndCost * (1 + q.authorizeAgain(slot, x.forgottenFor))
		}
	}

	x.isDone = x.nextSessionSlot >= len(w.sessions.sessions)
}

// authorizeAgain starts the second stage for a session, and returns the number of the session's
// holdings.
func (q *quarantine) authorizeAgain(slot uint32, forgottenFor time.Duration) int {
	w := q.worker
	w.applyReload(slot)
	s := &w.sessions.sessions[slot]
	if s.state != stateOpen {
		return 0
	}

	grants := w.authorization.rechecks.grantsOf(slot)
	count := len(grants)
	if q.mayHaveOutlivedRevocation(s, forgottenFor) {
		w.endRevokedSession(slot, expiredRevocationsText)
		return count
	}

	grants = slices.DeleteFunc(grants, func(g heldGrant) bool {
		return w.authorization.rechecks.decide(slot, g.grant) == recheckAllowedByRules
	})
	q.narrowTo(slot, grants)
	w.presence.requestMissedMemberLists(slot)
	if len(grants) > 0 {
		w.authorization.rechecks.recheckQuarantined(slot)
	}
	return count
}

// mayHaveOutlivedRevocation reports whether the peers may have revoked a session's user so long ago
// that they no longer store the revocation. That cannot happen to a session with a token, which
// expires first.
func (q *quarantine) mayHaveOutlivedRevocation(s *session, forgottenFor time.Duration) bool {
	if s.authSource != route.AuthStatic && s.authSource != route.AuthDynamic {
		return false
	}
	age := time.Duration(q.worker.now) - time.Duration(s.openedAtSeconds)*time.Second
	return min(age, forgottenFor) >= s.realm.CurrentAuth().TokenRetention()
}

// coversResult reports whether the caller of a meta procedure must not get its result.
func (q *quarantine) coversResult(c *dealer.Call) bool {
	w := q.worker
	slot := uint32(c.Caller)
	if !q.affects(slot) {
		return false
	}
	if call := w.eventRecovery.historyReads.lastEvents.calls[c.ID]; call != nil {
		return q.coversSubscription(slot, call.query.ID)
	}
	return q.covers(slot, w.authorization.grants.readsOf(slot)[c.ID])
}

// isFromLocalClient reports whether a client of this node has made a live publication, which
// arrived from node. The router's own events and testaments do not count, because they can carry
// the data of other nodes.
func isFromLocalClient(f *wire.Frame, node route.NodeSlot) bool {
	return node == 0 && f.Kind == wire.Publish && f.From.Session != 0
}

// isFromLocalSource is isFromLocalClient for an event of a kept subscription, which may be
// replayed.
func (q *quarantine) isFromLocalSource(f *wire.Frame) bool {
	return f.Flags&wire.FlagInReplayBuffer != 0 && f.Source().Node == q.worker.eventRecovery.store.Source().Node &&
		!f.IsOrphanedTestament()
}

func (q *quarantine) coversKeptEvent(slot uint32, f *wire.Frame, subscriptionID uint64) bool {
	return !q.isFromLocalSource(f) && q.coversSubscription(slot, subscriptionID)
}

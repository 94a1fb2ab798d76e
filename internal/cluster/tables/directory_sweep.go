package tables

import (
	"cmp"
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
)

// When a node is permanently lost, all its sessions have ended. When it has sent its set again,
// which starts a new sync round, the sessions missing from that set have ended. The directory has
// no index by node, so it finds these sessions with a sweep over all sessions, in batches.

const (
	// maxSweepBatch bounds the sessions that the sweep visits in one loop iteration.
	maxSweepBatch = 8192
	// maxDeferredJoins limits how many new sessions of a returning node have their join events
	// deferred until after the leave events of its old sessions. Further sessions join at once.
	maxDeferredJoins = 4096
)

// sessionSweep is the state of the scan for ended sessions. It visits each realm's session list
// backward. Removing a session moves the list's last session into the gap, so a forward scan would
// skip that one.
type sessionSweep struct {
	nodesToSweep          topics.NodeSet // the nodes that have sessions to end
	realmIndex            int
	unvisitedSessionCount int  // the number of sessions at the start of the realm's list that have not been visited yet
	realmScanStarted      bool // the scan of this realm has begun, so unvisitedSessionCount is valid
	needsAnotherPass      bool // the scan must run again, because nodesToSweep gained a node during the scan
}

// outdatedSessionCount returns the number of the node's sessions that it has not sent again since
// it last began to resend its whole set.
func (n *nodeSessions) outdatedSessionCount() int {
	return n.visibleSessionCount - n.sessionsInCurrentSync
}

// beginSyncRound starts a new sync round. Each of the node's sessions then counts as outdated until
// the node sends it again.
func (n *nodeSessions) beginSyncRound() {
	n.syncRound++
	n.sessionsInCurrentSync = 0
	n.joinsDeferredUntilSynced = nil
}

// awaitsSweep reports whether a remote session has ended, but the scan for ended sessions
// (sessionSweep) has not removed it yet.
func (d *Directory) awaitsSweep(x *sessionRecord) bool {
	return d.sessionSweep.nodesToSweep.Has(uint8(x.node)) && x.syncRound != d.sessionsByNode[x.node].syncRound
}

// endOutdatedSessions starts the sweep that removes the node's sessions that were not received in
// the current sync round. It runs the first batch at once, which in a small directory completes the
// sweep.
func (d *Directory) endOutdatedSessions(node route.NodeSlot) {
	if d.sessionsByNode[node].outdatedSessionCount() == 0 {
		return
	}

	e := &d.sessionSweep
	if e.nodesToSweep.Empty() {
		*e = sessionSweep{}
	} else {
		e.needsAnotherPass = true
	}
	e.nodesToSweep.Add(uint8(node))
	d.continueSweep()
}

// continueSweep checks the next batch of sessions, and removes those that have ended.
func (d *Directory) continueSweep() {
	e := &d.sessionSweep
	for budget := cmp.Or(d.stepLimit, maxSweepBatch); budget > 0 && !e.nodesToSweep.Empty(); {
		switch {
		case e.realmIndex < len(d.sessionsByRealm):
			budget -= d.sweepRealm(budget)
		case e.needsAnotherPass:
			*e = sessionSweep{nodesToSweep: e.nodesToSweep}
		default:
			*e = sessionSweep{}
		}
	}
}

// sweepRealm visits sessions of the realm that is being scanned, and ends the outdated ones in the
// order of their ids. The budget parameter is the most sessions to visit.
func (d *Directory) sweepRealm(budget int) (visited int) {
	e := &d.sessionSweep
	realm := e.realmIndex
	l := &d.sessionsByRealm[realm]
	if !e.realmScanStarted || e.unvisitedSessionCount > l.visibleSessions.length {
		e.realmScanStarted = true
		e.unvisitedSessionCount = l.visibleSessions.length
	}

	var ended []uint64
	for ; visited < budget && e.unvisitedSessionCount > 0; visited++ {
		e.unvisitedSessionCount--
		id := l.visibleSessions.sessionIDAt(e.unvisitedSessionCount)
		if x := l.byID.get(id); d.awaitsSweep(&x) {
			ended = append(ended, id)
		}
	}
	if e.unvisitedSessionCount == 0 {
		e.realmIndex++
		e.realmScanStarted = false
	}

	slices.Sort(ended)
	for _, id := range ended {
		x := l.byID.get(id)
		d.removeSession(sessionKey{realm, id}, x)
		if d.sessionsByNode[x.node].outdatedSessionCount() == 0 {
			e.nodesToSweep.Remove(uint8(x.node))
		}
	}
	return visited
}

// FinishSweep removes all outdated sessions of a node at once, so that its slot can be reused.
func (d *Directory) FinishSweep(node route.NodeSlot) {
	for d.sessionSweep.nodesToSweep.Has(uint8(node)) {
		d.continueSweep()
	}
}

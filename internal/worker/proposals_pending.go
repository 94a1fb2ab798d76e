package worker

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/session/crossing"
)

// A client may send any number of SUBSCRIBEs and REGISTERs without waiting, and each gets its own
// response. In a cluster, a REGISTER takes a round trip to the other nodes (see the claims in
// package tables), so thousands may be pending. The worker stores each request until it has
// responded. A session with too many pending requests is paused until half of them have completed,
// and its later messages wait in the socket buffers.

const (
	// busyWorkerProposalThreshold is the number of pending proposals above which a worker pauses
	// every session that reaches maxSessionRequestsWhenBusy. That many proposals take about 50 MB,
	// including the tables' records.
	busyWorkerProposalThreshold = 1 << 15
	// maxSessionRequestsWhenBusy is how many pending requests a session may have while its worker
	// is above busyWorkerProposalThreshold.
	maxSessionRequestsWhenBusy = 64
	// maxPendingRequests is the hard limit for a session's pending SUBSCRIBEs and REGISTERs. A
	// session is paused much earlier, but requests that have already been read from its socket are
	// still processed. The limit is high enough for those.
	maxPendingRequests = 1 << 17
)

// pendingRequests counts the requests of a session that wait for the tables.
type pendingRequests struct {
	subscriptions, registrations int
	presenceJoins                int  // the pending SUBSCRIBEs with x_presence, whose memberships already exist
	barrierRequestCount          int  // how many of the pending requests have x_barrier
	sessionIsPaused              bool // the session is paused because it has too many pending requests
	// lastLocalProposalID is the newest proposal of a pending SUBSCRIBE that waits for no other
	// node.
	lastLocalProposalID uint64
}

func (r *pendingRequests) totalCount() int {
	return r.subscriptions + r.registrations + r.presenceJoins
}

// mayAddPendingRequest reports whether the session may have one more pending request. Requests with
// x_barrier wait as long as the client specifies and never pause the session, so they are refused
// once Limits.Waiting of them are pending.
func (w *Worker) mayAddPendingRequest(slot uint32, barrier uint32) bool {
	u := w.proposals.bySlot[slot]
	return u.totalCount() < maxPendingRequests && (barrier == 0 || u.barrierRequestCount < w.limits.Waiting)
}

// addPendingRequest counts a request that waits for the tables, and pauses the session if it has
// too many.
func (w *Worker) addPendingRequest(slot uint32, kind route.OpKind, barrier uint32) {
	u := w.proposals.bySlot[slot]
	u.adjustCounts(kind, barrier, 1)

	n := u.totalCount() - u.barrierRequestCount
	hasTooMany := n >= w.limits.Waiting ||
		(n >= maxSessionRequestsWhenBusy && len(w.proposals.byID) >= busyWorkerProposalThreshold)
	if barrier == 0 && !u.sessionIsPaused && hasTooMany {
		u.sessionIsPaused = true
		w.pauseSession(slot, crossing.Proposals)
	}

	w.proposals.bySlot[slot] = u
}

// recordLocalProposal records that a pending SUBSCRIBE of a session waits for a proposal that needs
// no other node.
func (p *proposals) recordLocalProposal(slot uint32, id uint64) {
	u := p.bySlot[slot]
	u.lastLocalProposalID = max(u.lastLocalProposalID, id)
	p.bySlot[slot] = u
}

// removePendingRequest counts a request as completed, and resumes the session if few enough remain.
func (w *Worker) removePendingRequest(slot uint32, kind route.OpKind, barrier uint32) {
	u := w.proposals.bySlot[slot]
	u.adjustCounts(kind, barrier, -1)

	n := u.totalCount() - u.barrierRequestCount
	if u.sessionIsPaused &&
		(n == 0 || (n <= w.limits.Waiting/2 && len(w.proposals.byID) < busyWorkerProposalThreshold)) {
		u.sessionIsPaused = false
		w.unpauseSession(slot, 1)
	}

	w.inboxes.wake(slot)
	if u.totalCount() == 0 {
		delete(w.proposals.bySlot, slot)
	} else {
		w.proposals.bySlot[slot] = u
	}
}

func (r *pendingRequests) adjustCounts(kind route.OpKind, barrier uint32, n int) {
	switch kind {
	case route.OpRegister:
		r.registrations += n
	case route.OpJoinRoom:
		r.presenceJoins += n
	default:
		r.subscriptions += n
	}
	if barrier != 0 {
		r.barrierRequestCount += n
	}
}

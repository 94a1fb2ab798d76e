package session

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

// PendingRequests counts the requests of a session that wait for the tables.
type PendingRequests struct {
	Subscriptions, Registrations int
	PresenceJoins                int  // the pending SUBSCRIBEs with x_presence, whose memberships already exist
	barrierRequestCount          int  // how many of the pending requests have x_barrier
	sessionIsPaused              bool // the session is paused because it has too many pending requests
	// LastLocalProposalID is the newest proposal of a pending SUBSCRIBE that waits for no other
	// node.
	LastLocalProposalID uint64
}

func (r *PendingRequests) TotalCount() int {
	return r.Subscriptions + r.Registrations + r.PresenceJoins
}

// MayAddPendingRequest reports whether the session may have one more pending request. Requests with
// x_barrier wait as long as the client specifies and never pause the session, so they are refused
// once Limits.Waiting of them are pending.
func (c *Core) MayAddPendingRequest(slot uint32, barrier uint32) bool {
	u := c.Proposals.BySlot[slot]
	return u.TotalCount() < maxPendingRequests && (barrier == 0 || u.barrierRequestCount < c.Limits.Waiting)
}

// AddPendingRequest counts a request that waits for the tables, and pauses the session if it has
// too many.
func (c *Core) AddPendingRequest(slot uint32, kind route.OpKind, barrier uint32) {
	u := c.Proposals.BySlot[slot]
	u.adjustCounts(kind, barrier, 1)

	n := u.TotalCount() - u.barrierRequestCount
	hasTooMany := n >= c.Limits.Waiting ||
		(n >= maxSessionRequestsWhenBusy && len(c.Proposals.ByID) >= busyWorkerProposalThreshold)
	if barrier == 0 && !u.sessionIsPaused && hasTooMany {
		u.sessionIsPaused = true
		c.PauseSession(slot, crossing.Proposals)
	}

	c.Proposals.BySlot[slot] = u
}

// RecordLocalProposal records that a pending SUBSCRIBE of a session waits for a proposal that needs
// no other node.
func (p *Proposals) RecordLocalProposal(slot uint32, id uint64) {
	u := p.BySlot[slot]
	u.LastLocalProposalID = max(u.LastLocalProposalID, id)
	p.BySlot[slot] = u
}

// RemovePendingRequest counts a request as completed, and resumes the session if few enough remain.
func (c *Core) RemovePendingRequest(slot uint32, kind route.OpKind, barrier uint32) {
	u := c.Proposals.BySlot[slot]
	u.adjustCounts(kind, barrier, -1)

	n := u.TotalCount() - u.barrierRequestCount
	if u.sessionIsPaused &&
		(n == 0 || (n <= c.Limits.Waiting/2 && len(c.Proposals.ByID) < busyWorkerProposalThreshold)) {
		u.sessionIsPaused = false
		c.UnpauseSession(slot, 1)
	}

	c.WakeInbox(slot)
	if u.TotalCount() == 0 {
		delete(c.Proposals.BySlot, slot)
	} else {
		c.Proposals.BySlot[slot] = u
	}
}

func (r *PendingRequests) adjustCounts(kind route.OpKind, barrier uint32, n int) {
	switch kind {
	case route.OpRegister:
		r.Registrations += n
	case route.OpJoinRoom:
		r.PresenceJoins += n
	default:
		r.Subscriptions += n
	}
	if barrier != 0 {
		r.barrierRequestCount += n
	}
}

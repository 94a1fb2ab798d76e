package eventstore

import "kleeblatt/internal/base/machine"

// A link that keeps reconnecting can fail too soon to replicate anything, and yet never be down for
// long enough that its peer is replaced as a replica. If acknowledgements stall meanwhile, the peer
// is suspended: it counts as unreachable until its link is stable.

const (
	// maxReplicationStall is how long a publication may lack a replica before the peers with
	// flapping links are suspended.
	maxReplicationStall = 2 * second
	// stableLinkTime is how long a link has to stay up, or down, to no longer count as flapping.
	stableLinkTime = 5 * second
)

// stallDetector notices that a worker's publications wait too long for a replica. It follows one
// publication at a time.
type stallDetector struct {
	latestBuffered timedPublicationNumber
	awaited        timedPublicationNumber
	hasStalled     bool
}

func (s *Store) detectReplicationStall() {
	d := &s.stallDetector
	if d.awaited.number == 0 || s.IsReplicated(d.awaited.number) {
		d.awaited = d.latestBuffered
		d.latestBuffered = timedPublicationNumber{}
	} else if s.now-d.awaited.timeNanos >= maxReplicationStall {
		d.hasStalled = true
		s.host.OnProgress()
	}
}

// TakeReplicationStall reports whether the host has to call Roster.OnReplicationStalled. That is
// repeated once a second during a stall.
func (s *Store) TakeReplicationStall() bool {
	hasStalled := s.stallDetector.hasStalled
	s.stallDetector.hasStalled = false
	return hasStalled
}

// linkStability tracks whether the link to a peer flaps.
type linkStability struct {
	changedAt   int64 // when the link last failed or reconnected; 0 if it has never failed
	isFlapping  bool  // the link has failed during a stall or soon after a reconnect, and is not stable yet
	isSuspended bool
	stallEndsAt int64 // until when the last report of a stall applies

	// A suspended peer may never confirm a status. But when its lease ends after a failure of its
	// link, it no longer relies on an older one than this node had at the failure: it has either
	// received a newer hello, or is no witness.
	impliedAt                        int64
	versionAtFailure, impliedVersion uint64
}

func (s *linkStability) onReconnect(now int64) {
	if s.changedAt != 0 {
		s.expire(now)
		s.changedAt = now
	}
}

// onFailure records a failure of the link, on which the peer last responded at contactAt.
//
// A failure during a stall suspends the peer at once, however long the link was up, because the
// link has replicated nothing in time. Waiting for a second failure would take too long: a status
// that follows the reconnect takes effect only after yet another one.
func (s *linkStability) onFailure(now, contactAt int64) {
	s.expire(now)

	isStalled := now < s.stallEndsAt
	failedSoonAgain := s.changedAt != 0 && (now-s.changedAt < stableLinkTime || contactAt <= s.changedAt)
	s.isFlapping = isStalled || failedSoonAgain
	s.isSuspended = s.isSuspended || isStalled
	s.changedAt = max(now, 1)
}

func (s *linkStability) expire(now int64) {
	if now-s.changedAt >= stableLinkTime {
		s.isFlapping = false
		s.isSuspended = false
		s.impliedAt = 0
	}
}

// OnReplicationStalled suspends the peers whose links flap.
func (r *Roster) OnReplicationStalled(now int64) {
	r.now = now
	for _, m := range r.nodeRecords[1:] {
		m.stability.isSuspended = m.stability.isFlapping
		m.stability.stallEndsAt = now + housekeepingInterval + retryDelay // the next report can be slightly late
	}

	r.pruneNodesAndChooseReplicas()
}

// endSuspensions lets the peers whose links have become stable be replicas again.
func (r *Roster) endSuspensions() {
	for _, m := range r.nodeRecords[1:] {
		m.stability.expire(r.now)
		if m.stability.isSuspended {
			r.wakeAt = machine.EarlierDeadline(r.wakeAt, m.stability.changedAt+stableLinkTime)
		}
	}
}

// oldestStatusInUse returns the oldest version of this node's status on which a peer may still
// rely.
func (r *Roster) oldestStatusInUse(m *nodeRecord) uint64 {
	x, latest := &m.stability, r.localNodeRecord().Version
	if x.impliedAt != 0 && r.now >= x.impliedAt {
		x.impliedVersion = x.versionAtFailure
		x.impliedAt = 0
	}

	// Until the link reconnects, a newer status needs no lease of its own, because the next hello
	// carries it.
	awaitsEarlierLease := x.impliedAt != 0 && x.impliedAt != m.peerLeaseEndsAt
	if x.isSuspended && !m.Up && !awaitsEarlierLease && x.impliedVersion < latest {
		x.versionAtFailure = latest
		x.impliedAt = m.peerLeaseEndsAt
	}

	if x.impliedAt != 0 {
		r.wakeAt = machine.EarlierDeadline(r.wakeAt, x.impliedAt)
	}

	return max(m.confirmedStatusVersion, x.impliedVersion)
}

package eventstore

import "kleeblatt/internal/base/machine"

// A peer's status names the replicas that hold its acknowledged events. This node holds a lease on
// that status: the peer acts on another one only when this node has confirmed it, or statusLease
// after their last contact. If the peer closes its connection and refuses a new one during the
// lease, the status was its last, and this node is a witness.
//
// Contact means that the peer has responded to a heartbeat, and counts from when that was sent. A
// node that has stalled therefore gains nothing from the frames that it reads afterwards. Only a
// new status renews a lease that has expired.

const (
	// statusLease exceeds the 2 s between the heartbeats of an idle link.
	statusLease = 3 * second
	// minSilenceBeforeLinkDown is how much of the peer's lease has certainly passed when a link
	// goes down because it is silent.
	minSilenceBeforeLinkDown = 500 * millisecond
)

// witnessState is the Roster's evidence about whether an incarnation is running.
type witnessState struct {
	leaseEndsAt int64
	// awaitsStatus is set from a failure of the link, or the expiry of the lease, until a fresh
	// status arrives.
	awaitsStatus bool
	// peerLeaseEndsAt is when the peer stops relying on this node's status, if the link stays down.
	peerLeaseEndsAt    int64
	refusesConnections bool
}

// Contact records that the peer in slot has responded to this node at the time at, or later.
func (r *Roster) Contact(now int64, slot uint8, at int64) {
	r.now = now
	l := &r.links[slot]
	l.contactAt = at

	switch m := l.peer; {
	case m == nil || !l.isUp || m.awaitsStatus || now >= at+statusLease:
		return
	case now < m.leaseEndsAt:
		m.leaseEndsAt = at + statusLease
	default: // the lease has lapsed, so the peer may have changed its replicas without waiting for this node
		m.awaitsStatus = true
		r.requireFreshStatus(l)
		r.sendStatus(slot, statusHello, false, nil)
	}
}

// requireFreshStatus keeps the messages that the peer has already sent from renewing the lease,
// because a link can deliver them after a long outage, and without those that followed. Only a
// later message can confirm the new version. A hello must follow.
func (r *Roster) requireFreshStatus(l *peerLinkState) {
	self := r.localNodeRecord()
	self.Version++
	l.versionToConfirm = self.Version
}

// isStatusFresh reports whether the status that has just arrived from m may renew the lease.
func (l *peerLinkState) isStatusFresh(m *nodeRecord, kind statusKind) bool {
	return m.confirmedStatusVersion >= l.versionToConfirm &&
		(kind != statusUpdate || (m.awaitsStatus && l.versionToConfirm != 0))
}

// awaitsUnknownWitness reports whether a peer that has not sent a status yet may rely on this
// node's initial one. The other peers have records, which track their leases.
func (r *Roster) awaitsUnknownWitness() (awaits bool) {
	if !r.replicaSets[0].isInitial {
		return false
	}

	for i := range r.links {
		switch l := &r.links[i]; {
		case !l.hasInitialStatus || l.peerRecordIsCurrent:
			l.hasInitialStatus = false
		case l.isUp:
			awaits = true
		default:
			l.hasInitialStatus = false
			r.unknownLeaseEndsAt = r.now + statusLease
		}
	}

	if r.now < r.unknownLeaseEndsAt {
		r.wakeAt = machine.EarlierDeadline(r.wakeAt, r.unknownLeaseEndsAt)
		return true
	}
	return awaits
}

// LinkSilent is like LinkDown for a link whose connection is still open.
func (r *Roster) LinkSilent(now int64, slot uint8) {
	r.markLinkDown(now, slot, minSilenceBeforeLinkDown)
}

func (r *nodeRecord) hasClosedDuringLease(now, closedAfter int64) bool {
	return closedAfter != 0 && now-closedAfter < statusLease && now < r.leaseEndsAt
}

// Refused records that the host of the peer in slot has refused a connection. closedAfter is as for
// Roster.Ended. A firewall refuses connections too, so without a witness the peer only counts as
// unreachable.
func (r *Roster) Refused(now int64, slot uint8, closedAfter int64) {
	switch m := r.links[slot].peer; {
	case m == nil:
		return
	case m.hasClosedDuringLease(now, closedAfter):
		r.Ended(now, slot, false, closedAfter)
	case !m.Ended && !m.refusesConnections:
		m.refusesConnections = true
		r.LinkLost(now, slot) // makes the readers fetch what the replicas have
		r.LinkDown(now, slot)
	}
}

// giveUpRefusingNode ends a node that refuses connections once it is reported as unreachable.
// Otherwise every new subscription would get a gap notice about it. The result is the time for the
// next call, or 0.
func (r *Roster) giveUpRefusingNode(m *nodeRecord) (wakeAt int64) {
	if !m.refusesConnections || m.Ended {
		return 0
	}
	if due := m.DownSince + unreachableSourceTimeout; r.now < due {
		return due
	}

	r.markNodeEnded(m)
	return 0
}

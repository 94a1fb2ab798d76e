package baseline

import (
	"maps"
	"slices"
	"time"

	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

const (
	// leaseTTL is long enough for several elections, so the loss of a leader does not end a lease.
	leaseTTL = 2 * time.Second
	// leaseRenewals is how often an idle node renews its lease within one TTL.
	leaseRenewals = 4
	// leaseMargin is how much longer than the TTL the leader waits. It covers the holder's tick and
	// its revocations.
	leaseMargin = 250 * time.Millisecond
)

// leases gives each procedure at most one owner, also during a partition. Every entry that a node
// commits renews the node's lease. The node counts the TTL from when it first proposed the entry,
// and the leader from when it applied the entry, so the lease always ends at the node first. A nil
// *leases is a variant without leases.
type leases struct {
	ttl          time.Duration
	heldUntil    time.Time            // the end of this node's lease; zero once the node has acted on its expiry
	renewedAt    map[string]time.Time // by node, when its last entry was applied here
	leadingSince time.Time            // a new leader extends all leases, as in etcd
}

func newLeases(ttl time.Duration) *leases {
	if ttl == 0 {
		return nil
	}
	return &leases{ttl: ttl, renewedAt: map[string]time.Time{}}
}

// lapsed reports whether this node needs a lease and has none.
func (l *leases) lapsed(now time.Time) bool { return l != nil && !now.Before(l.heldUntil) }

// renewalDue reports whether this node must propose an entry, even an empty one.
func (l *leases) renewalDue(lastProposal time.Time) bool {
	return l != nil && time.Since(lastProposal) >= l.ttl/leaseRenewals
}

// renewOwn records that the log has committed an entry that this node first proposed at the given
// time.
func (l *leases) renewOwn(proposedAt time.Time) {
	if l != nil {
		l.heldUntil = proposedAt.Add(l.ttl)
	}
}

// observe records that an entry of the node has been applied.
func (l *leases) observe(node string, now time.Time) {
	if l != nil {
		l.renewedAt[node] = now
	}
}

// expired reports whether the leader may assume that the node has stopped serving its single-owner
// procedures.
func (l *leases) expired(node string, now time.Time) bool {
	wait := l.ttl + leaseMargin
	return now.Sub(l.renewedAt[node]) >= wait && now.Sub(l.leadingSince) >= wait
}

// enforceLease revokes this node's single-owner registrations when its lease has lapsed.
func (r *replicator) enforceLease(now time.Time) {
	l := r.leases
	if l == nil {
		return
	}
	if !r.journal.leads() {
		l.leadingSince = now
	}
	if l.heldUntil.IsZero() || !l.lapsed(now) {
		return
	}
	l.heldUntil = time.Time{}
	for _, element := range slices.Sorted(maps.Keys(r.want)) {
		if isExclusive(element) {
			delete(r.want, element)
			r.host.Revoke(element, wamp.ErrUnavailable)
		}
	}
}

// isExclusive reports whether the element is the registration of a single-owner procedure.
func isExclusive(element string) bool {
	e, err := wire.ParseElement(element)
	return err == nil && e.Kind == wire.Registration && e.Invoke == wamp.Single
}

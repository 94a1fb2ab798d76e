package revocations

import (
	"slices"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/auth/revocation"
)

// A recheck that its caller does not wait for is an entry of the set, so it reaches the same nodes
// as a revocation. Each node acts when it learns of the entry. A node can be absent for longer than
// that entry lasts. Its peers then keep renewing an entry of the kind RecheckNode, which makes it
// recheck all of its sessions when it returns.

const (
	// longAbsence and absenceCheckInterval add up to half of revocation.RecheckRetention. The rest
	// allows for wrong clocks.
	longAbsence          = int64(10 * time.Minute)
	absenceCheckInterval = int64(5 * time.Minute)
	// maxUnstoredRechecks limits recheckState.unstored. A full table is cleared, which can only
	// repeat rechecks.
	maxUnstoredRechecks = 2 * revocation.MaxRechecksPerRealm
)

type recheckState struct {
	nextAbsenceCheckAt int64
	// unstored holds the rechecks on which this node has acted although it could not store them,
	// for example because they have expired by its clock. The peers offer them again in every
	// exchange.
	unstored      map[revocation.Entry]bool
	lastOfferedAt int64
}

// Recheck stores a key of revocation.NewRecheckKey on all nodes. Unless it returns an error, it
// calls done once every reachable peer has responded or timed out.
func (r *Replica) Recheck(k revocation.Key, done func(Result)) error {
	r.removeExpired()
	e := newRecheckEntry(k, r.host.WallMillis())
	if _, err := r.set.Add(e, e.At, r.host.IsTemplatedRealm(k.Realm)); err != nil {
		return err
	}

	r.publishChange()
	r.pushToPeers(e, func(result Result, _ int64) { done(result) })
	return nil
}

func newRecheckEntry(k revocation.Key, at int64) revocation.Entry {
	return revocation.Entry{Key: k, At: at, Until: at + revocation.RecheckRetention.Milliseconds()}
}

// addUnstored records an entry that could not be stored, and reports whether it is a recheck that
// this node has not seen yet.
func (s *recheckState) addUnstored(e revocation.Entry, now int64) (isNew bool) {
	if !e.Kind.IsRecheck() {
		return false
	}

	s.lastOfferedAt = now
	if s.unstored[e] {
		return false
	}

	if s.unstored == nil || len(s.unstored) >= maxUnstoredRechecks {
		s.unstored = map[revocation.Entry]bool{}
	}
	s.unstored[e] = true
	return true
}

// maintainRechecks adds or renews the entries for the nodes that have been absent for long.
func (r *Replica) maintainRechecks(now int64) {
	if now < r.rechecks.nextAbsenceCheckAt {
		return
	}

	r.rechecks.nextAbsenceCheckAt = now + absenceCheckInterval
	if now-r.rechecks.lastOfferedAt > absenceCheckInterval {
		r.rechecks.unstored = nil
	}

	absent := slices.Clone(r.host.MissingNodes())
	for p := range r.host.PeerInfos { // a node that is presumed dead may be running behind a firewall
		if p.Unrouted && p.State != gossip.Tombstoned && r.set.HasUserRechecks() && !slices.Contains(absent, p.Name) {
			absent = append(absent, p.Name)
		}
	}

	var entries []revocation.Entry
	for _, name := range absent {
		if p, isKnown := r.host.PeerInfo(name); isKnown && p.Unrouted && now-p.HiddenAt < longAbsence {
			continue
		}
		k := revocation.Key{Kind: revocation.RecheckNode, ID: name}
		if old, found := r.set.Get(k); found || r.set.HasUserRechecks() {
			entries = append(entries, newRecheckEntry(k, max(r.host.WallMillis(), old.At+1)))
		}
	}

	r.merge("this node", entries)
}

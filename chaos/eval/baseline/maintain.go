package baseline

import (
	"maps"
	"slices"
	"time"
)

// server is a member of the Raft configuration. Its ID includes the epoch,
// because a restarted node has lost the log that it voted with and must join as
// a new server.
type server struct {
	place
	name   string
	voter  bool
	leader bool // it is the local node; jobs are planned only on the leader
}

// job is a configuration change or purge that the leader performs.
type job struct {
	kind   jobKind
	server server
	purge  *entry
}

type jobKind uint8

const (
	addServer jobKind = iota + 1 // as a non-voter
	promote
	removeServer
	purgeRows
)

// maintain starts the next job if this node is leader. Only one job runs at a
// time.
func (r *replicator) maintain() {
	if r.maintaining || !r.journal.leads() {
		return
	}
	j, ok := r.nextJob(r.journal.servers())
	if !ok {
		return
	}
	r.maintaining = true
	r.journal.do(j, func(ok bool) {
		r.maintaining = false
		if ok { // a failed job is retried at the next tick
			r.maintain()
		}
	})
}

// nextJob returns the most urgent job. In order of priority, the leader removes
// the rows of dead nodes, removes stale servers, promotes caught-up servers
// while there are too few voters, and adds new nodes.
func (r *replicator) nextJob(servers []server) (job, bool) {
	names := slices.Sorted(maps.Keys(r.members))
	for _, name := range names {
		if e := r.removal(name, time.Now()); e != nil {
			return job{kind: purgeRows, purge: e}, true
		}
	}
	voters := 0
	var dead, spare *server
	for i := range servers {
		s := &servers[i]
		m, known := r.members[s.name]
		gone := known && (!m.alive || m.epoch != s.epoch)
		switch {
		case s.leader:
			voters++
		case gone && (m.alive || !s.voter):
			return job{kind: removeServer, server: *s}, true
		case s.voter:
			voters++
			if gone {
				dead = s
			}
		case known && r.caughtUp(s):
			spare = s
		}
	}
	switch {
	case spare != nil && voters < r.voters:
		return job{kind: promote, server: *spare}, true
	case spare != nil && dead != nil:
		return job{kind: removeServer, server: *dead}, true
	}
	for _, name := range names {
		m := r.members[name]
		if m.alive && !slices.ContainsFunc(servers, func(s server) bool { return s.name == name }) {
			return job{kind: addServer, server: server{place: m.place, name: name}}, true
		}
	}
	return job{}, false
}

// purgeAfter is how long a dead node keeps its subscriptions. Until then its events are buffered,
// as in the product.
const purgeAfter = 30 * time.Second

// removal returns the entry that removes rows of another node, or nil if none is due. A node loses
// its single-owner procedures when its lease has expired or, without leases, when membership
// reports it as dead. With leases, the entry names the node's last known entry, so it has no effect
// if a renewal overtakes it.
func (r *replicator) removal(name string, now time.Time) *entry {
	x := r.table.nodes[name]
	m := r.members[name]
	if x == nil || len(x.elements) == 0 {
		return nil
	}
	e := &entry{node: name, epoch: x.epoch}
	lost := !m.alive
	if r.leases != nil {
		e.seq = x.seq
		lost = r.leases.expired(name, now)
	}
	switch {
	case !lost:
		return nil
	case !m.alive && (r.style.flood || now.Sub(m.since) >= purgeAfter):
		e.kind = purge
	case r.table.ownsExclusive(name):
		e.kind = expire
	default:
		return nil
	}
	return e
}

// caughtUp reports whether an entry of the server's current incarnation has
// been applied. The server can propose one only after the log has reached it.
func (r *replicator) caughtUp(s *server) bool {
	x := r.table.nodes[s.name]
	return x != nil && x.epoch == s.epoch
}

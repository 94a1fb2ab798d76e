package baseline

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"kleeblatt/internal/cluster"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
)

const (
	// proposeTimeout is how long a change may wait to be committed. It allows for
	// two elections with the library's default timeouts.
	proposeTimeout = 5 * time.Second
	// tickEvery is the interval of the periodic check of deadlines and of the
	// Raft configuration.
	tickEvery = 100 * time.Millisecond
	// bootstrapTimeout is how long the bootstrap node waits to be added by peers
	// that may already have a cluster.
	bootstrapTimeout = proposeTimeout
	// maxInFlight is the maximum number of uncommitted entries per node.
	maxInFlight = 64
	// gatherFor is how long changes are batched while an entry is in flight. The
	// batch is proposed earlier if that entry commits first.
	gatherFor = 5 * time.Millisecond
	// batchBytes is the size at which a batch is closed.
	batchBytes = 1 << 20
	// repeatAfter is how long the node waits without a commit before it proposes
	// all entries in flight again, even if the leader has not changed. It is far
	// more than three round trips of 80 ms.
	repeatAfter = time.Second
	// maxQueue bounds the changes that wait to be proposed, at about 100 bytes
	// each. Further changes are rejected immediately.
	maxQueue = 1 << 17
)

// replicator implements cluster.Replicator on top of a journal. The node's
// cluster loop owns all of its state except the journal.
type replicator struct {
	name       string
	epoch      uint64
	window     int // maximum entries in flight
	batch      int // maximum changes per entry
	host       cluster.ReplicatorHost
	log        *slog.Logger
	bound      time.Duration // proposeTimeout, unless Config.Bound is set
	style      style
	bootstraps bool
	voters     int
	journal    journal
	leases     *leases

	table   *table
	members map[string]member
	shown   map[string]bool
	flood   map[string]int      // raft-paper: the number of nodes that have each interest
	want    map[string]struct{} // the desired local elements: confirmed to a client, or added without a reply
	dirty   bool                // this node's rows may differ from want

	queue        []waiting
	awaitedCount int       // the number of queued changes that a client waits for
	flight       []batch   // in flight, ordered by seq
	seq          uint64    // of the last batch
	changedSeq   uint64    // of the last committed batch that had changes, unlike a mere renewal of the lease
	lastProgress time.Time // the last local commit or retry, or when flight became non-empty
	lastProposal time.Time // when the last batch was proposed
	flushing     bool      // a flush is scheduled
	gathers      bool      // the batching timer is running
	ready        bool
	maintaining  bool // a job is in progress

	barriers  []barrier
	witnesses map[string]*witness
	queries   map[string]query // pending queries, by the name of the querying node

	started time.Time
}

// waiting is a change that is not committed yet.
type waiting struct {
	op
	token   uint64 // 0 if no client waits for a reply
	until   time.Time
	connect func(ok bool) // for a client at the gate, receives the result instead of the host
	over    bool          // timed out, and the client has already received an error
}

// awaited reports whether a client waits for the change.
func (w *waiting) awaited() bool { return w.token != 0 || w.connect != nil }

// batch is a local entry in flight.
type batch struct {
	e          *entry
	changes    []waiting
	proposedAt time.Time // for the first time
}

// member is a peer as reported by gossip.
type member struct {
	place
	alive bool
	since time.Time // of the last membership event
	free  bool      // it replied that it belongs to no cluster
}

// TakesOnlySingleOwners implements cluster.Replicator.
func (r *replicator) TakesOnlySingleOwners() bool { return r.style.isHybrid }

// Propose implements cluster.Replicator.
func (r *replicator) Propose(add bool, element string, token uint64) bool {
	if r.style.isHybrid && !isExclusive(element) {
		return false
	}

	taken := wire.IsInterestOrRegistration(element)
	if !taken {
		if !r.style.sessions || !wire.IsSession(element) {
			return false
		}
		token = 0
	}
	if !add {
		delete(r.want, element)
	}
	// the node knows that it has no majority, so the client need not wait
	if add && token != 0 && r.leases.lapsed(time.Now()) {
		r.answer(token, wamp.ErrUnavailable)
		return taken
	}
	if token == 0 && add {
		r.want[element] = struct{}{}
	}
	if len(r.queue) >= maxQueue {
		r.dirty = true
		r.answer(token, wamp.ErrUnavailable)
		return taken
	}
	r.enqueue(waiting{op: op{add, element}, token: token, until: time.Now().Add(r.bound)})
	return taken
}

func (r *replicator) enqueue(w waiting) {
	if w.awaited() {
		r.awaitedCount++
	}
	r.queue = append(r.queue, w)
	r.flushSoon()
}

// answer reports the result of a change to the host, after the current call has
// returned. An empty uri means success.
func (r *replicator) answer(token uint64, uri string) {
	switch {
	case token == 0:
	case uri == "":
		r.host.Do(func() { r.host.Applied(token) })
	default:
		r.host.Do(func() { r.host.Refused(token, uri) })
	}
}

// flushSoon schedules a flush on the cluster loop, so that the changes of one
// loop iteration share a batch.
func (r *replicator) flushSoon() {
	if !r.flushing && len(r.queue) > 0 && len(r.flight) < r.window && (!r.gathers || len(r.flight) == 0) {
		r.flushing = true
		r.host.Do(func() {
			r.flushing = false
			r.flush()
		})
	}
}

// flush proposes the queued changes as the next entry. While other entries are
// in flight, it first waits for gatherFor and for a free slot in the window.
// Changes that no client waits for are held until they can join an awaited
// batch, or until nothing is in flight.
func (r *replicator) flush() {
	switch {
	case len(r.flight) >= r.window:
		return
	case len(r.flight) > 0 && r.awaitedCount == 0:
		return
	case len(r.queue) == 0 && ((r.ready && !r.leases.renewalDue(r.lastProposal)) || len(r.flight) > 0):
		return
	}
	if rest := gatherFor - time.Since(r.lastProposal); len(r.flight) > 0 && rest > 0 {
		r.gather(rest)
		return
	}
	n := 0
	bytes := 0
	for n < min(len(r.queue), r.batch) && bytes < batchBytes {
		bytes += len(r.queue[n].element)
		if r.queue[n].awaited() {
			r.awaitedCount--
		}
		n++
	}
	r.seq++
	b := batch{
		changes: slices.Clone(r.queue[:n]),
		e:       &entry{kind: change, node: r.name, epoch: r.epoch, seq: r.seq, ops: make([]op, n)},
	}
	for i := range b.changes {
		b.e.ops[i] = b.changes[i].op
	}
	r.queue = slices.Delete(r.queue, 0, n)
	r.lastProposal = time.Now()
	b.proposedAt = r.lastProposal
	if len(r.flight) == 0 {
		r.lastProgress = r.lastProposal
	}
	r.flight = append(r.flight, b)
	r.journal.propose(b.e)
	r.flushSoon()
}

// gather schedules a flush after the given delay, unless the timer is already
// running.
func (r *replicator) gather(rest time.Duration) {
	if r.gathers {
		return
	}
	r.gathers = true
	r.journal.keep(func(ctx context.Context) {
		if task.Pause(ctx, rest) == nil {
			r.host.Do(func() {
				r.gathers = false
				r.flush()
			})
		}
	})
}

// retry proposes all entries in flight again.
func (r *replicator) retry() {
	r.lastProgress = time.Now()
	for _, b := range r.flight {
		r.journal.propose(b.e)
	}
}

// committed applies the next committed entry.
func (r *replicator) committed(e *entry) {
	fx := r.table.apply(e)
	for _, c := range fx.changes {
		r.changed(e.node, c)
	}
	if fx.counted && e.kind == change {
		r.leases.observe(e.node, time.Now())
	}
	r.replyIfApplied(e.node)
	switch {
	case e.node != r.name || e.epoch != r.epoch:
		if e.kind == change && e.seq == 1 {
			r.maintain() // the node has caught up and may be promoted
		}
		return
	case e.kind != change:
		r.dirty = true // the leader considered this node dead
		return
	case !fx.counted:
		return
	}
	r.counted(func(i int) bool { return slices.Contains(fx.refused, i) })
}

// counted completes the oldest batch in flight. The table accepts a node's
// entries only in sequence, so that is always the one just applied.
func (r *replicator) counted(refused func(i int) bool) {
	b := r.flight[0]
	r.flight = slices.Delete(r.flight, 0, 1)
	r.lastProgress = time.Now()
	r.enforceLease(r.lastProgress)
	r.leases.renewOwn(b.proposedAt)
	if len(b.changes) > 0 {
		r.changedSeq = b.e.seq
	}
	for i := range b.changes {
		r.decided(&b.changes[i], refused(i))
	}
	if !r.ready && !r.leases.lapsed(r.lastProgress) {
		r.ready = true
		r.host.Changed()
	}
	if r.style.isHybrid {
		r.queryPeers(r.changedSeq) // in advance, so that the barrier of a later subscription need not wait for that
	}
	r.flushSoon()
}

// decided reports the outcome of a committed local change.
func (r *replicator) decided(w *waiting, refused bool) {
	switch {
	case w.over:
		r.dirty = r.dirty || !refused // committed after the client received an error, so it must be reverted
	case w.connect != nil:
		w.connect(true)
	case refused && w.token == 0:
		delete(r.want, w.element)
		r.host.Revoke(w.element, wamp.ErrProcedureAlreadyExists)
	case refused:
		r.host.Refused(w.token, wamp.ErrProcedureAlreadyExists)
	case w.add && r.leases.lapsed(time.Now()) && isExclusive(w.element):
		// the leader may already have given it to another client
		r.enqueue(waiting{op: op{element: w.element}, until: time.Now().Add(r.bound)})
		r.answer(w.token, wamp.ErrUnavailable)
	default:
		if w.add {
			r.want[w.element] = struct{}{}
		}
		if w.token != 0 {
			r.host.Applied(w.token)
		}
	}
}

// changed applies a change of a node's rows to the routing tables.
func (r *replicator) changed(name string, c op) {
	if r.style.flood && wire.IsInterest(c.element) {
		r.flooded(c)
		return
	}
	if name != r.name && r.shown[name] && wire.IsInterestOrRegistration(c.element) {
		r.bring(name, c)
	}
}

func (r *replicator) bring(name string, c op) {
	if c.add {
		r.host.Add(name, c.element)
	} else {
		r.host.Remove(name, c.element)
	}
}

// flooded applies an interest change in raft-paper. While any node has an
// interest, matching messages are routed to all nodes.
func (r *replicator) flooded(c op) {
	was := r.flood[c.element] > 0
	if c.add {
		r.flood[c.element]++
	} else if r.flood[c.element]--; r.flood[c.element] == 0 {
		delete(r.flood, c.element)
	}
	if is := r.flood[c.element] > 0; is == was {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(r.shown)) {
		r.bring(name, c)
	}
}

// routed returns the elements that route messages to the node.
func (r *replicator) routed(name string) (out []string) {
	if x := r.table.nodes[name]; x != nil {
		for _, e := range slices.Sorted(maps.Keys(x.elements)) {
			if wire.IsInterestOrRegistration(e) && !(r.style.flood && wire.IsInterest(e)) {
				out = append(out, e)
			}
		}
	}
	return append(out, slices.Sorted(maps.Keys(r.flood))...)
}

// Shown implements cluster.Replicator.
func (r *replicator) Shown(name string) {
	if r.shown[name] {
		return
	}
	r.shown[name] = true
	for _, e := range r.routed(name) {
		r.host.Add(name, e)
	}
}

// Hidden implements cluster.Replicator.
func (r *replicator) Hidden(name string) {
	if !r.shown[name] {
		return
	}
	delete(r.shown, name)
	for _, e := range r.routed(name) {
		r.host.Remove(name, e)
	}
	r.dropWitness(name)
	r.reached()
}

// reset replaces the table with one from a snapshot.
func (r *replicator) reset(t *table) {
	shown := slices.Sorted(maps.Keys(r.shown))
	for _, name := range shown {
		r.Hidden(name)
	}
	r.table = t
	for name := range t.nodes {
		r.leases.observe(name, time.Now())
	}
	clear(r.flood)
	if r.style.flood {
		for _, x := range t.nodes {
			for e := range x.elements {
				if wire.IsInterest(e) {
					r.flood[e]++
				}
			}
		}
	}
	for _, name := range shown {
		r.Shown(name)
	}
	for _, name := range slices.Sorted(maps.Keys(r.queries)) {
		r.replyIfApplied(name)
	}
	r.dirty = true
	// Local entries that the snapshot covers will not be applied individually, so
	// complete them here.
	x := t.nodes[r.name]
	for x != nil && x.epoch == r.epoch && len(r.flight) > 0 && r.flight[0].e.seq <= x.seq {
		ops := r.flight[0].e.ops
		r.counted(func(i int) bool {
			_, has := x.elements[ops[i].element]
			return ops[i].add && !has
		})
	}
}

// Ready implements cluster.Replicator. A node has caught up once it has applied
// an entry of its own. The 2019 design did not wait for that.
func (r *replicator) Ready() bool { return r.ready || r.style.skipCatchUp }

// Member implements cluster.Replicator.
func (r *replicator) Member(name, tag string, alive bool) {
	p, err := parsePlace(tag)
	if err != nil {
		r.log.Error("peer does not use Raft tables: check its --tables option", "node", name)
		return
	}
	if r.members[name].place != p {
		r.dropWitness(name)
	}
	r.members[name] = member{place: p, alive: alive, since: time.Now()}
	r.journal.meet(name, p, alive)
	if r.bootstraps && alive {
		r.probe(name, p)
	}
	r.maintain()
}

// Close implements cluster.Replicator.
func (r *replicator) Close() { r.journal.close() }

// tick handles timeouts, retries and periodic maintenance.
func (r *replicator) tick(now time.Time) {
	r.enforceLease(now)
	for _, b := range r.flight {
		for i := range b.changes {
			if w := &b.changes[i]; w.awaited() && !w.over && !now.Before(w.until) {
				r.expired(w)
			}
		}
	}
	r.queue = slices.DeleteFunc(r.queue, func(w waiting) bool {
		late := !now.Before(w.until)
		if late {
			if w.awaited() {
				r.awaitedCount--
			}
			r.expired(&w)
			r.dirty = true
		}
		return late
	})
	if len(r.flight) > 0 && now.Sub(r.lastProgress) >= repeatAfter {
		r.retry()
	}
	r.expireBarriers(now)
	r.reached()
	r.maybeBootstrap(now)
	r.reconcile()
	r.flush()
	r.maintain()
}

// maybeBootstrap bootstraps the cluster once every live peer has replied that
// it belongs to none, or after bootstrapTimeout. If node 0 has merely
// restarted, the existing cluster adds it in the meantime.
func (r *replicator) maybeBootstrap(now time.Time) {
	if !r.bootstraps {
		return
	}
	free := true
	for _, m := range r.members {
		free = free && (!m.alive || m.free)
	}
	switch {
	case r.journal.led():
		r.bootstraps = false
	case free || r.style.skipCatchUp || now.Sub(r.started) >= bootstrapTimeout:
		r.bootstraps = false
		r.journal.bootstrap()
	}
}

// expired rejects a change that was not committed in time.
func (r *replicator) expired(w *waiting) {
	w.over = true
	switch {
	case w.connect != nil:
		w.connect(false)
	case w.token != 0:
		r.host.Refused(w.token, wamp.ErrUnavailable)
	}
}

// reconcile proposes the difference between this node's rows and want. Elements
// with a queued or in-flight change are checked again later, because that
// change may resolve the difference.
func (r *replicator) reconcile() {
	x := r.table.nodes[r.name]
	if !r.dirty || x == nil || x.epoch != r.epoch {
		return
	}
	r.dirty = false
	busy := map[string]struct{}{}
	note := func(changes []waiting) {
		for i := range changes {
			busy[changes[i].element] = struct{}{}
		}
	}
	note(r.queue)
	for i := range r.flight {
		note(r.flight[i].changes)
	}
	until := time.Now().Add(r.bound)
	even := func(from, to map[string]struct{}, add bool) {
		for _, e := range slices.Sorted(maps.Keys(from)) {
			if _, has := to[e]; has {
				continue
			}
			if _, is := busy[e]; is {
				r.dirty = true
				continue
			}
			r.enqueue(waiting{op: op{add, e}, until: until})
		}
	}
	even(x.elements, r.want, false)
	even(r.want, x.elements, true)
}

package baseline

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"kleeblatt/chaos/netlab"
	"kleeblatt/internal/cluster"
	"kleeblatt/internal/router/wire"
	"kleeblatt/internal/wamp"
)

const (
	// proposeTimeout is how long a change waits for a leader and a majority: long enough for two elections with the library's timeouts.
	proposeTimeout = 5 * time.Second
	// tickEvery is how often deadlines and the cluster's configuration are looked at, in addition to what happens.
	tickEvery = 100 * time.Millisecond
	// takenInAfter is how long a founder waits for those who may have a cluster to take it in: as long as a change waits for a leader.
	takenInAfter = proposeTimeout
	// flightMax is how many of our entries are under way at a time.
	flightMax = 64
	// gatherFor is how long changes gather while an entry of ours is under way: all that time where the log takes longer than that, and until
	// the entry is back where it does not.
	gatherFor = 5 * time.Millisecond
	// batchBytes are enough for an entry.
	batchBytes = 1 << 20
	// repeatAfter is how long nothing of ours may come back before all of it is proposed once more, whatever the log says of its leader: far more
	// than three round trips of 80 ms.
	repeatAfter = time.Second
	// queueMax bounds the changes that wait for their turn; what is above it is refused at once. One takes some 100 bytes.
	queueMax = 1 << 17
)

// replicator is a node's end of the log. All of it but the log itself belongs to the node's cluster loop.
type replicator struct {
	name    string
	epoch   uint64
	window  int // entries under way at a time
	batch   int // changes in one
	host    cluster.ReplicatorHost
	log     *slog.Logger
	bound   time.Duration // proposeTimeout
	style   style
	founds  bool
	voters  int
	journal journal
	leases  *leases

	table   *table
	members map[string]member
	shown   map[string]bool
	flood   map[string]int      // of the 2019 design: by interest, how many nodes have it
	want    map[string]struct{} // elements of ours that a client was told of, or that nobody waits for
	differs bool                // our rows may not be want

	queue    []waiting
	hurry    int       // of queue: somebody waits for them
	flight   []batch   // under way, in the order of their seq
	seq      uint64    // of the last batch
	heard    time.Time // when the log last took a batch of ours, or was given all of them
	left     time.Time // when the last batch was proposed
	flushing bool      // a flush is on its way
	gathers  bool      // until a flush that is due
	ready    bool
	tending  bool // the cluster's configuration is being changed

	barriers  []barrier
	witnesses map[string]*witness
	asks      map[string]question // of other nodes, by the node that asks

	started time.Time
}

// waiting is a change that is not in the log yet.
type waiting struct {
	op
	token   uint64 // 0: nobody waits
	until   time.Time
	connect func(ok bool) // of a client that waits at the gate: is told in place of the node
	over    bool          // its time was over; what becomes of it is nobody's answer any more
}

// pressing says that somebody waits for the change.
func (w *waiting) pressing() bool { return w.token != 0 || w.connect != nil }

// batch is an entry of ours that has not come back from the log.
type batch struct {
	e          *entry
	changes    []waiting
	proposedAt time.Time // for the first time
}

// member is another node.
type member struct {
	place
	alive bool
	since time.Time // of the last membership event
	free  bool      // it has said that it is in no cluster
}

// Propose implements cluster.Replicator.
func (r *replicator) Propose(add bool, element string, token uint64) bool {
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
	if add && token != 0 && r.leases.lapsed(time.Now()) { // the node knows that it has no majority, so the client need not wait
		r.answer(token, wamp.ErrUnavailable)
		return taken
	}
	if token == 0 && add {
		r.want[element] = struct{}{}
	}
	if len(r.queue) >= queueMax {
		r.differs = true
		r.answer(token, wamp.ErrUnavailable)
		return taken
	}
	r.enqueue(waiting{op: op{add, element}, token: token, until: time.Now().Add(r.bound)})
	return taken
}

func (r *replicator) enqueue(w waiting) {
	if w.pressing() {
		r.hurry++
	}
	r.queue = append(r.queue, w)
	r.flushSoon()
}

// answer tells what has become of a change; it comes after the method that is at work.
func (r *replicator) answer(token uint64, uri string) {
	switch {
	case token == 0:
	case uri == "":
		r.host.Do(func() { r.host.Applied(token) })
	default:
		r.host.Do(func() { r.host.Refused(token, uri) })
	}
}

// flushSoon sends what has gathered at the next letter: changes of one turn share a batch.
func (r *replicator) flushSoon() {
	if !r.flushing && len(r.queue) > 0 && len(r.flight) < r.window && (!r.gathers || len(r.flight) == 0) {
		r.flushing = true
		r.host.Do(func() {
			r.flushing = false
			r.flush()
		})
	}
}

// flush begins the next batch, with all that waits. While others are under way changes gather first, and longer where the window is full.
// Changes that nobody waits for go with the next batch that somebody does, or when nothing else is under way.
func (r *replicator) flush() {
	switch {
	case len(r.flight) >= r.window:
		return
	case len(r.flight) > 0 && r.hurry == 0:
		return
	case len(r.queue) == 0 && (r.ready && !r.leases.renewalDue(r.left) || len(r.flight) > 0):
		return
	}
	if rest := gatherFor - time.Since(r.left); len(r.flight) > 0 && rest > 0 {
		r.gather(rest)
		return
	}
	n, bytes := 0, 0
	for n < min(len(r.queue), r.batch) && bytes < batchBytes {
		bytes += len(r.queue[n].element)
		if r.queue[n].pressing() {
			r.hurry--
		}
		n++
	}
	r.seq++
	b := batch{changes: slices.Clone(r.queue[:n]), e: &entry{kind: change, node: r.name, epoch: r.epoch, seq: r.seq, ops: make([]op, n)}}
	for i := range b.changes {
		b.e.ops[i] = b.changes[i].op
	}
	r.queue = slices.Delete(r.queue, 0, n)
	r.left = time.Now()
	b.proposedAt = r.left
	if len(r.flight) == 0 {
		r.heard = r.left
	}
	r.flight = append(r.flight, b)
	r.journal.propose(b.e)
	r.flushSoon()
}

// gather lets changes gather for a while.
func (r *replicator) gather(rest time.Duration) {
	if r.gathers {
		return
	}
	r.gathers = true
	r.journal.keep(func(ctx context.Context) {
		if netlab.Pause(ctx, rest) == nil {
			r.host.Do(func() {
				r.gathers = false
				r.flush()
			})
		}
	})
}

// again proposes all once more that has not come back.
func (r *replicator) again() {
	r.heard = time.Now()
	for _, b := range r.flight {
		r.journal.propose(b.e)
	}
}

// committed takes the next entry of the log.
func (r *replicator) committed(e *entry) {
	fx := r.table.apply(e)
	for _, c := range fx.changes {
		r.changed(e.node, c)
	}
	if fx.counted && e.kind == change {
		r.leases.observe(e.node, time.Now())
	}
	r.answerQuestion(e.node)
	switch {
	case e.node != r.name || e.epoch != r.epoch:
		if e.kind == change && e.seq == 1 {
			r.tend() // it may have a vote now
		}
		return
	case e.kind != change:
		r.differs = true // they took us for dead
		return
	case !fx.counted:
		return
	}
	r.counted(func(i int) bool { return slices.Contains(fx.refused, i) })
}

// counted takes a batch of ours as decided: the first that has not come back, since there are no gaps.
func (r *replicator) counted(refused func(i int) bool) {
	b := r.flight[0]
	r.flight = slices.Delete(r.flight, 0, 1)
	r.heard = time.Now()
	r.enforceLease(r.heard)
	r.leases.renewOwn(b.proposedAt)
	for i := range b.changes {
		r.decided(&b.changes[i], refused(i))
	}
	if !r.ready && !r.leases.lapsed(r.heard) {
		r.ready = true
		r.host.Changed()
	}
	r.flushSoon()
}

// decided tells what the log made of a change of ours.
func (r *replicator) decided(w *waiting, refused bool) {
	switch {
	case w.over:
		r.differs = r.differs || !refused // it counts after its client was told that it does not
	case w.connect != nil:
		w.connect(true)
	case refused && w.token == 0:
		delete(r.want, w.element)
		r.host.Revoke(w.element, wamp.ErrProcedureAlreadyExists)
	case refused:
		r.host.Refused(w.token, wamp.ErrProcedureAlreadyExists)
	case w.add && r.leases.lapsed(time.Now()) && isExclusive(w.element): // the leader may already have given it to another client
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

// changed brings a change of a node's rows to the routing tables.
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

// flooded makes an interest of anybody one of all nodes: their messages go everywhere.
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

// routed are the elements by which a node is routed to.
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
	r.dismiss(name)
	r.reached()
}

// reset takes the table of a snapshot in place of ours.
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
	for _, name := range slices.Sorted(maps.Keys(r.asks)) {
		r.answerQuestion(name)
	}
	r.differs = true
	// What the snapshot contains of ours does not come back any more.
	x := t.nodes[r.name]
	for x != nil && x.epoch == r.epoch && len(r.flight) > 0 && r.flight[0].e.seq <= x.seq {
		ops := r.flight[0].e.ops
		r.counted(func(i int) bool {
			_, has := x.elements[ops[i].element]
			return ops[i].add && !has
		})
	}
}

// Ready implements cluster.Replicator: a node is caught up once the entry that it wrote itself has come back to it. The 2019 design did not wait.
func (r *replicator) Ready() bool { return r.ready || r.style.impatient }

// Member implements cluster.Replicator.
func (r *replicator) Member(name, tag string, alive bool) {
	p, err := parsePlace(tag)
	if err != nil {
		r.log.Error("a node has other tables than ours", "node", name)
		return
	}
	if r.members[name].place != p {
		r.dismiss(name)
	}
	r.members[name] = member{place: p, alive: alive, since: time.Now()}
	r.journal.meet(name, p, alive)
	if r.founds && alive {
		r.askWhetherFree(name, p)
	}
	r.tend()
}

// Close implements cluster.Replicator.
func (r *replicator) Close() { r.journal.close() }

// tick looks after what is due.
func (r *replicator) tick(now time.Time) {
	r.enforceLease(now)
	for _, b := range r.flight {
		for i := range b.changes {
			if w := &b.changes[i]; w.pressing() && !w.over && !now.Before(w.until) {
				r.expired(w)
			}
		}
	}
	r.queue = slices.DeleteFunc(r.queue, func(w waiting) bool {
		late := !now.Before(w.until)
		if late {
			if w.pressing() {
				r.hurry--
			}
			r.expired(&w)
			r.differs = true
		}
		return late
	})
	if len(r.flight) > 0 && now.Sub(r.heard) >= repeatAfter {
		r.again()
	}
	r.giveUp(now)
	r.reached()
	r.maybeFound(now)
	r.mend()
	r.flush()
	r.tend()
}

// maybeFound founds the cluster, once it is clear that there is none. Whoever has not said that it is in none may be in one, which then takes
// us in: node 0 has come back.
func (r *replicator) maybeFound(now time.Time) {
	if !r.founds {
		return
	}
	free := true
	for _, m := range r.members {
		free = free && (!m.alive || m.free)
	}
	switch {
	case r.journal.led():
		r.founds = false
	case free || r.style.impatient || now.Sub(r.started) >= takenInAfter:
		r.founds = false
		r.journal.found()
	}
}

// expired refuses a change that the log has not taken in time.
func (r *replicator) expired(w *waiting) {
	w.over = true
	switch {
	case w.connect != nil:
		w.connect(false)
	case w.token != 0:
		r.host.Refused(w.token, wamp.ErrUnavailable)
	}
}

// mend proposes the difference between our rows and what they should be. What is under way may be about to make it, and is looked at later.
func (r *replicator) mend() {
	x := r.table.nodes[r.name]
	if !r.differs || x == nil || x.epoch != r.epoch {
		return
	}
	r.differs = false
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
				r.differs = true
				continue
			}
			r.enqueue(waiting{op: op{add, e}, until: until})
		}
	}
	even(x.elements, r.want, false)
	even(r.want, x.elements, true)
}

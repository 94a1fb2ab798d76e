package gossip

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"kleeblatt/crdt"
)

// failer is the subset of methods shared by testing.T and rapid.T.
type failer interface {
	Helper()
	Fatalf(format string, args ...any)
	Logf(format string, args ...any)
}

const (
	ms   = int64(time.Millisecond)
	step = 5 * ms // granularity of simulated time
)

// network simulates several machines on one goroutine from one seed, with lossy, slow and breaking
// links, delayed membership, and restarts.
type network struct {
	forged bool // peer frames are fabricated, so no peer has real state
	t      failer
	rng    *rand.Rand
	now    int64
	hosts  []*host // by name
	links  map[[2]string]*wire
	cuts   map[[2]string]bool // by sorted pair: no direct path
	loss   float64            // probability of losing a frame while the link is up
	delay  int64              // longest delay of a frame
	trace  func(format string, args ...any)
	swim   int64 // time of the next membership update
	acks   bool  // nodes acknowledge the versions that they have applied
	epoch  uint64
	cfg    Config            // for hosts started from now on
	past   map[moment]string // content of each OR-Set at each version; nil if not recorded
}

// moment identifies one version of an owner's OR-Set.
type moment struct {
	owner string
	version
}

// host is one node: its machine, and simple reference models of the machine's state.
type host struct {
	name       string
	m          *Machine
	alive      bool
	wakeAt     int64
	own        map[string]bool            // applied local changes
	routed     map[string]map[string]bool // elements by shown node, according to the effects
	left       map[string]map[string]bool // elements still to be unrouted, by hidden node
	reported   map[string]Incarnation     // shown incarnations whose sessions have not been reported gone
	tombstoned map[string]Incarnation     // incarnations that have shut down
	seen       map[string]version         // last versions seen, which must not decrease
	member     map[string]Incarnation     // incarnations that membership reports as alive
	alarms     int
	restarted  int
	token      uint64
	ops        map[uint64]Op
	fx         []Effect

	settled  []Effect          // versions to settle at the end of the loop iteration
	barriers map[uint64]wanted // pending barriers
	born     int64
}

type version struct {
	incarnation Incarnation
	n           uint64
}

// Op is a proposed change that has not been applied yet.
type Op = crdt.Op

// wire is one direction of a link.
type wire struct {
	up    bool
	queue []parcel
	dead  int64 // when the broken link is reported down; 0 for never
}

type parcel struct {
	at int64
	b  []byte
}

func newNetwork(t failer, seed uint64, names ...string) *network {
	w := &network{
		t: t, rng: rand.New(rand.NewPCG(seed, 1)), now: int64(time.Hour), links: map[[2]string]*wire{},
		cuts:  map[[2]string]bool{},
		delay: 10 * ms, trace: func(string, ...any) {}, epoch: 1,
	}

	slices.Sort(names)
	for _, name := range names {
		w.hosts = append(w.hosts, &host{name: name})
	}
	for _, a := range names {
		for _, b := range names {
			w.links[[2]string{a, b}] = &wire{}
		}
	}

	for _, h := range w.hosts {
		w.start(h, w.epoch)
	}
	return w
}

func (nw *network) host(name string) *host {
	for _, h := range nw.hosts {
		if h.name == name {
			return h
		}
	}
	nw.t.Fatalf("the network has no host named %q", name)
	return nil
}

// start begins a new incarnation of a host. Only its epoch survives, as it would on disk.
func (nw *network) start(h *host, epoch uint64) {
	*h = host{
		name: h.name, alive: true, own: map[string]bool{}, routed: map[string]map[string]bool{},
		left:     map[string]map[string]bool{},
		reported: map[string]Incarnation{}, tombstoned: map[string]Incarnation{}, seen: map[string]version{},
		member: map[string]Incarnation{}, ops: map[uint64]Op{}, barriers: map[uint64]wanted{}, born: nw.now,
	}

	c := nw.cfg
	c.Name = h.name
	c.Incarnation = Incarnation{Epoch: epoch, Nonce: nw.rng.Uint64() % 1000}
	c.Rand = nw.rng.Uint64
	h.m = New(c)
}

func (nw *network) restart(name string) {
	nw.stop(name)
	nw.epoch++
	nw.start(nw.host(name), nw.epoch)
}

func (nw *network) stop(name string) {
	h := nw.host(name)
	h.alive = false
	for _, o := range nw.hosts {
		nw.breakLink(h.name, o.name)
	}
}

func pair(a, b string) [2]string {
	if a > b {
		a, b = b, a
	}
	return [2]string{a, b}
}

func (nw *network) cut(a, b string)  { nw.cuts[pair(a, b)] = true }
func (nw *network) heal(a, b string) { delete(nw.cuts, pair(a, b)) }
func (nw *network) healAll()         { clear(nw.cuts) }

// feed passes one input to a host and performs the effects.
func (nw *network) feed(h *host, in Input) {
	in.Now = nw.now
	h.fx = h.m.Step(&in, h.fx[:0])
	nw.perform(h, h.fx)
}

func (nw *network) propose(name string, add bool, element string) {
	h := nw.host(name)
	h.token++
	h.ops[h.token] = Op{Element: element, Add: add}
	nw.feed(h, Input{Kind: InPropose, Add: add, Element: element, Token: h.token})
}

// perform applies effects to the reference models, and checks that each is valid in the current
// state.
func (nw *network) perform(h *host, fx []Effect) {
	repeatHandshake := false
	for _, e := range fx {
		elements, shown := h.routed[e.Name]
		ok := true

		switch e.Kind {
		case FxApplied:
			op := h.ops[e.Token]
			delete(h.ops, e.Token)
			h.own[op.Element] = op.Add
			nw.remember(h)
		case FxControl:
			nw.post(h.name, e.Name, e.Bytes)
			continue
		case FxAdd:
			ok = shown && !elements[e.Element]
			if ok {
				elements[e.Element] = true
			}
		case FxRemove:
			ok = shown && elements[e.Element]
			delete(elements, e.Element)
		case FxShow:
			ok = !shown && len(h.left[e.Name]) == 0 && h.tombstoned[e.Name].Less(h.m.nodes[e.Name].incarnation)
			h.routed[e.Name] = map[string]bool{}
			h.reported[e.Name] = h.m.nodes[e.Name].incarnation
		case FxGone:
			ok = !shown && h.reported[e.Name] == e.Incarnation && !e.Incarnation.IsZero()
			delete(h.reported, e.Name)
		case FxState:
			if e.State == Tombstoned {
				h.tombstoned[e.Name] = h.m.nodes[e.Name].incarnation
			}
			ok = h.reported[e.Name].IsZero() || e.State < Gone
		case FxHide:
			ok = shown
			h.left[e.Name] = elements
			delete(h.routed, e.Name)
		case FxUnroute:
			ok = !shown && h.left[e.Name][e.Element]
			delete(h.left[e.Name], e.Element)
		case FxReached:
			ok = shown && !e.Incarnation.IsZero()
			if nw.acks {
				h.settled = append(h.settled, e)
			}
		case FxBarrier:
			nw.checkBarrier(h, &e)
		case FxRefusal:
			ok = h.own[e.Element]
		case FxAlarm:
			h.alarms++
		case FxNewIncarnation:
			h.restarted++
			repeatHandshake = true
			nw.remember(h)
		case FxWakeAt:
			if h.wakeAt == 0 || e.At < h.wakeAt {
				h.wakeAt = e.At
			}
			continue
		}

		nw.trace("%s: %s", h.name, describe(&e))
		if !ok {
			nw.t.Fatalf("%s: %s is invalid in this state", h.name, describe(&e))
		}
	}

	if repeatHandshake {
		for _, o := range nw.hosts {
			nw.breakLink(h.name, o.name)
			nw.links[[2]string{h.name, o.name}].dead = 0
		}
	}
}

func (nw *network) post(from, to string, b []byte) {
	if len(b) > defaultMaxFrameBytes {
		nw.t.Fatalf("%v sends a frame of %v bytes, want at most %v", from, len(b), defaultMaxFrameBytes)
	}

	l := nw.links[[2]string{from, to}]
	if l == nil || !l.up || nw.rng.Float64() < nw.loss {
		return
	}

	at := nw.now + step + nw.rng.Int64N(nw.delay)
	if n := len(l.queue); n > 0 {
		at = max(at, l.queue[n-1].at) // each link preserves order
	}
	l.queue = append(l.queue, parcel{at, b})
}

// breakLink drops the frames in flight in both directions. Both ends suspect the link immediately,
// and report it down 30 s later.
func (nw *network) breakLink(a, b string) {
	for _, p := range [][2]string{{a, b}, {b, a}} {
		l := nw.links[p]
		if !l.up {
			continue
		}

		*l = wire{dead: nw.now + int64(defaultHideAfter)}
		if h := nw.host(p[0]); h.alive && a != b {
			nw.feed(h, Input{Kind: InLinkSuspect, Name: p[1]})
		}
	}
}

func (nw *network) connect(a, b *host) {
	nw.links[[2]string{a.name, b.name}].up = true
	nw.links[[2]string{b.name, a.name}].up = true

	as := a.m.Self()
	bs := b.m.Self()
	nw.feed(a, Input{Kind: InLink, Name: b.name, Incarnation: bs.Incarnation, Version: bs.Version, Up: true})
	nw.feed(b, Input{Kind: InLink, Name: a.name, Incarnation: as.Incarnation, Version: as.Version, Up: true})
}

// run advances simulated time by d.
func (nw *network) run(d time.Duration) {
	for end := nw.now + int64(d); nw.now < end; {
		next := nw.next()
		nw.now = min(max(next, nw.now+step), max(end, nw.now+step))
		nw.tick()
	}
}

// next returns the time of the next event.
func (nw *network) next() int64 {
	next := nw.swim
	due := func(at int64) {
		if at != 0 {
			next = min(next, at)
		}
	}

	for _, h := range nw.hosts {
		if h.alive {
			due(h.wakeAt)
			if h.m.Unsent() {
				return nw.now
			}
		}
	}

	for _, l := range nw.links {
		due(l.dead)
		if len(l.queue) > 0 {
			due(l.queue[0].at)
		}
	}
	return next
}

func (nw *network) tick() {
	for _, a := range nw.hosts {
		for _, b := range nw.hosts {
			nw.tickLink(a, b)
		}
	}

	if nw.now >= nw.swim {
		nw.swim = nw.now + 500*ms
		nw.gossipMembers()
	}

	for _, h := range nw.hosts {
		if !h.alive {
			continue
		}
		if h.wakeAt != 0 && nw.now >= h.wakeAt {
			h.wakeAt = 0
			nw.feed(h, Input{Kind: InTick})
		}

		nw.settle(h)
		h.fx = h.m.Flush(nw.now, h.fx[:0])
		nw.perform(h, h.fx)
		nw.checkVersions(h)
	}
}

func (nw *network) tickLink(a, b *host) {
	l := nw.links[[2]string{a.name, b.name}]
	switch {
	case a == b || !b.alive:
	case l.up && nw.cuts[pair(a.name, b.name)]:
		nw.breakLink(a.name, b.name)
	case l.up:
		for len(l.queue) > 0 && l.queue[0].at <= nw.now && l.up {
			f := l.queue[0].b
			l.queue = l.queue[1:]
			nw.trace("%s→%s: %s", a.name, b.name, Describe(f))
			nw.feed(b, Input{Kind: InControl, Name: a.name, Bytes: f})
		}
	case a.alive && !nw.cuts[pair(a.name, b.name)] && a.name < b.name:
		nw.connect(a, b)
	}

	l = nw.links[[2]string{b.name, a.name}]
	if !l.up && l.dead != 0 && nw.now >= l.dead && b.alive {
		// This direction also holds b's view of its link to a.
		l.dead = 0
		if n := b.m.nodes[a.name]; n != nil {
			nw.feed(b, Input{Kind: InLink, Name: a.name, Incarnation: n.incarnation})
		}
	}
}

// reachable reports whether membership traffic from a can reach b, directly or through other nodes.
func (nw *network) reachable(a, b *host) bool {
	seen := map[string]bool{a.name: true}
	for todo := []*host{a}; len(todo) > 0; todo = todo[1:] {
		if todo[0] == b {
			return true
		}
		for _, o := range nw.hosts {
			if o.alive && !seen[o.name] && !nw.cuts[pair(todo[0].name, o.name)] {
				seen[o.name] = true
				todo = append(todo, o)
			}
		}
	}
	return false
}

// gossipMembers simulates SWIM, which detects changes in reachability within half a second.
func (nw *network) gossipMembers() {
	for _, h := range nw.hosts {
		for _, o := range nw.hosts {
			if h == o || !h.alive {
				continue
			}

			was := h.member[o.name]
			now := Incarnation{}
			if o.alive && nw.reachable(h, o) {
				now = o.m.Self().Incarnation
			}
			if was == now {
				continue
			}

			h.member[o.name] = now
			if !was.IsZero() {
				nw.feed(h, Input{Kind: InMember, Name: o.name, Incarnation: was})
			}
			if !now.IsZero() {
				nw.feed(h, Input{Kind: InMember, Name: o.name, Incarnation: now, Alive: true})
			}
		}
	}
}

// probe delivers o's digest to h, as a probe ack does.
func (nw *network) probe(h, o *host) {
	d := o.m.AppendDigest(nil)
	if len(d) > DigestBytesMax {
		nw.t.Fatalf("the digest of %v has %v bytes, want at most %v", o.name, len(d), DigestBytesMax)
	}
	nw.feed(h, Input{Kind: InDigest, Name: o.name, Bytes: d})
}

// remember records the current content of a host's own OR-Set.
func (nw *network) remember(h *host) {
	if nw.past != nil {
		nw.past[moment{h.name, version{h.m.localSet.Incarnation(), h.m.localSet.Version()}}] = elementsOf(h.m.localSet)
	}
}

func elementsOf(p *crdt.Part) string {
	var l []string
	for _, e := range p.Entries() {
		l = append(l, e.Element)
	}
	slices.Sort(l)
	return strings.Join(l, " ")
}

// checkVersions checks that versions never decrease, except after an OR-Set was forgotten, and that
// each replica equals its owner's OR-Set at that version.
func (nw *network) checkVersions(h *host) {
	for _, n := range h.m.sortedNodes {
		if n.set == nil {
			continue
		}

		now := moment{n.name, version{n.incarnation, n.set.Version()}}
		if then, known := nw.past[now]; known && then != elementsOf(n.set) {
			nw.t.Fatalf("%s: the replica of %s at %v is %q, but the owner had %q",
				h.name, n.name, now, elementsOf(n.set), then)
		}
		if n.isRoutedTo() && now.n < n.minRoutableVersion {
			nw.t.Fatalf("%s: %s is routed at version %d, below the minimum of %d",
				h.name, n.name, now.n, n.minRoutableVersion)
		}
	}

	self := h.m.Self()
	for _, p := range append(h.m.Parts(), self) {
		was := h.seen[p.Owner]
		is := version{p.Incarnation, p.Version}
		if n := h.m.nodes[p.Owner]; n != nil && n.minRoutableVersion > is.n && is.incarnation == was.incarnation {
			continue // the replica was restarted and has not caught up
		}

		if is.incarnation.Less(was.incarnation) {
			nw.t.Fatalf("%v: the incarnation of %v regressed from %v to %v",
				h.name, p.Owner, was.incarnation, is.incarnation)
		}
		hasRegressed := is.incarnation == was.incarnation && is.n < was.n
		if hasRegressed && !h.m.isRetired(p.Owner) {
			nw.t.Fatalf("%v: the replica of %v regressed from %v to %v", h.name, p.Owner, was, is)
		}
		h.seen[p.Owner] = is
	}
}

func (m *Machine) isRetired(name string) bool {
	n := m.nodes[name]
	return n != nil && n.shutdownAnnounced
}

// tables returns the OR-Sets that a host routes by, including their dots.
func (h *host) tables() map[string]string {
	tables := map[string]string{h.name: tableOf(h.m.localSet)}
	for name := range h.routed {
		if h.m.nodes[name].isFullyRouted() {
			tables[name] = tableOf(h.m.nodes[name].set)
		}
	}
	return tables
}

func tableOf(p *crdt.Part) string {
	entries := slices.Clone(p.Entries())
	slices.SortFunc(entries, func(a, b crdt.Entry) int { return strings.Compare(a.Element, b.Element) })
	return fmt.Sprint(p.Incarnation(), p.Version(), entries)
}

// check checks that each machine's state matches its effects, and that digests are equal if and
// only if the tables are.
func (nw *network) check() {
	nw.t.Helper()
	live := slices.DeleteFunc(slices.Clone(nw.hosts), func(h *host) bool { return !h.alive })
	for _, h := range live {
		for _, e := range h.m.localSet.Entries() {
			if !h.own[e.Element] {
				nw.t.Fatalf("%s: %q is in the OR-Set, but was not applied", h.name, e.Element)
			}
		}

		for _, n := range h.m.sortedNodes {
			if len(n.queuedRoutingUpdates) > 0 {
				continue
			}

			if _, shown := h.routed[n.name]; shown != n.isRoutedTo() {
				nw.t.Fatalf("%v: %v is %v, but the effects left it with shown=%v", h.name, n.name, n.state, shown)
			}
			if left := h.left[n.name]; len(left) > 0 {
				nw.t.Fatalf("%v: %v elements of %v were not unrouted after it was hidden", h.name, len(left), n.name)
			}
			if n.isFullyRouted() && n.set.Len() != len(h.routed[n.name]) {
				nw.t.Fatalf("%s: %s has %d elements, but %d are routed",
					h.name, n.name, n.set.Len(), len(h.routed[n.name]))
			}
			for e := range h.routed[n.name] {
				if !n.set.Contains(e) {
					nw.t.Fatalf("%s: %q of %s is routed, but is not in the replica", h.name, e, n.name)
				}
			}

			if limit := max(h.m.cfg.BufferedBytes, n.estimatedSnapshotBytes); n.bufferedDeltaBytes > limit {
				nw.t.Fatalf("%v buffers %v bytes for %v, want at most %v", h.name, n.bufferedDeltaBytes, n.name, limit)
			}
			if got := len(h.m.servedSnapshots); got > maxServedSnapshots {
				nw.t.Fatalf("%v serves %v snapshots, want at most %v", h.name, got, maxServedSnapshots)
			}
		}

		for _, o := range live {
			same := maps.Equal(h.tables(), o.tables())
			if same != (h.m.DigestRoot() == o.m.DigestRoot()) {
				nw.t.Fatalf("the tables of %v and %v have equal=%v, but their roots are %x and %x",
					h.name, o.name, same, h.m.DigestRoot(), o.m.DigestRoot())
			}
		}
	}
}

// converged reports whether all live hosts route by the same tables, and those match their owners.
func (nw *network) converged() bool {
	for _, h := range nw.hosts {
		for _, o := range nw.hosts {
			if !h.alive || !o.alive || h == o {
				continue
			}

			n := h.m.nodes[o.name]
			reachesOwner := n != nil && n.state == Reachable && n.incarnation == o.m.Self().Incarnation
			if h.m.DigestRoot() != o.m.DigestRoot() || !reachesOwner {
				return false
			}

			for e, in := range o.own {
				if in != h.routed[o.name][e] {
					return false
				}
			}
		}
	}
	return true
}

// within fails unless the network converges within d.
func (nw *network) within(d time.Duration) time.Duration {
	nw.t.Helper()
	begin := nw.now
	for !nw.converged() {
		if nw.now-begin > int64(d) {
			nw.t.Fatalf("the tables have not converged after %v\n%v", d, nw.dump())
		}
		nw.run(time.Duration(step))
	}

	nw.check()
	return time.Duration(nw.now - begin)
}

func (nw *network) dump() string {
	var b strings.Builder
	for _, h := range nw.hosts {
		if !h.alive {
			continue
		}

		self := h.m.Self()
		fmt.Fprintf(&b, "%s@%v:%d %d entries root %x\n",
			h.name, self.Incarnation, self.Version, self.Entries, h.m.DigestRoot())
		for _, n := range h.m.sortedNodes {
			line := n.advertisedSummary()
			fmt.Fprintf(&b, "  %s@%v:%d head %d %v linked %v suspect %v swim %d wanted %d fetch %+v distrust %v\n",
				n.name, n.incarnation, line.Version, n.handshakeSetVersion, n.state, n.hasLink, n.linkSuspect,
				n.swimStatus, n.wantedVersion, n.fetch, n.hashMismatch)
		}
	}
	return b.String()
}

func describe(e *Effect) string {
	switch e.Kind {
	case FxApplied:
		return "applied"
	case FxAdd:
		return fmt.Sprintf("add %s %s", e.Name, e.Element)
	case FxRemove:
		return fmt.Sprintf("remove %s %s", e.Name, e.Element)
	case FxShow:
		return "show " + e.Name
	case FxHide:
		return "hide " + e.Name
	case FxUnroute:
		return fmt.Sprintf("unroute %s %s", e.Name, e.Element)
	case FxState:
		return e.Name + " is " + e.State.String()
	case FxReached:
		return fmt.Sprintf("reached %s:%d", e.Name, e.Version)
	case FxNewIncarnation:
		return fmt.Sprintf("reborn as %v", e.Incarnation)
	case FxAlarm:
		return "alarm: " + e.Text
	case FxRefused:
		return "refused: " + e.Text
	case FxBarrier:
		return fmt.Sprintf("barrier %d: %d of %d", e.Token, e.Acked, e.Of)
	case FxRefusal:
		return fmt.Sprintf("%s refuses %s", e.Name, e.Element)
	case FxGone:
		return fmt.Sprintf("gone %s@%v", e.Name, e.Incarnation)
	}
	return fmt.Sprintf("effect %d", e.Kind)
}

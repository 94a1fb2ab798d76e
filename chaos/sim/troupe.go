package sim

import (
	"slices"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/wamp"
)

// troupe plays the clients of a world, and judges what they saw.
type troupe struct {
	w      *World
	crowd  *crowd
	ledger *ledger
	core   []int // the nodes that were healed for good
	heavy  bool  // what is published fills windows, so that frames may be lost in any outage
}

// heavyWorlds is the share of worlds whose clients publish much at a time.
const heavyWorlds = 0.25

// clientsPerNode: a run of two and a half minutes does several hundred things, whatever its size.
const clientsPerNode = 3

func init() {
	newTraffic = func(w *World) traffic { return newTroupe(w) }
}

func newTroupe(w *World) *troupe {
	t := &troupe{w: w, ledger: newLedger(func() int64 { return w.now })}
	t.ledger.count, t.ledger.collide, t.ledger.standby = &w.count, w.draw.idBits < 53, w.draw.standby
	t.ledger.alone, t.ledger.crowded = w.draw.query, w.draw.retainedEvents != 0
	t.ledger.settled = t.settled
	t.ledger.trouble, t.ledger.torn = t.trouble, t.torn
	t.ledger.late = func(a, b int, from, until int64) bool { return w.journal.trouble(a, b, from, until) != calm }
	t.ledger.apart, t.ledger.severed, t.ledger.doubled = t.apart, t.severed, t.doubled
	t.ledger.gone, t.ledger.heir, t.ledger.died, t.ledger.left = t.gone, t.heir, t.died, t.left
	t.ledger.vacant, t.ledger.whole, t.ledger.grace = t.vacant, t.whole, int64(w.draw.resumeGrace)
	t.ledger.wait.gone = int64(w.draw.failMax + w.draw.hideAfter + w.draw.leaveGrace + goneSlack)
	t.ledger.report = func(v violation) { w.violate("%s: %s", v.rule, v.text) }
	t.crowd = &crowd{place: t, rnd: w.rnd, ledger: t.ledger, realm: "realm1", padMax: min(w.draw.window/64, w.draw.outboxBytes/8)}
	if w.draw.outboxBytes <= 1<<20 {
		t.crowd.outbox = w.draw.outboxBytes
	}
	if w.chance(heavyWorlds) {
		t.heavy, t.crowd.padMax = true, min(largePad, w.draw.window/4, w.draw.outboxBytes/8)
	}
	return t
}

// trouble is what a fault may have done to two nodes, as far as it did.
func (t *troupe) trouble(a, b int, from, until int64) trouble {
	if a == b {
		return t.w.journal.trouble(a, b, from, until)
	}
	t.w.history.upTo(until)
	seen := t.w.history.worst(a, b, from, until)
	if seen == calm {
		return calm
	}
	if t.heavy && seen == torn && t.w.journal.trouble(a, b, from, until) != calm {
		return torn
	}
	return min(seen, t.w.journal.trouble(a, b, from, until))
}

func (t *troupe) torn(a, b int, at int64) int64 {
	seen, noted := t.w.history.tornBefore(a, b, at), t.w.journal.torn(a, b, at)
	if seen == 0 || noted == 0 && !t.heavy {
		return 0
	}
	return max(seen, noted)
}

// settled: that a node was not is an excuse only where a fault touched one of its pairs, or either end.
func (t *troupe) settled(node int, from, until int64) bool {
	d := &t.w.draw
	before := from - int64(d.hideAfter+d.failMax) - t.ledger.wait.recovered // as long it may take until it is clear that another is away
	for other := range t.w.sites {
		if t.w.journal.trouble(node, other, before, until) != calm {
			return t.w.history.settledFor(node, from, until) >= (until-from)*2/3
		}
	}
	return true
}

// goneSlack is what telling takes beyond the times of membership and tables.
const goneSlack = 10 * time.Second

// gone says that a has given b up at some time in between.
func (t *troupe) gone(a, b int, from, until int64) bool {
	for _, at := range t.w.tables.gaveUp[givenUp{a, t.w.sites[b].name}] {
		if at >= from && at <= until {
			return true
		}
	}
	return false
}

func (t *troupe) apart(a, b int, at int64) bool {
	return t.gone(a, b, 0, at) || t.w.sites[a].stranger(t.w.sites[b].name, at, at)
}

func (t *troupe) severed(a, b int, from, until int64) bool {
	return a != b && (t.without(a, b, from, until) || t.without(b, a, from, until))
}

// without says that node a had given b up at some time in between, or before and not met it again, or never met it at all.
func (t *troupe) without(a, b int, from, until int64) bool {
	s, other := t.w.sites[a], t.w.sites[b].name
	if s.stranger(other, from, from) {
		return true
	}
	last := int64(0)
	for _, at := range t.w.tables.gaveUp[givenUp{a, other}] {
		if at <= until {
			last = max(last, at)
		}
	}
	return last >= from || last > 0 && !slices.ContainsFunc(s.met[other], func(at int64) bool { return at > last && at <= from })
}

// heir says that node a has heard from others what b left behind: it had not met b itself, and one of them gave b up, or
// was about to when it ended.
func (t *troupe) heir(a, b int, from, until int64) bool {
	if !t.w.sites[a].stranger(t.w.sites[b].name, from, until) {
		return false
	}
	for other := range t.w.sites {
		due := t.w.tables.bequeathed[givenUp{other, t.w.sites[b].name}]
		if t.gone(other, b, from, until+t.ledger.wait.settled) || within(due, from, until) {
			return true
		}
	}
	return false
}

func (t *troupe) died(node int, from, until int64) bool {
	return within(t.w.sites[node].deaths, from, until)
}

func (t *troupe) left(node int, from, until int64) bool {
	return within(t.w.sites[node].leaves, from, until)
}

func (t *troupe) vacant(a, b int, at int64) bool {
	p := t.w.sites[a].p
	if p == nil {
		return false
	}
	i, found := p.heldAt(t.w.sites[b].name)
	return found && p.held[i].vacant != 0 && p.held[i].vacant <= at
}

// lookAtTrails looks each second what nodes keep for roamers.
func (t *troupe) lookAtTrails() {
	for i, s := range t.w.sites {
		if s.p == nil || s.p.paused || s.twin {
			continue
		}
		s.p.sim.EachKept(func(match wamp.Match, topic string) {
			t.w.count.TrailsSeen++
			if p := (pattern{match, topic}); !t.ledger.wanted(p, i, t.w.now) {
				t.ledger.broken(ruleKeptWanted, "%v keeps events of %v", s.p, p)
			}
		})
	}
	t.w.after(time.Second, t.lookAtTrails)
}

// doubled says that two processes had the same name in between, or until so shortly before that others may not have sorted
// it out.
func (t *troupe) doubled(from, until int64) bool {
	for _, s := range t.w.sites {
		for i, born := range s.births {
			if s.twin && born <= until && (i >= len(s.deaths) || s.deaths[i] >= from-t.ledger.wait.recovered) {
				return true
			}
		}
	}
	return false
}

// whole says that no fault touched the node in between, nor any two others. One node may have been lost, if all
// others, who may keep events, know that it is no more: one that says nothing may only be cut off, and go on with its clients.
func (t *troupe) whole(node int, from, until int64) bool {
	w, lost := t.w, -1
	if t.doubled(from, until) {
		return false
	}
	for i, s := range w.sites {
		switch {
		case s.twin:
		case t.trouble(i, i, from, until) == calm:
		case lost >= 0 || i == node || !t.knownLost(i, until):
			return false
		default:
			lost = i
		}
	}
	for i := range w.draw.nodes {
		for j := range i {
			end := until
			if i == lost || j == lost {
				end = w.journal.site(w.sites[lost]).torn.since - 2*int64(historyEvery)
			}
			if end > from && t.trouble(i, j, from, end) != calm {
				return false
			}
		}
	}
	return true
}

// knownLost says that all other nodes know it.
func (t *troupe) knownLost(b int, at int64) bool {
	for a, s := range t.w.sites {
		if a != b && s.p != nil && !s.twin && !t.knowsLost(a, b, at) {
			return false
		}
	}
	return true
}

// knowsLost says that node a knows that b is leaving, has left, or has died and is not there again.
func (t *troupe) knowsLost(a, b int, at int64) bool {
	s := t.w.sites[b]
	if t.w.journal.site(s).torn.open == 0 {
		return false
	}
	if s.p != nil {
		return s.p.leaving
	}
	p := t.w.sites[a].p
	i, found := p.heldAt(s.name)
	return found && p.held[i].state == gossip.Buried || t.vacant(a, b, at)
}

// moment is how long before the end of its node a session may have ended and still count as ended with it.
const moment = int64(time.Second)

// within says that one of the times lies in between, or a moment later.
func within(times []int64, from, until int64) bool {
	return slices.ContainsFunc(times, func(at int64) bool { return at >= from && at <= until+moment })
}

func (t *troupe) start() {
	for range max(12, clientsPerNode*t.w.draw.nodes) {
		t.crowd.add()
	}
	for node := range t.w.draw.nodes {
		t.crowd.watch(node)
	}
	for range max(2, t.w.draw.nodes/2) {
		t.crowd.roam()
	}
	t.lookAtTrails()
	t.crowd.retainOnce()
}

func (t *troupe) healed(core []int) { t.core = core }

// rest: clients start nothing new; probes try out what is believed where all is healed.
func (t *troupe) rest() {
	t.crowd.stop()
	if t.w.opts.Calm && t.w.opts.Duration >= t.w.draw.aliveRun+meetWithin { // there was nothing to heal
		for node := range t.nodes() {
			t.core = append(t.core, node)
		}
	}
	if len(t.core) > 0 {
		t.w.after(probeAfter, func() { t.crowd.probe(t.core) })
	}
}

// meetWithin is what nodes need, beyond the time in which membership completes its views, to know all of each other before a run ends.
const meetWithin = 40 * time.Second

// probeAfter is how long after the clients' last act the tables may still change.
const probeAfter = 500 * time.Millisecond

func (t *troupe) finish() {
	t.w.history.look()
	t.ledger.checkEnd()
	t.crowd.checkKept()
	t.checkRecords()
	t.checkHeldByOwners()
	if len(t.core) > 0 {
		t.crowd.checkProbes()
	}
}

// The world as clients see it.

func (t *troupe) later(d time.Duration, f func()) { t.w.after(d, f) }
func (t *troupe) nodes() int                      { return t.w.draw.nodes }

func (t *troupe) serves(node int) bool {
	p := t.w.sites[node].p
	return p != nil && p.serving && !p.paused
}

func (t *troupe) connect(node int, end clientSide) clientLink {
	s := end.(*session)
	c := t.w.openClient(node, s)
	c.serializer = s.serializer
	return c
}

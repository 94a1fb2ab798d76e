package sim

import (
	"slices"
	"time"

	"kleeblatt/internal/codec"
	"kleeblatt/internal/tables"
	"kleeblatt/internal/wamp"
)

// Roamers are clients that go on elsewhere. Their application gets the events of some topics once, and in order
// per publisher, whatever becomes of a connection or of its node. They do it as any client is meant to do it: a
// session on another node, the same subscriptions behind a barrier, what was published meanwhile from those who
// keep it, and then what has come since.

const (
	// resumeGrace is for how long a topic's events are kept after the last one who wanted that has gone.
	resumeGrace = 30 * time.Second
	// awayMax is how long most roamers stay away at most, once their connection has broken.
	awayMax = 20 * time.Second
	// lookBack is how much further than to the last sign of life they ask back: what they had read then may have been
	// sent long before.
	lookBack = 30 * time.Second
	// hadMax is how many of the last events that they have had they name: what comes begins near the latest.
	hadMax = 16
	// switchBarrier is the x_barrier of the subscriptions in a new session.
	switchBarrier = 2 * time.Second
	// settleWithin is how long they wait for a new session that gives no answers.
	settleWithin = 10 * time.Second
	// pingEvery is how often those ping who can, and pongWithin how long they wait for a pong.
	pingEvery  = 5 * time.Second
	pongWithin = 12 * time.Second
)

// patternDrain is what a node publishes to its own clients before it leaves.
var patternDrain = pattern{wamp.Exact, tables.TopicDrain}

// roamer is one of them. It has one session, and two during a switch from a node that still serves it.
type roamer struct {
	c       *crowd
	follows []*followed
	pings   bool // it sees pongs; a browser does not
	node    int  // that it has turned to last

	s     *session  // whose events its application gets; it may be over
	was   []any     // the ids of its latest sessions
	next  *session  // in which it is about to go on
	x     *crossing // the switch under way, nil for none
	tries int       // that have failed
}

// crossing is one switch, until the application has all that it has missed.
type crossing struct {
	from    *session // nil: this is the beginning
	drained bool     // the node has said that it is about to leave
}

// roam lets one more roamer loose.
func (c *crowd) roam() {
	r := &roamer{c: c, pings: c.rnd.IntN(2) == 0, node: c.rnd.IntN(c.place.nodes()), x: &crossing{}}
	for _, i := range c.rnd.Perm(len(keepable))[:1+c.rnd.IntN(2)] {
		r.follows = append(r.follows, &followed{pattern: keepable[i], r: r, had: map[tag]bool{}, known: map[uint64]int64{}, last: map[uint32]handed{}})
	}
	c.roamers = append(c.roamers, r)
	r.cross()
	r.later()
	r.ping()
}

// cross opens a session on the next node.
func (r *roamer) cross() {
	c := r.c
	if c.stopped {
		return
	}
	r.node = (r.node + 1) % c.place.nodes()
	s := c.newSession(r.node)
	s.roamer, r.next = r, s
	s.begin = func() { r.settle(s) }
	s.ended = func() { r.lost(s) }
	c.place.later(settleWithin, func() {
		if r.next == s {
			s.breakOff()
		}
	})
}

// settle subscribes to all anew.
func (r *roamer) settle(s *session) {
	r.was = append(r.was[max(0, len(r.was)+1-hadMax):], s.id)
	s.subscribe(subscription{pattern: patternDrain})
	for _, f := range r.follows {
		f.enter(s, r.x.from)
	}
}

// arrived is called when one topic has caught up. With the last of them the switch is over.
func (r *roamer) arrived() {
	for _, f := range r.follows {
		if f.waits {
			return
		}
	}
	old, x, count := r.s, r.x, r.c.ledger.count
	r.s, r.next, r.x, r.tries = r.next, nil, nil, 0
	if x.from == nil {
		return
	}
	count.Switches++
	countIf(&count.SwitchesAhead, old.state == sessionOpen)
	if old.state == sessionOpen {
		old.leave()
	}
}

// lost is called when one of its sessions is over.
func (r *roamer) lost(s *session) {
	c := r.c
	if s == r.s {
		r.countEnd(s)
	}
	switch {
	case s == r.next: // it begins again, with what it knew of the session before
		r.next = nil
		pause := min(100*time.Millisecond<<r.tries, 5*time.Second)
		r.tries++
		c.place.later(pause+time.Duration(c.rnd.Int64N(int64(pause))), r.cross)
	case s == r.s && r.x == nil:
		r.x = &crossing{from: s}
		c.place.later(r.away(), r.cross)
	}
}

func (r *roamer) countEnd(s *session) {
	l, now := r.c.ledger, s.now()
	if !s.broke && l.died(s.node, now-moment, now) && !l.left(s.node, now-moment, now) {
		l.count.RoamersCrashed++
		same := slices.ContainsFunc(r.c.crashed, func(o *session) bool { return o.node == s.node && now-o.over <= 2*moment })
		countIf(&l.count.CrashesOfRoamers, !same)
		r.c.crashed = append(r.c.crashed, s)
	}
	countIf(&l.count.RoamersDismissed, s.dismissed)
}

// away is how long it takes the client to come back: it may be in a tunnel.
func (r *roamer) away() time.Duration {
	rnd := r.c.rnd
	switch rnd.IntN(10) {
	case 0:
		return time.Duration(r.c.ledger.grace + rnd.Int64N(int64(45*time.Second)))
	case 1, 2, 3, 4:
		return time.Duration(rnd.Int64N(int64(500 * time.Millisecond)))
	}
	return time.Duration(rnd.Int64N(int64(awayMax)))
}

// warned takes the word that its node is about to leave: it goes on elsewhere while the old session still
// delivers.
func (r *roamer) warned(s *session, m *codec.Message) {
	args, _ := codec.ReadPayload(s.serializer, m.Payload)
	name, within := "", uint64(0)
	if len(args) > 1 {
		name, _ = args[0].(string)
		within, _ = args[1].(uint64)
	}
	if name != nodeName(s.node) || within == 0 {
		r.c.ledger.broken(ruleNodeNews, "session %v is told that %q leaves within %d ms", s, name, within)
		return
	}
	r.c.ledger.count.DrainsHeard++
	if s == r.s && r.x == nil {
		r.x = &crossing{from: s, drained: true}
		r.c.place.later(time.Duration(r.c.rnd.Int64N(int64(within)))*time.Millisecond, r.cross)
	}
}

// clock stands still while the client is away.
func (r *roamer) clock() int64 {
	if r.x != nil && r.x.from != nil {
		return r.x.from.alive
	}
	return r.c.ledger.clock()
}

// later lets it act after a while.
func (r *roamer) later() {
	r.c.place.later(time.Duration(r.c.rnd.ExpFloat64()*float64(actEvery)), func() {
		if !r.c.stopped {
			r.act()
			r.later()
		}
	})
}

// act does one thing, if its application is served.
func (r *roamer) act() {
	s, rnd := r.s, r.c.rnd
	if s == nil || r.x != nil || s.state != sessionOpen || s.stalled != 0 {
		return
	}
	switch n := rnd.IntN(100); {
	case n < 30:
		s.publish(pick(rnd, topics), 0, publication{acknowledge: rnd.IntN(3) == 0, includeMe: rnd.IntN(8) == 0})
	case n < 34:
		s.breakOff()
	case n < 35:
		s.stall(time.Duration(rnd.Int64N(stallMax)))
	}
}

// ping is a sign of life where an answer comes, and the end of the connection where none has come for long.
func (r *roamer) ping() {
	if !r.pings {
		return
	}
	r.c.place.later(pingEvery, func() {
		if s := r.s; s != nil && s.state == sessionOpen && s.stalled == 0 {
			if r.c.place.serves(s.node) {
				s.alive = s.now()
			} else if r.x == nil && s.now()-max(s.alive, s.lately) > int64(pongWithin) {
				s.breakOff()
			}
		}
		r.ping()
	})
}

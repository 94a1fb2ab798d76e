package node

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/tinylib/msgp/msgp"

	"kleeblatt/broker"
	"kleeblatt/gossip"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
	"kleeblatt/internal/worker"
)

// What nodes ask each other of trails, for a client that has lost its node, and when a topic gets another keeper.

const (
	// questionTrails names topics and an age: what do you have of them? Answered when all that was published
	// before has arrived.
	questionTrails wire.QuestionKind = 65
	// questionKeeping names a topic. It is answered when that is kept.
	questionKeeping wire.QuestionKind = 66
	// questionLapsing asks: which topics are still kept although nobody wants them any more? And did your clients
	// publish before you had reached me? It says true if the asking node has left out events for the other one.
	questionLapsing wire.QuestionKind = 67
)

// missed answers a client that has lost its node: what has been published since then?
func (o *cluster) missed(q *worker.Ask, answer func(worker.Answer)) {
	e := o.tables.Subscription(q.Realm, q.ID)
	if e == nil {
		answer(worker.Answer{Err: wamp.ErrNoSuchSubscription})
		return
	}
	h := worker.History{Match: e.Match, Topic: e.Topic}
	name := string(worker.AppendHistoryName(nil, q.Realm, &h))
	var whom []string
	if t := o.trails.all[name]; t != nil {
		whom = o.ranked(name, o.histories.others)
		whom = whom[:min(trailAskers, len(whom))]
		if i := slices.Index(whom, o.n.name); i > 0 && t.keeps { // the shortest way first
			whom[0], whom[i] = whom[i], whom[0]
		}
	}
	s := &o.trails.stats
	s.Resumed++
	begun := o.h.loop.Now()
	var events []*broker.HistoryEvent
	cut := false
	var next func()
	end := func(complete bool) {
		s.Events += uint64(len(events))
		switch {
		case complete:
		case cut:
			s.CutOff++
		default:
			s.Unkept++
		}
		a := q.Events(&h, events)
		a.Incomplete, a.SaysSo = !complete, true
		// What of it comes live as well has to come first: the client keeps the order by that.
		o.arrived(func(live round) {
			a.Incomplete = a.Incomplete || !live.all
			answer(a)
		})
	}
	next = func() {
		if len(whom) == 0 {
			end(false)
			return
		}
		who := whom[0]
		whom = whom[1:]
		question := q.Trail
		question.Ago += (o.h.loop.Now() - begun) / int64(time.Millisecond) // what the others took
		o.askTrail(who, name, &question, func(p worker.TrailPart, all bool) {
			cut = cut || !all
			if p.Complete && all {
				events = p.Events
				end(true)
				return
			}
			events = broker.MergeHistories(events, p.Events)
			next()
		})
	}
	next()
}

// askTrail asks one node, which may be this one.
func (o *cluster) askTrail(who, name string, q *worker.TrailQuestion, done func(p worker.TrailPart, all bool)) {
	read := func(b []byte, all bool) {
		parts := o.h.worker.ParseTrails(b)
		if len(parts) != 1 {
			done(worker.TrailPart{}, all)
			return
		}
		done(parts[0], all)
	}
	if who == o.n.name {
		asked := o.h.worker.TrailTime(o.h.loop.Now())
		o.arrived(func(a round) {
			own := *q
			own.Late = a.late
			read(o.h.worker.AppendTrails(nil, [][]byte{[]byte(name)}, asked, &own), a.all)
		})
		return
	}
	p := o.peers[who]
	if p == nil {
		done(worker.TrailPart{}, true)
		return
	}
	o.askNode(p, questionTrails, appendTrailQuestion(nil, q, []string{name}), questionWait, func(answer []byte, ok bool) {
		if !ok {
			done(worker.TrailPart{}, !p.mayPublish())
			return
		}
		all, trails := o.readArrived(answer)
		read(trails, all)
	})
}

func appendTrailQuestion(dst []byte, q *worker.TrailQuestion, names []string) []byte {
	dst = msgp.AppendUint64(dst, uint64(q.Ago))
	dst = wire.AppendIDs(dst, q.Had)
	dst = msgp.AppendArrayHeader(dst, uint32(len(names)))
	for _, name := range names {
		dst = msgp.AppendString(dst, name)
	}
	return dst
}

// appendArrived begins an answer: whether all that was published before has arrived, and of which nodes.
func appendArrived(dst []byte, all bool, of nodeHashes) []byte {
	return wire.AppendIDs(msgp.AppendBool(dst, all), of)
}

// readArrived reads that, for this node: what others can reach may be more or less.
func (o *cluster) readArrived(answer []byte) (all bool, rest []byte) {
	r := wire.Reader{B: answer}
	all = r.Bool()
	of := r.IDs(nil, broker.MaxNodes)
	return all && !r.Bad && o.covers(of), r.B
}

// questionTrails answers with what is kept of each topic.
func (o *cluster) questionTrails(_ *peer, question []byte, reply func([]byte, bool)) {
	r := wire.Reader{B: slices.Clone(question)}
	q := worker.TrailQuestion{Ago: int64(r.Num(math.MaxInt32)), Had: r.IDs(nil, math.MaxUint8)}
	var names [][]byte
	for n := r.Count(trailNames); n > 0 && !r.Bad; n-- {
		names = append(names, r.Text())
	}
	if r.Bad {
		reply(nil, false)
		return
	}
	asked := o.h.worker.TrailTime(o.h.loop.Now())
	o.arrived(func(a round) {
		q.Late = a.late
		reply(o.h.worker.AppendTrails(appendArrived(nil, a.all, a.of), names, asked, &q), true)
	})
}

// fetchTrails asks those who may have kept the topics before.
func (o *cluster) fetchTrails(batch []*heldTrail, done func()) {
	var of [broker.MaxNodes][]*heldTrail
	for _, t := range batch {
		for _, name := range o.ranked(t.name, o.histories.others)[:min(trailAskers, len(o.histories.others)+1)] {
			if p := o.peers[name]; p != nil {
				of[p.slot] = append(of[p.slot], t)
			}
		}
	}
	left := 1
	over := func() {
		if left--; left == 0 {
			done()
		}
	}
	for slot, ts := range of {
		if len(ts) > 0 {
			left++
			o.fetchFrom(o.slots[slot], ts, over)
		}
	}
	over()
}

func (o *cluster) fetchFrom(p *peer, ts []*heldTrail, done func()) {
	if len(ts) == 0 || p == nil {
		done()
		return
	}
	some := ts[:min(len(ts), trailNames)]
	var names []string
	for _, t := range some {
		names = append(names, t.name)
	}
	o.askNode(p, questionTrails, appendTrailQuestion(nil, &worker.TrailQuestion{Ago: trailAll}, names), questionWait, func(answer []byte, ok bool) {
		all, rest := false, []byte(nil)
		if ok {
			all, rest = o.readArrived(answer)
		}
		parts := o.h.worker.ParseTrails(rest)
		for i := range parts[:min(len(parts), len(some))] {
			if all {
				o.h.worker.MergeTrail(some[i].realm, &some[i].h, &parts[i])
			}
		}
		if ok && !all && p.asked() {
			o.trails.later(some, o.h.loop.Now())
		}
		if len(parts) == 0 {
			done()
			return
		}
		o.fetchFrom(p, ts[min(len(parts), len(some)):], done)
	})
}

// askLapsing asks the nodes that have come for the topics whose subscribers are all away: the tables say nothing of
// them any more. A node that was given up here learns by the question that events have passed it by. It may have stood still
// meanwhile, and have noticed nothing.
func (o *cluster) askLapsing() {
	x := &o.trails
	if len(x.unasked) == 0 {
		return
	}
	left, asked := x.unasked[:0], []*peer(nil)
	for _, p := range x.unasked {
		switch {
		case o.slots[p.slot] != p || !p.asked():
		case p.state != gossip.Reachable: // it is being shown
			left = append(left, p)
		default:
			asked = append(asked, p)
		}
	}
	clear(x.unasked[len(left):])
	x.unasked = left
	x.asking += len(asked)
	for _, p := range asked {
		o.askNode(p, questionLapsing, msgp.AppendBool(nil, p.leftOut), questionWait, func(answer []byte, ok bool) {
			o.look = true
			p.leftOut = p.leftOut && !ok
			if o.lapsing(answer); !ok && p.mayPublish() {
				o.tellTrail(nil, worker.TrailMissed)
			}
			if x.asking--; x.asking == 0 {
				meeting := x.meeting
				x.meeting = nil
				for _, done := range meeting {
					done(len(x.unasked) == 0)
				}
			}
		})
	}
}

// whenMet calls done when the nodes that have come have said whether their clients published without this one, and it
// has drawn its conclusions. met is false if one of them cannot be asked yet.
func (o *cluster) whenMet(done func(met bool)) {
	x := &o.trails
	if o.askLapsing(); x.asking > 0 {
		x.meeting = append(x.meeting, done)
		return
	}
	done(len(x.unasked) == 0)
}

// lapsing takes the answer: names, and for how many milliseconds they are kept.
func (o *cluster) lapsing(answer []byte) {
	now := o.h.loop.Now()
	r := wire.Reader{B: answer}
	if len(answer) > 0 && r.Bool() {
		o.keepAnew()
	}
	for len(r.B) > 0 && !r.Bad {
		left, name := int64(r.Num(math.MaxInt32)), r.Text()
		realm, h, ok := worker.ParseHistoryName(name)
		if r.Bad || !ok {
			return
		}
		t := o.trailOf(realm, h.Match, strings.Clone(h.Topic), true)
		if !t.wanted() {
			t.lapseAt = max(t.lapseAt, now+left*int64(time.Millisecond))
			o.lookAt(t)
		}
	}
}

// keepAnew is called when a node has come whose clients have published without it: what they did is fetched from
// those who have it.
func (o *cluster) keepAnew() {
	o.tellTrail(nil, worker.TrailMissed)
	for _, t := range o.trails.list {
		o.freshen(t)
	}
}

func (o *cluster) questionLapsing(p *peer, question []byte, reply func([]byte, bool)) {
	if r := (wire.Reader{B: question}); r.Bool() {
		o.keepAnew()
	}
	now := o.h.loop.Now()
	apart := o.servingAt != 0 && (p.state != gossip.Reachable || o.servingAt < p.stateAt)
	answer := msgp.AppendBool(nil, apart)
	for _, t := range o.trails.list {
		if left := (t.lapseAt - now) / int64(time.Millisecond); t.lapseAt != 0 && left > 0 && len(answer) < answerBytesMax/2 {
			answer = msgp.AppendString(msgp.AppendUint64(answer, uint64(left)), t.name)
		}
	}
	reply(answer, true)
}

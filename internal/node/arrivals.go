package node

import (
	"math"
	"slices"

	"github.com/tinylib/msgp/msgp"

	"kleeblatt/broker"
	"kleeblatt/gossip"
	"kleeblatt/internal/wire"
	"kleeblatt/internal/worker"
	"kleeblatt/transport/link"
)

// questionArrived has the number of a round: its answer comes behind all that the other node has published until
// then, in the lane that the question's number stands for.
const questionArrived wire.QuestionKind = 64

// arrivalRounds make certain that what was published on any node has arrived here. Those who ask while a round is under
// way share the next one, so a thousand clients that come at once cost a few rounds.
type arrivalRounds struct {
	running bool
	waiting []func(round)
	number  uint64                  // of the round
	others  [broker.MaxNodes]others // by place: their rounds that this node takes part in
}

// round is what a round has found out.
type round struct {
	of   nodeHashes         // everything that these nodes had published is here
	all  bool               // no other one may have published something
	late []worker.TrailSpan // when two nodes did not hear of each other
}

// others is the round of another node: one look at our workers serves all of its lanes.
type others struct {
	number  uint64
	waiting []func()
}

// nodeHashes are nodes by the hashes of their names, which all nodes understand.
type nodeHashes []uint64

// arrived calls done when everything that was published before is here, as far as nodes answer.
func (o *cluster) arrived(done func(round)) {
	o.arrivals.waiting = append(o.arrivals.waiting, done)
	if !o.arrivals.running {
		o.arrive()
	}
}

func (o *cluster) arrive() {
	x := &o.arrivals
	x.running = true
	x.number++
	number := msgp.AppendUint64(nil, x.number)
	served := x.waiting
	x.waiting = nil
	left, a := 1, round{of: nodeHashes{broker.Hash(o.n.name)}, all: true}
	over := func() {
		if left--; left > 0 {
			return
		}
		o.whenMet(func(met bool) {
			o.handedOver(func() { // to the workers of this node
				x.running = false
				a.all = a.all && met
				a.late = worker.JoinSpans(append(a.late, o.silences()...))
				for _, done := range served {
					done(a)
				}
				if len(x.waiting) > 0 && !x.running {
					o.arrive()
				}
			})
		})
	}
	left++
	o.handedOver(over)
	for _, p := range o.places() {
		switch {
		case p == nil:
		case p.asked():
			a.of = append(a.of, broker.Hash(p.name))
			for range link.Lanes { // numbers follow each other, so each lane has one
				left++
				o.askNode(p, questionArrived, number, questionWait, func(answer []byte, ok bool) {
					a.all = a.all && (ok || !p.mayPublish())
					a.hear(o.readView(answer))
					over()
				})
			}
		default:
			a.all = a.all && !p.mayPublish()
		}
	}
	over()
}

// view is what a node answers to a round: whom it reaches, and its silences.
type view struct {
	reached nodeHashes
	late    []worker.TrailSpan
}

// hear takes the view of a node that answers. Whom it reaches may have published something, even if this one takes it for
// dead.
func (a *round) hear(v view) {
	for _, h := range v.reached {
		a.all = a.all && slices.Contains(a.of, h)
	}
	a.late = append(a.late, v.late...)
}

func (o *cluster) appendView(dst []byte) []byte {
	var reached nodeHashes
	for _, p := range o.places() {
		if p != nil && p.state == gossip.Reachable {
			reached = append(reached, broker.Hash(p.name))
		}
	}
	return o.appendSilences(wire.AppendIDs(dst, reached))
}

func (o *cluster) readView(b []byte) (v view) {
	if len(b) > 0 {
		r := wire.Reader{B: b}
		v.reached = r.IDs(nil, broker.MaxNodes)
		v.late = o.readSilences(r.B)
	}
	return v
}

// covers says whether all nodes that may publish, as this one knows, are among these. Another node may not have met one
// of them yet, or may have given it up already.
func (o *cluster) covers(of nodeHashes) bool {
	for _, p := range o.places() {
		if p != nil && p.mayPublish() && !slices.Contains(of, broker.Hash(p.name)) {
			return false
		}
	}
	return slices.Contains(of, broker.Hash(o.n.name))
}

// mayPublish says that the node may be there, with clients that publish, whether or not we reach it.
func (p *peer) mayPublish() bool {
	return !p.refused && (p.asked() || p.missing() && p.state != gossip.Gone && p.state != gossip.Forgotten)
}

// questionArrived answers when each worker has handed over what it had published, with this node's view. A node for
// which events were left out gets no answer until it knows of that.
func (o *cluster) questionArrived(p *peer, question []byte, reply func([]byte, bool)) {
	if p.leftOut {
		if o.trails.asking == 0 && !slices.Contains(o.trails.unasked, p) {
			o.trails.unasked = append(o.trails.unasked, p)
		}
		reply(nil, false)
		return
	}
	r := wire.Reader{B: question}
	number := r.Num(math.MaxUint64)
	x := &o.arrivals.others[p.slot]
	begun := len(x.waiting) > 0 && x.number == number
	if !begun {
		*x = others{number: number}
	}
	x.waiting = append(x.waiting, func() {
		if begun { // the view is with the first answer
			reply(nil, true)
		} else {
			reply(o.appendView(nil), true)
		}
	})
	if begun {
		return
	}
	o.handedOver(func() {
		if x.number == number {
			waiting := x.waiting
			x.waiting = nil
			for _, done := range waiting {
				done()
			}
		}
	})
}

// handedOver calls done on the cluster loop when what the workers of this node had published until now is with those
// whom it is for: on this node, or with the links.
func (o *cluster) handedOver(done func()) {
	left := len(o.n.executors)
	over := func() {
		if left--; left == 0 {
			done()
		}
	}
	for _, h := range o.n.executors {
		// A worker's frames leave at the end of the turn, behind its other mail. So it answers in the next turn.
		h.later(func(h *executor) {
			h.later(func(h *executor) { h.tellCluster(mail{kind: mailDo, do: over}) })
		})
	}
}

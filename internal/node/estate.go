package node

import (
	"cmp"
	"slices"
	"time"

	"kleeblatt/broker"
	"kleeblatt/gossip"
	"kleeblatt/internal/tables"
)

// The cluster loop's part of what nodes leave behind (tables/estate.go). A node that joins asks each of the
// others what there is, and takes clients when it knows all: so restarts that follow each other without a
// pause lose nothing. One that leaves says so beforehand, while it still answers; the others then do what
// they would do without it.

const (
	// handOverWait is how long a leaving node waits for the others to take over: they fetch a few megabytes
	// from it.
	handOverWait = 3 * time.Second
	// firstReleaseWait is how long a joining node waits for nodes of version 0.1. They cannot be asked.
	// They take over what its former life carried 2 s after a goodbye, and 2 s later if the joining node is
	// preferred for it.
	firstReleaseWait = int64(4500 * time.Millisecond)
	// awayRetry is how soon a node asks again whether one that it has never met may still come back.
	awayRetry = int64(3 * time.Second)
	// defaultLeaveGrace is what gossip takes where nothing is configured.
	defaultLeaveGrace = 30 * time.Second
)

// estate is how far this node knows what others have left behind.
type estate struct {
	known   bool            // all of it: from then on this node has it itself, and asks no other
	told    map[*peer]int64 // who has told what there is; the time is when that counts, 0: it is being asked
	asking  bool            // one at a time: most would tell the same
	sums    tables.EstateSums
	heard   map[string]struct{}       // what sums are of, while not all have told
	leaving broker.NodeSet            // who has said that it is about to leave
	met     map[tables.Owner]struct{} // the lives that have told this node all by themselves, while it is not known
}

func newEstate() estate {
	return estate{told: map[*peer]int64{}, heard: map[string]struct{}{}, met: map[tables.Owner]struct{}{}}
}

// reached notes that a life has told everything itself, or was this process's own. So what it leaves behind when it
// goes is known from then on.
func (x *estate) reached(life tables.Owner) {
	if !x.known {
		x.met[life] = struct{}{}
	}
}

// forget is called when a node, or its life, is gone: the next one is another.
func (x *estate) forget(p *peer) {
	delete(x.told, p)
	x.leaving.Remove(uint8(p.slot))
}

// complete says whether everybody who can be reached has told, once.
func (o *cluster) complete(now int64) bool {
	return o.knowsEstate(now) && (o.servingAt != 0 || !o.roster.Greeting())
}

// knowsEstate says whether everybody has told what others left behind. From then on nobody is asked for that: who
// asks late inherits from nodes that have come back.
func (o *cluster) knowsEstate(now int64) bool {
	if o.estate.known {
		return true
	}
	for _, p := range o.places() {
		if p != nil && p.state == gossip.Reachable {
			if at := o.estate.told[p]; at == 0 || at > now {
				return false
			}
		}
	}
	if o.histories.behind() {
		return false
	}
	o.estate.known, o.estate.heard, o.estate.met = true, map[string]struct{}{}, nil
	return true
}

// tickEstate asks the next node that has not told yet.
func (o *cluster) tickEstate(now int64) {
	o.directory.Overdue(now, now+awayRetry, o.maybeOver)
	o.retainInherited()
	x := &o.estate
	if x.asking || x.known {
		return
	}
	for _, p := range o.places() {
		if p == nil || p.state != gossip.Reachable {
			continue
		}
		if _, known := x.told[p]; !known {
			o.askEstate(p)
			return
		}
	}
}

// estateWakeAt is when something is due, 0 for never.
func (o *cluster) estateWakeAt(now int64) int64 {
	at := o.directory.InheritedDue()
	for _, due := range o.estate.told {
		if due > now {
			at = earlier(at, due)
		}
	}
	return at
}

// askEstate asks a node which shares there are, and then for those that no other node has told in the same
// form.
func (o *cluster) askEstate(p *peer) {
	x, began := &o.estate, o.h.loop.Now()
	x.told[p], x.asking = 0, true
	over := func(at int64) {
		x.asking = false
		o.look = true
		if at == 0 || !p.asked() {
			delete(x.told, p) // it is asked again, if it is there
		} else if _, asked := x.told[p]; asked {
			x.told[p] = at
		}
	}
	o.askNode(p, tables.QuestionEstate, nil, questionWait, func(answer []byte, ok bool) {
		now := o.h.loop.Now()
		switch {
		case !ok && now-began < int64(questionWait):
			over(max(now, 1) + firstReleaseWait)
			return
		case !ok:
			over(0)
			return
		}
		sums := tables.ParseEstateSums(answer)
		left, all := 1, true
		done := func(ok bool) {
			all = all && ok
			if left--; left > 0 {
				return
			}
			if all {
				over(max(o.h.loop.Now(), 1))
			} else {
				over(0)
			}
		}
		for share, sum := range sums {
			if sum != 0 && sum != x.sums[share] {
				left++
				o.askNode(p, tables.QuestionEstate, []byte{byte(share)}, questionWait, func(answer []byte, ok bool) {
					if ok && !tables.ParseEstate(answer, func(b *tables.Bequest) { o.inherit(p, b) }) {
						o.n.log.Warn("cannot decode the testaments or retained events of absent nodes; the peer may "+
							"run a newer version", "node", p.name)
					}
					o.execTables()
					done(ok)
				})
			}
		}
		done(true)
	})
}

// inherit takes one thing that a node which is away has left behind.
func (o *cluster) inherit(from *peer, b *tables.Bequest) {
	x := &o.estate
	if _, heard := x.heard[b.Element]; heard {
		return
	}
	x.heard[b.Element] = struct{}{}
	x.sums.Add(b)
	now := o.h.loop.Now()
	if b.Owner.Name == "" {
		var clock uint64
		o.tfx, clock = o.retention.Inherit(b.Element, now, o.tfx)
		if clock != 0 {
			o.tables.Stamped(from.slot, clock)
		}
		return
	}
	if p := o.peers[b.Owner.Name]; p != nil && p.asked() && p.owner() == b.Owner {
		return // it is there, and tells by itself
	}
	if _, met := x.met[b.Owner]; met || b.Owner == o.owner() {
		return // it has told, and was cut off since; or it is this very process, which the other one has lost
	}
	o.directory.Inherit(b, now)
}

// maybeOver publishes the testaments of a node that has been away for too long, which this one has never met.
// Others may have met it: nothing is published while one of them says that it is back or may still come, nor
// while it is not certain what they say. Then they are asked again.
func (o *cluster) maybeOver(name string) {
	back, over := false, false
	o.askThose(tables.QuestionAway, []byte(name), questionWait, (*peer).asked, func(answer []byte) {
		back = back || len(answer) == 1 && answer[0] == 1
		over = over || len(answer) == 1 && answer[0] == 0
	}, func(complete bool) {
		if !back && (over || complete && !o.anyHidden()) {
			o.directory.Over(name)
			o.look = true
		}
	})
}

// anyHidden says that a node which could be asked may only be cut off.
func (o *cluster) anyHidden() bool {
	return slices.ContainsFunc(o.places(), func(p *peer) bool { return p != nil && p.state == gossip.Hidden })
}

// questionAway says for how long a node may still come back.
func (o *cluster) questionAway(_ *peer, name []byte, reply func([]byte, bool)) {
	p := o.peers[string(name)]
	switch {
	case p == nil || p.state == gossip.Hidden && !p.unrouted:
		reply(nil, true) // it was never there for this node either
	case p.asked() || p.state == gossip.Hidden:
		reply([]byte{1}, true)
	default:
		reply([]byte{0}, true)
	}
}

// owner is the node's present life.
func (p *peer) owner() tables.Owner {
	return tables.Owner{Name: p.name, Epoch: p.life.Epoch, Nonce: p.life.Nonce}
}

// owner is this node's present life.
func (o *cluster) owner() tables.Owner {
	life := o.n.life.Load()
	return tables.Owner{Name: o.n.name, Epoch: life.Epoch, Nonce: life.Nonce}
}

// questionEstate tells another node which shares there are or, if it names one, what is in it.
func (o *cluster) questionEstate(_ *peer, question []byte, reply func([]byte, bool)) {
	if len(question) == 0 {
		var sums tables.EstateSums
		o.eachBequest(sums.Add)
		reply(tables.AppendEstateSums(nil, &sums), true)
		return
	}
	var answer []byte
	o.eachBequest(func(b *tables.Bequest) {
		if b.Share() == uint64(question[0]) {
			answer = tables.AppendBequest(answer, b)
		}
	})
	reply(answer, true)
}

// eachBequest goes over all that was left behind by nodes of which it is not certain that they can tell it
// themselves.
func (o *cluster) eachBequest(f func(*tables.Bequest)) {
	now := o.h.loop.Now()
	var there broker.NodeSet
	for _, p := range o.places() {
		switch {
		case p == nil:
		case p.state == gossip.Reachable && !o.estate.leaving.Has(uint8(p.slot)):
			there.Add(uint8(p.slot))
		default:
			left := int64(o.leaveGrace)
			if p.unrouted {
				left += p.hiddenAt - now
			}
			o.directory.EachTestament(p.slot, func(id uint64, element string) {
				f(&tables.Bequest{Element: element, ID: id, Owner: p.owner(), Left: left})
			})
		}
	}
	o.retention.EachUncarried(there, f)
	o.directory.EachInherited(now, f)
}

// leave tells the others that this node is about to leave. done is called when they have taken over what they
// can, or the time is over.
func (o *cluster) leave(done func()) {
	o.roster.Leave(o.h.loop.Now())
	o.flushRoster()
	there := func(p *peer) bool { return p.state == gossip.Reachable }
	o.askThose(tables.QuestionLeaving, nil, cmp.Or(o.n.hooks.leave, handOverWait), there, func([]byte) {}, func(bool) { done() })
}

// questionLeaving takes over from a node that is about to leave: what it carries, and the histories that it
// keeps.
func (o *cluster) questionLeaving(p *peer, _ []byte, reply func([]byte, bool)) {
	o.estate.leaving.Add(uint8(p.slot))
	if o.isLeaving() {
		reply(nil, true)
		return
	}
	o.retention.Left(p.slot, o.h.loop.Now())
	o.takeHistories(p, func() { reply(nil, true) })
}

func (o *cluster) isLeaving() bool { return o.n.ready.Load().leaving }

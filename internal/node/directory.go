package node

import (
	"cmp"
	"slices"

	"kleeblatt/gossip"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/route"
	"kleeblatt/internal/tables"
	"kleeblatt/internal/wire"
	"kleeblatt/internal/worker"
)

// The cluster loop's part of the directory: what becomes of sessions and nodes is told to this node's
// subscribers, and calls of the node's own procedures are answered.

// newsPerTurn is how many meta events leave in one turn: a few hundred microseconds of encoding, and some
// tens of kilobytes for each subscriber, whose outbox is flushed before the next.
const newsPerTurn = 256

// hear takes what a worker wants of the cluster loop.
func (o *cluster) hear(l *mail) {
	switch l.kind {
	case mailPropose:
		o.propose(l.from, l.op, l.token)
	case mailSession:
		o.sessionChanged(l.op)
	case mailAsk:
		o.ask(l.from, l.ask, l.token)
	case mailDo:
		l.do()
	}
}

// sessionChanged takes a session of ours that has opened or is over, or whose subscriptions have changed.
func (o *cluster) sessionChanged(op route.Op) {
	if op.Kind == route.OpKeep || op.Kind == route.OpUnkeep {
		o.ownKeep(&op, op.Kind == route.OpKeep)
	} else if op.Kind == route.OpSealed {
		o.sealing.workers--
	} else if op.Kind == route.OpSubscribed || op.Kind == route.OpUnsubscribed {
		o.tfx = o.tables.Subscriber(&op, o.tfx)
	} else if op.Kind == route.OpRetain {
		o.retain(&op)
	} else {
		o.tfx = o.directory.Propose(&op, o.tfx)
	}
	o.execTables()
}

// element takes one of another node's elements that appears or disappears.
func (o *cluster) element(p *peer, e *gossip.Effect) {
	add := e.Kind == gossip.FxAdd
	var err error
	switch {
	case wire.IsDirectory(e.Element) && add:
		err = o.directory.RemoteAdd(p.slot, e.Element)
	case wire.IsDirectory(e.Element):
		o.directory.RemoteRemove(p.slot, e.Element)
	case wire.IsRetained(e.Element) && add:
		err = o.retained(p, e.Element)
	case wire.IsRetained(e.Element):
		o.retention.RemoteRemove(p.slot, e.Element, o.h.loop.Now())
	case wire.IsKeep(e.Element):
		p.told(e.Element)
		o.keepElement(p, e.Element, add)
	case add:
		o.dirty = true
		p.told(e.Element)
		o.tfx, err = o.tables.RemoteAdd(p.slot, p.name, e.Element, o.tfx)
	default:
		o.dirty = true
		o.tables.RemoteRemove(p.slot, p.name, e.Element)
	}
	// a later version may have many of them
	if now := o.h.loop.Now(); err != nil && (o.unreadAt == 0 || now-o.unreadAt >= warnEvery) {
		o.unreadAt = now
		o.n.log.Warn("cannot decode some routing table entries; the peer may run a newer version",
			"node", p.name)
	}
}

// shown is called when the peer is routed to again; all of its elements are about to be told.
func (p *peer) shown() {
	p.o.directory.Show(p.slot)
	p.o.directory.Is(p.slot, p.owner())
	p.o.retention.Away(p.slot, p.o.h.loop.Now())
	p.o.directory.Tell(tables.TopicNodeUp, p.name)
	p.cutOff(false)
	p.stateAt, p.shownLife = p.o.h.loop.Now(), p.life
}

// unshown is called when it is not routed to any more. Its sessions may live on behind a cut.
func (p *peer) unshown() {
	p.o.directory.Tell(tables.TopicNodeDown, p.name)
	p.cutOff(true)
	p.stateAt, p.clients = cmp.Or(p.silence.since, p.o.h.loop.Now()), p.o.directory.Of(p.slot)
}

// cutOff notes whether the peer was routed to once and now is not, though it has not said goodbye.
func (p *peer) cutOff(cut bool) {
	if p.cut != cut {
		p.cut = cut
		p.o.cutsChanged = true
	}
}

// tellCuts says at the end of a turn which nodes are cut off, if that has changed.
func (o *cluster) tellCuts() {
	if !o.cutsChanged {
		return
	}
	o.cutsChanged = false
	var names []string
	for _, p := range o.places() {
		if p != nil && p.cut {
			names = append(names, p.name)
		}
	}
	slices.Sort(names)
	if slices.Equal(names, o.cuts) {
		return // it came back within the turn, or said goodbye
	}
	o.cuts = names
	if len(names) > 0 {
		o.directory.Tell(tables.TopicPartition, names)
	} else {
		o.directory.Tell(tables.TopicHeal)
	}
}

// publishNews brings meta events to the workers that have subscribers. While a worker's mailbox is full they
// wait.
func (o *cluster) publishNews() {
	o.tellCuts()
	for i := 0; i < newsPerTurn && !o.stopped; i++ {
		f, ok := o.directory.NextEvent(o.random())
		if !ok {
			return
		}
		workers, err := o.n.realms.WorkersFor(f, len(o.n.executors))
		if err != nil {
			panic("node: cannot decode a meta event: " + err.Error())
		}
		o.h.fromLink(0, f, workers)
	}
}

// ask answers a call of one of the node's own procedures. The asking worker waits a bounded time.
func (o *cluster) ask(asker uint8, q *route.Query, token uint64) {
	switch q.Kind {
	case route.QueryExplain:
		o.explain(q, func(a route.Response) { o.answer(asker, token, a) })
	case route.QueryBarrier:
		o.barrier(q.Wait, func(acked, of int) {
			o.answer(asker, token, q.Return([]any{codec.Dict{{Key: "acked", Value: acked}, {Key: "of", Value: of}}}, nil))
		})
	default:
		o.askMeta(asker, q, token)
	}
}

func (o *cluster) answer(asker uint8, token uint64, a route.Response) {
	if a.Make != nil {
		o.n.answerLong(asker, token, a)
		return
	}
	in := worker.Input{Kind: worker.InResponse, Token: token, Response: &a}
	if asker == o.h.index {
		o.h.step(in)
	} else {
		o.n.executors[asker].deliver(mail{kind: mailInput, input: in})
	}
}

// explain asks the workers with receivers who they are, and answers when all have told.
func (o *cluster) explain(q *route.Query, answer func(route.Response)) {
	x := o.explainer()
	ids, workers := x.Subscriptions(q)
	told := make([][]route.Holders, len(o.n.executors))
	left := 1
	done := func() {
		if left--; left == 0 {
			answer(o.explainer().Explain(q, slices.Concat(told...)))
		}
	}
	for w, h := range o.n.executors {
		switch {
		case !workers.Has(w):
		case h == o.h:
			told[w] = h.worker.AppendHolders(nil, ids)
		default:
			left++
			h.deliver(mail{kind: mailDo, do: func() {
				holders := h.worker.AppendHolders(nil, ids)
				o.h.deliver(mail{kind: mailDo, do: func() { told[w] = holders; done() }})
			}})
		}
	}
	done()
}

func (o *cluster) explainer() *tables.Explainer {
	x := &tables.Explainer{IsBuiltin: worker.IsBuiltin, Realms: o.n.realms, Directory: o.directory, Node: o.nodeInfo}
	for i, p := range o.places() {
		if p != nil {
			x.Nodes = append(x.Nodes, o.nodeInfo(route.NodeSlot(i)))
		}
	}
	return x
}

func (o *cluster) nodeInfo(slot route.NodeSlot) tables.NodeInfo {
	p := o.slots[slot]
	switch {
	case slot == 0:
		return tables.NodeInfo{Name: o.n.name, State: "self"}
	case p == nil:
		return tables.NodeInfo{State: "unknown"}
	}
	s := p.status()
	return tables.NodeInfo{Name: s.Name, State: s.State, Link: s.Link}
}

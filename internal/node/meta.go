package node

import (
	"fmt"
	"strings"
	"time"

	"kleeblatt/broker"
	"kleeblatt/internal/tables"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
	"kleeblatt/internal/worker"
)

// The meta API over the whole cluster. This node answers what every node knows. For what only a node itself
// knows of its sessions, it asks that node for its part of the answer. If a node that may have sessions is
// away, or does not answer in time, the answer says that it is not complete.

// killsPerTurn is how many sessions of a worker end in one turn: some ten microseconds each.
const killsPerTurn = 256

// silenceTime is how long clients are not told of sessions that leave when a whole realm is to end. That is
// as long as all nodes may take to become silent and then to end their sessions, and a second for the news of
// it. It ends by itself on each node, because the client that asked for it may be gone by then.
const silenceTime = 2*questionWait + time.Second

// askMeta answers a call of a procedure of the meta API.
func (o *cluster) askMeta(asker uint8, q *worker.Ask, token uint64) {
	answer := func(a worker.Answer) {
		if a.Err != "" && a.Text == "" {
			a.Text = q.Missing(a.Err)
		}
		o.answer(asker, token, a)
	}
	switch q.Kind {
	case worker.AskSessionCount, worker.AskSessionList, worker.AskSession:
		o.askSessions(q, answer)
	case worker.AskUsers:
		o.askUsers(q, answer)
	case worker.AskKill, worker.AskKillAuthID, worker.AskKillAuthRole, worker.AskKillAll:
		o.kill(q, answer)
	case worker.AskSubscription, worker.AskSubscribers, worker.AskSubscriberCount, worker.AskRemoveSubscriber:
		o.askSubscribers(q, answer)
	case worker.AskEvents:
		o.events(q, answer)
	case worker.AskRemoveCallee:
		o.removeCallee(q, answer)
	case worker.AskForget:
		o.forget(q, answer)
	default:
		a := o.tables.Answer(q)
		a.Incomplete = o.anyMissing()
		answer(a)
	}
}

// anyMissing says that a node is away that may have sessions.
func (o *cluster) anyMissing() bool {
	for _, p := range o.places() {
		if p != nil && p.missing() {
			return true
		}
	}
	return false
}

// gather makes an answer of this node's part and those of the nodes that wanted says.
func (o *cluster) gather(q *worker.Ask, wanted func(*peer) bool, answer func(worker.Answer)) {
	o.gatherParts(q, wanted, func(p *tables.PartialAnswer, complete bool) {
		a := p.Return(q)
		a.Incomplete = !complete
		answer(a)
	})
}

func (o *cluster) gatherParts(q *worker.Ask, wanted func(*peer) bool, done func(p *tables.PartialAnswer, complete bool)) {
	var sum tables.PartialAnswer
	all, left := true, 2
	over := func() {
		if left--; left == 0 {
			done(&sum, all)
		}
	}
	o.part(q, func(p tables.PartialAnswer) { sum.Add(&p); over() })
	o.askThose(wire.QuestionPartial, worker.AppendAsk(nil, q), questionWait, wanted, func(answer []byte) {
		p, err := tables.ParsePartialAnswer(answer)
		if err != nil {
			all = false
			return
		}
		sum.Add(&p)
	}, func(complete bool) { all = all && complete; over() })
}

// questionPart answers another node's question for our part.
func (o *cluster) questionPart(_ *peer, body []byte, reply func([]byte, bool)) {
	q, err := worker.ParseAsk(body)
	if err != nil {
		reply(nil, false)
		return
	}
	o.part(q, func(p tables.PartialAnswer) { reply(tables.AppendPartialAnswer(nil, &p), true) })
}

// part is what this node alone knows, or does to its own sessions.
func (o *cluster) part(q *worker.Ask, done func(tables.PartialAnswer)) {
	switch q.Kind {
	case worker.AskSessionCount, worker.AskSessionList, worker.AskSession:
		done(o.untold(q))
	case worker.AskKill, worker.AskKillAuthID, worker.AskKillAuthRole, worker.AskKillAll:
		o.killOwn(q, done)
	case worker.AskSilence:
		o.directory.Silence(q, o.h.loop.Now()+int64(silenceTime))
		done(tables.PartialAnswer{})
	case worker.AskSubscription, worker.AskSubscribers, worker.AskSubscriberCount:
		o.ownSubscribers(q, done)
	case worker.AskRemoveSubscriber:
		o.removeOwnSubscriber(q, done)
	case worker.AskRemoveCallee:
		o.removeOwnCallee(q, done)
	case worker.AskForget:
		done(tables.PartialAnswer{Found: o.forgetOwn(q.Who)})
	default:
		done(tables.PartialAnswer{})
	}
}

// forget tells all nodes that one is lost for good, so that it no longer counts as cut off. If it comes back,
// it is a node like any other.
func (o *cluster) forget(q *worker.Ask, answer func(worker.Answer)) {
	if p := o.peers[q.Who]; q.Who == o.n.name || p != nil && (p.alive || p.asked()) {
		answer(worker.Answer{Err: wamp.ErrInvalidArgument, Text: "the node is still reachable: stop it first"})
		return
	}
	o.gather(q, everyNode, answer)
}

func (o *cluster) forgetOwn(name string) (was bool) {
	p := o.peers[name]
	if p == nil || !p.cut || p.alive {
		return false
	}
	p.cutOff(false)
	return true
}

// kill ends sessions, on whatever nodes they are, and answers when they have left.
func (o *cluster) kill(q *worker.Ask, answer func(worker.Answer)) {
	wanted := everyNode
	switch q.Kind {
	case worker.AskKill:
		_, node, known := o.directory.Who(q.Realm, q.Session)
		if !known && !o.anyKeepsSessions() {
			answer(worker.Answer{Err: wamp.ErrNoSuchSession})
			return
		}
		if known {
			wanted = func(p *peer) bool { return p.slot == node }
		}
	case worker.AskKillAll: // all nodes are silent before the first session ends: it may leave a node before another one is asked to kill
		silence := *q
		silence.Kind = worker.AskSilence
		o.gatherParts(&silence, wanted, func(*tables.PartialAnswer, bool) { o.killThose(q, wanted, answer) })
		return
	}
	o.killThose(q, wanted, answer)
}

func (o *cluster) killThose(q *worker.Ask, wanted func(*peer) bool, answer func(worker.Answer)) {
	o.gatherParts(q, wanted, func(p *tables.PartialAnswer, complete bool) {
		a := p.Return(q)
		if q.Kind == worker.AskKill && !p.Found && !complete {
			a = worker.Answer{Err: wamp.ErrUnavailable, Text: "the session's node is not responding"}
		}
		a.Incomplete = !complete || q.Kind != worker.AskKill && o.anyMissing()
		answer(a)
	})
}

// killOwn ends the sessions of this node that the question means.
func (o *cluster) killOwn(q *worker.Ask, done func(tables.PartialAnswer)) {
	p := tables.PartialAnswer{IDs: o.directory.Doomed(q)}
	p.Found = len(p.IDs) > 0
	in := worker.Input{Kind: worker.InKill, Err: q.Reason, Text: q.Message, On: q.Kind == worker.AskKillAll, By: o.nameOf(q)}
	byExecutor := make([][]uint64, len(o.n.executors))
	for _, id := range p.IDs {
		w := id % uint64(len(byExecutor))
		byExecutor[w] = append(byExecutor[w], id)
	}
	left := 1
	over := func() {
		if left--; left == 0 {
			done(p)
		}
	}
	for w, ids := range byExecutor {
		if len(ids) > 0 {
			left++
			o.n.executors[w].later(func(h *executor) { h.kill(ids, in, over) })
		}
	}
	over()
}

// nameOf is what the log calls the session that asks.
func (o *cluster) nameOf(q *worker.Ask) string {
	who, _, _ := o.directory.Who(q.Realm, q.Caller) // "" where the session's node tells of none
	return strings.TrimSpace(fmt.Sprintf("%s (session %d)", who.AuthID, q.Caller))
}

// kill ends sessions of the worker, some in each turn, and calls over on the cluster loop when they have left the
// directory.
func (h *executor) kill(ids []uint64, in worker.Input, over func()) {
	n := min(len(ids), killsPerTurn)
	for _, id := range ids[:n] {
		in.Session = id
		h.step(in)
	}
	if n < len(ids) {
		h.later(func(h *executor) { h.kill(ids[n:], in, over) })
		return
	}
	h.tellCluster(mail{kind: mailDo, do: over})
}

// later has the executor do something when it next reads its mailbox, in a turn of its own.
func (h *executor) later(do func(h *executor)) { h.deliver(mail{kind: mailDo, do: func() { do(h) }}) }

// askSubscribers answers what asks for the sessions that hold a subscription, of the nodes that have any.
func (o *cluster) askSubscribers(q *worker.Ask, answer func(worker.Answer)) {
	e := o.tables.Subscription(q.Realm, q.ID)
	if e == nil {
		answer(worker.Answer{Err: wamp.ErrNoSuchSubscription})
		return
	}
	q.URI, q.Match = e.Topic, e.Match // ids may differ from node to node where they collide
	nodes := e.Nodes
	if q.Kind == worker.AskRemoveSubscriber {
		if _, node, known := o.directory.Who(q.Realm, q.Session); known {
			nodes = broker.NodeSet{}
			if node != 0 {
				nodes.Add(uint8(node))
			}
		}
	}
	o.gatherParts(q, func(p *peer) bool { return nodes.Has(uint8(p.slot)) }, func(p *tables.PartialAnswer, complete bool) {
		var a worker.Answer
		if q.Kind == worker.AskSubscription {
			a = o.tables.ReturnSubscription(q, p.Created)
		} else {
			a = p.Return(q)
		}
		a.Incomplete = !complete || o.anyMissing()
		answer(a)
	})
}

// ownSubscribers asks the workers with subscribers.
func (o *cluster) ownSubscribers(q *worker.Ask, done func(tables.PartialAnswer)) {
	var p tables.PartialAnswer
	e := o.tables.SubscriptionTo(q)
	if e == nil {
		done(p)
		return
	}
	id := e.ID
	p.Found, p.Created = e.Workers != 0, e.Created
	left := 1
	over := func() {
		if left--; left == 0 {
			done(p)
		}
	}
	for w, h := range o.n.executors {
		if q.Kind == worker.AskSubscription || !e.Workers.Has(w) {
			continue
		}
		left++
		h.later(func(h *executor) {
			n, ids := uint64(h.worker.CountSubscribers(id)), []uint64(nil)
			if q.Kind == worker.AskSubscribers {
				ids = h.worker.AppendSubscribers(nil, id)
			}
			h.tellCluster(mail{kind: mailDo, do: func() {
				p.Count += n
				p.IDs = append(p.IDs, ids...)
				over()
			}})
		})
	}
	over()
}

// removeOwnSubscriber takes a subscription from a session of this node.
func (o *cluster) removeOwnSubscriber(q *worker.Ask, done func(tables.PartialAnswer)) {
	e := o.tables.SubscriptionTo(q)
	if e == nil {
		done(tables.PartialAnswer{})
		return
	}
	id := e.ID
	o.n.executorOf(q.Session).later(func(h *executor) {
		found := h.worker.Holds(q.Session, id)
		if found {
			h.step(worker.Input{Kind: worker.InUnsubscribe, Session: q.Session, ID: id, Err: q.Reason})
		}
		h.tellCluster(mail{kind: mailDo, do: func() { done(tables.PartialAnswer{Found: found}) }})
	})
}

// removeCallee takes a registration from a session, on whatever node it is.
func (o *cluster) removeCallee(q *worker.Ask, answer func(worker.Answer)) {
	r := o.tables.Registration(q.Realm, q.ID)
	if r == nil {
		answer(worker.Answer{Err: wamp.ErrNoSuchRegistration})
		return
	}
	var nodes broker.NodeSet
	own := false
	for i := range r.Callees {
		c := &r.Callees[i]
		switch {
		case c.Session != q.Session:
		case c.Node == 0:
			own = true
		default:
			nodes.Add(c.Node)
		}
	}
	if !own && nodes.Empty() {
		answer(worker.Answer{Err: wamp.ErrNoSuchSession, Text: "the session does not hold this registration"})
		return
	}
	q.URI, q.Match = r.Procedure, r.Match
	o.gatherParts(q, func(p *peer) bool { return nodes.Has(uint8(p.slot)) }, func(p *tables.PartialAnswer, complete bool) {
		a := p.Return(q)
		if !p.Found && !complete {
			a = worker.Answer{Err: wamp.ErrUnavailable, Text: "the session's node is not responding"}
		}
		answer(a)
	})
}

// removeOwnCallee takes a registration from a session of this node, behind the changes of it that are under
// way.
func (o *cluster) removeOwnCallee(q *worker.Ask, done func(tables.PartialAnswer)) {
	found := o.tables.HasCallee(q)
	if found {
		o.propose(o.n.executorOf(q.Session).index, worker.Op{
			Kind: worker.OpRevoke, Realm: q.Realm, Match: q.Match, URI: q.URI, Session: q.Session, Reason: q.Reason,
		}, 0)
	}
	done(tables.PartialAnswer{Found: found})
}

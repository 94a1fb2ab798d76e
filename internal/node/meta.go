package node

import (
	"fmt"
	"strings"
	"time"

	"kleeblatt/broker"
	"kleeblatt/internal/route"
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
func (o *cluster) askMeta(asker uint8, q *route.Query, token uint64) {
	answer := func(a route.Response) {
		if a.Err != "" && a.Text == "" {
			a.Text = q.Missing(a.Err)
		}
		o.answer(asker, token, a)
	}
	switch q.Kind {
	case route.QuerySessionCount, route.QuerySessionList, route.QuerySession:
		o.askSessions(q, answer)
	case route.QueryUsers:
		o.askUsers(q, answer)
	case route.QueryKill, route.QueryKillAuthID, route.QueryKillAuthRole, route.QueryKillAll:
		o.kill(q, answer)
	case route.QuerySubscription, route.QuerySubscribers, route.QuerySubscriberCount, route.QueryRemoveSubscriber:
		o.askSubscribers(q, answer)
	case route.QueryEvents:
		o.events(q, answer)
	case route.QueryRemoveCallee:
		o.removeCallee(q, answer)
	case route.QueryForget:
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
func (o *cluster) gather(q *route.Query, wanted func(*peer) bool, answer func(route.Response)) {
	o.gatherParts(q, wanted, func(p *tables.PartialAnswer, complete bool) {
		a := p.Return(q)
		a.Incomplete = !complete
		answer(a)
	})
}

func (o *cluster) gatherParts(q *route.Query, wanted func(*peer) bool, done func(p *tables.PartialAnswer, complete bool)) {
	var sum tables.PartialAnswer
	all, left := true, 2
	over := func() {
		if left--; left == 0 {
			done(&sum, all)
		}
	}
	o.part(q, func(p tables.PartialAnswer) { sum.Add(&p); over() })
	o.askThose(wire.QuestionPartial, route.AppendQuery(nil, q), questionWait, wanted, func(answer []byte) {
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
	q, err := route.ParseQuery(body)
	if err != nil {
		reply(nil, false)
		return
	}
	o.part(q, func(p tables.PartialAnswer) { reply(tables.AppendPartialAnswer(nil, &p), true) })
}

// part is what this node alone knows, or does to its own sessions.
func (o *cluster) part(q *route.Query, done func(tables.PartialAnswer)) {
	switch q.Kind {
	case route.QuerySessionCount, route.QuerySessionList, route.QuerySession:
		done(o.untold(q))
	case route.QueryKill, route.QueryKillAuthID, route.QueryKillAuthRole, route.QueryKillAll:
		o.killOwn(q, done)
	case route.QuerySilence:
		o.directory.Silence(q, o.h.loop.Now()+int64(silenceTime))
		done(tables.PartialAnswer{})
	case route.QuerySubscription, route.QuerySubscribers, route.QuerySubscriberCount:
		o.ownSubscribers(q, done)
	case route.QueryRemoveSubscriber:
		o.removeOwnSubscriber(q, done)
	case route.QueryRemoveCallee:
		o.removeOwnCallee(q, done)
	case route.QueryForget:
		done(tables.PartialAnswer{Found: o.forgetOwn(q.Name)})
	default:
		done(tables.PartialAnswer{})
	}
}

// forget tells all nodes that one is lost for good, so that it no longer counts as cut off. If it comes back,
// it is a node like any other.
func (o *cluster) forget(q *route.Query, answer func(route.Response)) {
	if p := o.peers[q.Name]; q.Name == o.n.name || p != nil && (p.alive || p.asked()) {
		answer(route.Response{Err: wamp.ErrInvalidArgument, Text: "the node is still reachable: stop it first"})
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
func (o *cluster) kill(q *route.Query, answer func(route.Response)) {
	wanted := everyNode
	switch q.Kind {
	case route.QueryKill:
		_, node, known := o.directory.Who(q.Realm, q.Session)
		if !known && !o.anyKeepsSessions() {
			answer(route.Response{Err: wamp.ErrNoSuchSession})
			return
		}
		if known {
			wanted = func(p *peer) bool { return p.slot == node }
		}
	case route.QueryKillAll: // all nodes are silent before the first session ends: it may leave a node before another one is asked to kill
		silence := *q
		silence.Kind = route.QuerySilence
		o.gatherParts(&silence, wanted, func(*tables.PartialAnswer, bool) { o.killThose(q, wanted, answer) })
		return
	}
	o.killThose(q, wanted, answer)
}

func (o *cluster) killThose(q *route.Query, wanted func(*peer) bool, answer func(route.Response)) {
	o.gatherParts(q, wanted, func(p *tables.PartialAnswer, complete bool) {
		a := p.Return(q)
		if q.Kind == route.QueryKill && !p.Found && !complete {
			a = route.Response{Err: wamp.ErrUnavailable, Text: "the session's node is not responding"}
		}
		a.Incomplete = !complete || q.Kind != route.QueryKill && o.anyMissing()
		answer(a)
	})
}

// killOwn ends the sessions of this node that the question means.
func (o *cluster) killOwn(q *route.Query, done func(tables.PartialAnswer)) {
	p := tables.PartialAnswer{IDs: o.directory.Doomed(q)}
	p.Found = len(p.IDs) > 0
	in := worker.Input{Kind: worker.InKill, Err: q.Reason, Text: q.Message, On: q.Kind == route.QueryKillAll, By: o.nameOf(q)}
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
func (o *cluster) nameOf(q *route.Query) string {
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
func (o *cluster) askSubscribers(q *route.Query, answer func(route.Response)) {
	e := o.tables.Subscription(q.Realm, q.ID)
	if e == nil {
		answer(route.Response{Err: wamp.ErrNoSuchSubscription})
		return
	}
	q.URI, q.Match = e.Topic, e.Match // ids may differ from node to node where they collide
	nodes := e.Nodes
	if q.Kind == route.QueryRemoveSubscriber {
		if _, node, known := o.directory.Who(q.Realm, q.Session); known {
			nodes = broker.NodeSet{}
			if node != 0 {
				nodes.Add(uint8(node))
			}
		}
	}
	o.gatherParts(q, func(p *peer) bool { return nodes.Has(uint8(p.slot)) }, func(p *tables.PartialAnswer, complete bool) {
		var a route.Response
		if q.Kind == route.QuerySubscription {
			a = o.tables.ReturnSubscription(q, p.Created)
		} else {
			a = p.Return(q)
		}
		a.Incomplete = !complete || o.anyMissing()
		answer(a)
	})
}

// ownSubscribers asks the workers with subscribers.
func (o *cluster) ownSubscribers(q *route.Query, done func(tables.PartialAnswer)) {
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
		if q.Kind == route.QuerySubscription || !e.Workers.Has(w) {
			continue
		}
		left++
		h.later(func(h *executor) {
			n, ids := uint64(h.worker.CountSubscribers(id)), []uint64(nil)
			if q.Kind == route.QuerySubscribers {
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
func (o *cluster) removeOwnSubscriber(q *route.Query, done func(tables.PartialAnswer)) {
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
func (o *cluster) removeCallee(q *route.Query, answer func(route.Response)) {
	r := o.tables.Registration(q.Realm, q.ID)
	if r == nil {
		answer(route.Response{Err: wamp.ErrNoSuchRegistration})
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
		answer(route.Response{Err: wamp.ErrNoSuchSession, Text: "the session does not hold this registration"})
		return
	}
	q.URI, q.Match = r.Procedure, r.Match
	o.gatherParts(q, func(p *peer) bool { return nodes.Has(uint8(p.slot)) }, func(p *tables.PartialAnswer, complete bool) {
		a := p.Return(q)
		if !p.Found && !complete {
			a = route.Response{Err: wamp.ErrUnavailable, Text: "the session's node is not responding"}
		}
		answer(a)
	})
}

// removeOwnCallee takes a registration from a session of this node, behind the changes of it that are under
// way.
func (o *cluster) removeOwnCallee(q *route.Query, done func(tables.PartialAnswer)) {
	found := o.tables.HasCallee(q)
	if found {
		o.propose(o.n.executorOf(q.Session).index, route.Op{
			Kind: route.OpRevoke, Realm: q.Realm, Match: q.Match, URI: q.URI, Session: q.Session, Reason: q.Reason,
		}, 0)
	}
	done(tables.PartialAnswer{Found: found})
}

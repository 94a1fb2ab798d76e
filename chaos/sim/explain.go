package sim

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Explanations: a client asks its node who would get a publication or a call, and then publishes or calls. Where nothing has changed meanwhile,
// it has to go where the node has said.

const ruleExplain = "what is explained is done"

// explanation is what kleeblatt.cluster.explain has said.
type explanation struct {
	asked    int64
	sessions map[uint64]bool // receivers on the same node, or callees that are called
	nodes    map[string]bool // other nodes with receivers
}

// explain asks about a topic or procedure, and then publishes to it or calls it.
func (x *client) explain() {
	s, rnd := x.s, x.c.rnd
	uri, calls := pick(rnd, topics), rnd.IntN(2) == 0
	if calls {
		uri = pick(rnd, callable)
	}
	asked := s.now()
	s.inquire("kleeblatt.cluster.explain", []any{uri}, nil, func(r reply) {
		if s.state != sessionOpen || x.c.stopped {
			return
		}
		if r.err != "" || len(r.args) == 0 || fieldOf(r.args[0], "uri") != uri {
			x.c.ledger.broken(ruleExplain, "session %v asks about %s and is told %v %s", s, uri, r.args, r.err)
			return
		}
		e := explanationOf(r.args[0])
		e.asked = asked
		if calls {
			s.call(uri, 0).explained = e
		} else {
			s.publish(uri, 0, publication{explained: e})
		}
	})
}

func explanationOf(v any) *explanation {
	e := &explanation{sessions: map[uint64]bool{}, nodes: map[string]bool{}}
	session := func(x any) {
		if id, ok := fieldOf(x, "session").(uint64); ok {
			e.sessions[id] = true
		}
	}
	itemsOf(fieldOf(v, "publication"), func(sub any) {
		itemsOf(fieldOf(sub, "sessions"), session)
		itemsOf(fieldOf(sub, "nodes"), func(x any) {
			name, _ := fieldOf(x, "node").(string)
			e.nodes[name] = true
		})
	})
	itemsOf(fieldOf(fieldOf(v, "call"), "callees"), func(x any) {
		if fieldOf(x, "called") == true {
			session(x)
		}
	})
	return e
}

// checkExplained judges, at the end, where went what had been explained.
func (l *ledger) checkExplained() {
	for _, p := range l.publications {
		if p.explained != nil {
			l.checkExplainedEvent(p)
		}
	}
	for _, c := range l.calls {
		if v := c.invoked; c.explained != nil && v != nil && v.reg != nil && l.known(v.reg.s, v.reg.since, c.s.node, c.explained.asked) {
			if !c.explained.sessions[v.s.id] && l.mayGo(c) {
				l.broken(ruleExplain, "call %v (%s) of session %v runs in session %v, of which nothing was said at %v", c.tag, c.procedure, c.s, v.s, time.Duration(c.explained.asked))
			}
			l.count.Explained++
		}
	}
}

// mayGo says that a call could still go where it was explained to go: whoever was named is there, in reach and registered. Else another stands in.
func (l *ledger) mayGo(c *call) bool {
	for id := range c.explained.sessions {
		s := l.bySessionID[id]
		if s == nil || l.trouble(c.s.node, s.node, c.explained.asked-l.wait.recovered, c.invoked.at) != calm || l.unregistered(s, c) {
			return false
		}
	}
	return true
}

// unregistered says that the session was giving the called procedure up when it was named, or did so before the call ran.
func (l *ledger) unregistered(s *session, c *call) bool {
	from, until := c.explained.asked-l.wait.visible, c.invoked.at+l.wait.visible
	for p, all := range l.held {
		if p.matches(c.procedure) && slices.ContainsFunc(all, func(r *registration) bool {
			end := cmp.Or(r.leaving, r.over) // the session's end is one, too
			return r.s == s && end >= from && end <= until
		}) {
			return true
		}
	}
	return false
}

// checkExplainedEvent: whoever was named and is still there got it, which is also looked at where all events are; and whoever got it was named.
func (l *ledger) checkExplainedEvent(p *publication) {
	e := p.explained
	some := map[string]bool{} // nodes with somebody who had subscribed, or was about to
	for _, sub := range l.subscribedTo(p.topic) {
		s := sub.s
		if sub.asked <= p.at && ongoing(sub.over, e.asked-l.wait.visible) {
			some[nodeName(s.node)] = true
		}
		if !sub.got[p.tag] || !l.known(s, sub.since, p.s.node, e.asked) {
			continue
		}
		l.count.Explained++
		if s.node == p.s.node && !e.sessions[s.id] || s.node != p.s.node && !e.nodes[nodeName(s.node)] {
			l.broken(ruleExplain, "publication %v comes to session %v, subscribed to %v, of which nothing was said to session %v at %v",
				p, s, sub.pattern, p.s, time.Duration(e.asked))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(e.nodes)) { // those who keep it are named as well
		if node := nodeNamed(name); !some[name] && !l.mayBeKept(p.topic) && l.trouble(p.s.node, node, e.asked-l.wait.recovered, p.at) == calm {
			l.broken(ruleExplain, "session %v was told at %v that somebody on %s has subscribed to %s, and nobody has", p.s, time.Duration(e.asked), name, p.topic)
		}
	}
}

// known says that a node had known for a while, at a time, what a session was told at since.
func (l *ledger) known(s *session, since int64, node int, at int64) bool {
	return since != 0 && since+l.wait.visible <= at && l.trouble(s.node, node, at-l.wait.recovered-l.wait.visible, at) == calm
}

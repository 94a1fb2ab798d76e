package node

import (
	"slices"

	"kleeblatt/internal/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/tables"
	"kleeblatt/internal/wire"
)

// Questions about sessions. Nodes tell each other of theirs, or are asked (directory: replicate or query),
// and a cluster may have both kinds, as while its owner changes from one to the other. So an answer is made
// of all that this node knows, and of what those have who do not tell.

// What membership's tag says of a node's directory. Version 0.1 has no such tag.
const (
	directoryTells   = "r"
	directoryIsAsked = "q"
)

// directoryTag is what we say of ours.
func (n *Node) directoryTag() string {
	if n.cfg.Directory == config.Query {
		return directoryIsAsked
	}
	return directoryTells
}

// keepsSessions says that a node may have sessions of which it does not tell.
func (o *cluster) keepsSessions(p *peer) bool {
	return p.directory == directoryIsAsked || o.isMute(p)
}

// isMute says that a node of version 0.1 has told of no session: it may have none, or not tell of them.
func (o *cluster) isMute(p *peer) bool { return p.directory == "" && !o.directory.Tells(p.slot) }

// anyKeepsSessions says that we may not know of all sessions.
func (o *cluster) anyKeepsSessions() bool {
	return slices.ContainsFunc(o.places(), func(p *peer) bool { return p != nil && p.asked() && o.keepsSessions(p) })
}

// untold is our part of another node's answer.
func (o *cluster) untold(q *route.Query) tables.PartialAnswer {
	mixed := slices.ContainsFunc(o.places(), func(p *peer) bool { return p != nil && p.directory != directoryIsAsked })
	return o.directory.Untold(q, mixed)
}

// askSessions answers what asks for sessions of the whole cluster.
func (o *cluster) askSessions(q *route.Query, answer func(route.Response)) {
	sum := o.directory.PartialAnswer(q)
	complete, left := !o.anyMissing(), 1
	over := func(all bool) {
		complete = complete && all
		if left--; left == 0 {
			reply := func() {
				a := sum.Return(q)
				a.Incomplete = !complete
				answer(a)
			}
			if q.Kind != route.QuerySession || !sum.Found || sum.More != "" {
				reply()
				return
			}
			o.askConnection(q, func(details []byte) {
				sum.More = string(details)
				reply()
			})
		}
	}
	if q.Kind == route.QuerySession && sum.Found || !o.anyKeepsSessions() {
		over(true)
		return
	}
	left += 2
	o.askParts(q, func(p *peer) bool { return p.directory == directoryIsAsked }, func(p *tables.PartialAnswer) { sum.Add(p) }, over)
	// A node of version 0.1 also counts what others have told it. So it is asked who they are.
	who := *q
	if q.Kind == route.QuerySessionCount {
		who.Kind = route.QuerySessionList
	}
	counted := map[uint64]bool{}
	o.askParts(&who, o.isMute, func(p *tables.PartialAnswer) {
		if q.Kind != route.QuerySessionCount {
			sum.Add(p)
			return
		}
		for _, id := range p.IDs {
			if _, _, known := o.directory.Who(q.Realm, id); !known && !counted[id] {
				counted[id] = true
				sum.Count++
			}
		}
	}, over)
	over(true)
}

// askUsers answers who is online, as soon as they have been counted.
func (o *cluster) askUsers(q *route.Query, answer func(route.Response)) {
	a, counted := o.directory.Users(q)
	if !counted {
		o.h.later(func(*executor) { o.askUsers(q, answer) })
		return
	}
	a.Incomplete = o.local || o.anyMissing() || o.anyKeepsSessions()
	answer(a)
}

// askParts asks the nodes that wanted says for their parts.
func (o *cluster) askParts(q *route.Query, wanted func(*peer) bool, each func(*tables.PartialAnswer), done func(complete bool)) {
	readable := true
	o.askThose(wire.QuestionPartial, route.AppendQuery(nil, q), questionWait, wanted, func(answer []byte) {
		p, err := tables.ParsePartialAnswer(answer)
		if err != nil {
			readable = false
			return
		}
		each(&p)
	}, func(complete bool) { done(complete && readable) })
}

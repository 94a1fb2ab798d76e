package routertest

import (
	"fmt"

	"kleeblatt/broker/history"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// respondToMetaQuery handles a call of a meta procedure, as the cluster loop does.
func (n *Node) respondToMetaQuery(q *route.Query) route.Response {
	if q.Kind == route.QueryExplain {
		return n.respondToExplainQuery(q)
	}
	if q.Kind == route.QueryHistoryEvents { // these test nodes have no event history configured
		if n.Tables.Subscription(q.Realm, q.ID) == nil {
			return route.Response{Err: wamp.ErrNoSuchSubscription}
		}
		return history.Respond(q, &route.HistoryConfig{}, nil)
	}
	switch {
	case q.Kind == route.QueryRoomMembers:
		return n.Rooms.List(q)
	case q.Kind == route.QueryRemoveCallee:
		return n.removeCallee(q)
	case q.Kind == route.QueryRemoveSubscriber:
		return n.removeSubscriber(q)
	case q.Kind >= route.QueryRegistrations:
		return n.Tables.Answer(q)
	}
	p := n.Directory.PartialAnswer(q)
	return p.Return(q).Made()
}

func (n *Node) removeCallee(q *route.Query) route.Response {
	r := n.Tables.Registration(q.Realm, q.ID)
	if r == nil {
		return route.Response{Err: wamp.ErrNoSuchRegistration}
	}
	q.Match = r.Match
	q.URI = r.Procedure
	var p tables.PartialResponse
	for _, o := range n.Cluster.Nodes {
		if o.Tables.HasCallee(q) {
			p.Found = true
			o.propose(route.Op{
				Kind:    route.OpRevokeRegistration,
				Realm:   q.Realm,
				Match:   q.Match,
				URI:     q.URI,
				Session: q.Session,
				Reason:  q.Reason,
			}, 0)
		}
	}
	return p.Return(q)
}

func (n *Node) removeSubscriber(q *route.Query) route.Response {
	if n.Tables.Subscription(q.Realm, q.ID) == nil {
		return route.Response{Err: wamp.ErrNoSuchSubscription}
	}
	var p tables.PartialResponse
	for _, o := range n.Cluster.Nodes {
		for i, w := range o.Workers {
			if w.Holds(q.Session, q.ID) {
				p.Found = true
				o.Feed(i, worker.Input{Kind: worker.InUnsubscribe, Session: q.Session, ID: q.ID, Err: q.Reason})
			}
		}
	}
	return p.Return(q)
}

func (n *Node) respondToExplainQuery(q *route.Query) route.Response {
	x := tables.Explainer{IsBuiltin: worker.IsBuiltin, Realms: n.Realms, Directory: n.Directory,
		DescribeNode: func(s route.NodeSlot) tables.NodeInfo {
			if s == 0 {
				return tables.NodeInfo{Name: fmt.Sprint("n", n.Index), State: "self"}
			}
			return tables.NodeInfo{Name: fmt.Sprint("n", nodeIndexOfSlot(n.Index, s)), State: "reachable", Link: "tcp"}
		}}
	for _, o := range n.Cluster.Nodes {
		if o != n {
			x.OtherNodes = append(x.OtherNodes, x.DescribeNode(SlotOf(n.Index, o.Index)))
		}
	}
	ids, workers := x.MatchingSubscriptions(q)
	var holders []route.Subscribers
	for w := range workers.Each {
		holders = n.Workers[w].AppendHolders(holders, ids)
	}
	return x.Explain(q, holders)
}

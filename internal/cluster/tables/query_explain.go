package tables

import (
	"slices"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"

	"github.com/tinylib/msgp/msgp"
)

// NodeInfo describes a node in the response to route.QueryExplain.
type NodeInfo struct {
	Name  string
	State string
	Link  string // describes the link to the node; "" for the local node
}

// Explainer reports which sessions would receive a publication or a call for a URI, and why.
type Explainer struct {
	Realms       *route.Realms
	Directory    *Directory
	IsBuiltin    func(procedure string) bool   // reports whether the router implements the procedure itself
	DescribeNode func(route.NodeSlot) NodeInfo // describes the node in a slot; slot 0 is this node
	OtherNodes   []NodeInfo                    // all other known nodes
	CalleeStates map[uint64]CalleeState        // by session id; may be nil
}

// CalleeState is the part of a callee's state that is not replicated.
type CalleeState struct {
	// Abandoned is the number of handlers that hold a place of concurrency after their calls have
	// ended.
	Abandoned int  `json:"abandoned,omitempty"`
	Skipped   bool `json:"skipped,omitempty"` // calls skip the callee, because it fails
}

// MatchingSubscriptions returns the ids of the subscriptions that match q.URI, and the local
// workers that have subscribers for them. The caller collects the subscribers from those workers,
// and passes them to Explain.
func (ex *Explainer) MatchingSubscriptions(q *route.Query) (ids []uint64, workers topics.WorkerSet) {
	if r := ex.Realms.Get(q.Realm); r != nil {
		for _, e := range r.Cell.Load().Broker.Match(wamp.UnsafeBytes(q.URI), nil) {
			ids = append(ids, e.ID)
			workers |= e.Workers
		}
	}
	return ids, workers
}

// Explain returns the response to route.QueryExplain. The subscribers parameter lists the
// subscribers that the local workers and the peers have reported.
func (ex *Explainer) Explain(q *route.Query, subscribers []route.Subscribers) route.Response {
	r := ex.Realms.Get(q.Realm)
	if r == nil {
		return route.Response{Err: wamp.ErrNoSuchRealm}
	}

	s := r.Cell.Load()
	subscriptions := []any{}
	for _, e := range s.Broker.Match(wamp.UnsafeBytes(q.URI), nil) {
		subscriptions = append(subscriptions, ex.describeSubscription(q, e, subscribers))
	}

	var call any
	// Clients may read this result, so it omits the URL.
	if p := r.FindHTTPProcedure(wamp.Exact, q.URI); p != nil {
		call = codec.Dict{
			{Key: "procedure", Value: p.Procedure}, {Key: "match", Value: p.Match.String()},
			{Key: "why", Value: "it sends the call to an HTTP backend (http_procedures); " +
				"explain --admin shows the URL"},
		}
	} else if c := s.Dealer.Match(wamp.UnsafeBytes(q.URI)); c != nil {
		call = ex.describeCall(q, c)
	} else if ex.IsBuiltin(q.URI) {
		call = codec.Dict{
			{Key: "procedure", Value: q.URI}, {Key: "match", Value: wamp.Exact.String()},
			{Key: "why", Value: "each node answers it itself"},
		}
	}

	nodes := []any{}
	for i := range ex.OtherNodes {
		nodes = append(nodes, ex.OtherNodes[i].toDict())
	}

	return q.Return([]any{codec.Dict{
		{Key: "uri", Value: q.URI}, {Key: "realm", Value: q.Realm}, {Key: "node", Value: ex.DescribeNode(0).Name},
		{Key: "publication", Value: subscriptions}, {Key: "call", Value: call}, {Key: "nodes", Value: nodes},
		{Key: "roles", Value: explainRoles(r, q.URI)},
	}}, nil)
}

// explainRoles lists the actions that each configured role of the realm may use on a URI, and where
// the role is defined. It lists none for a pattern, whose URIs can have different rules.
func explainRoles(r *route.Realm, queriedURI string) []any {
	roles := []any{}
	if !wamp.ValidURI(wamp.UnsafeBytes(queriedURI), wamp.Exact, false) {
		return roles
	}

	for _, name := range r.RoleNames() {
		role := r.Role(name)
		allowed := []any{}
		perUser := []any{}
		viaAuthorizer := []any{}
		for a, action := range auth.ActionNames {
			uri := queriedURI
			if auth.Action(a) == auth.Call || auth.Action(a) == auth.Register {
				uri = wamp.PublicProcedure(uri)
			}

			v := auth.Verdict{Silent: true}
			personal := false
			if role.Rules != nil {
				v = role.Rules.Decide(auth.Action(a), wamp.Exact, uri)
				_, personal = role.Rules.DecidePersonal(&auth.Subject{}, auth.Action(a), wamp.Exact, uri)
			}

			switch {
			case auth.IsExemptFromRules(auth.Action(a), uri):
				allowed = append(allowed, action)
			case auth.NeedsExactRule(auth.Action(a), uri) &&
				(role.Rules == nil || !role.Rules.AllowsExactly(auth.Action(a), uri)):
				continue
			case personal && !(v.Allowed && auth.NeedsExactRule(auth.Action(a), uri)):
				perUser = append(perUser, action)
			case v.Allowed || (!role.Restricted() && (auth.Action(a) != auth.Call || !auth.IsPrivileged(uri))):
				allowed = append(allowed, action)
			case v.Silent && role.Authorizer != nil:
				viaAuthorizer = append(viaAuthorizer, action)
			}
		}

		scope := "global"
		if role.OfRealm {
			scope = "realm"
		}
		roles = append(roles, codec.Dict{
			{Key: "role", Value: name}, {Key: "scope", Value: scope}, {Key: "allow", Value: allowed},
			{Key: "per_user", Value: perUser}, {Key: "authorizer", Value: viaAuthorizer},
		})
	}
	return roles
}

// describeSubscription lists the receivers of one subscription: its local sessions, and the other
// nodes that have subscribers, with the sessions that they have reported.
func (ex *Explainer) describeSubscription(q *route.Query, e *topics.Entry, subscribers []route.Subscribers) codec.Dict {
	describeSessionsOn := func(node string) (_ codec.Dict, hasReported bool) {
		sessions := []any{}
		total := 0
		for i := range subscribers {
			if h := &subscribers[i]; h.Subscription == e.ID && h.Node == node {
				hasReported = true
				total += h.Total
				for _, id := range h.Sessions {
					sessions = append(sessions, ex.describeSession(q, id))
				}
			}
		}
		return codec.Dict{{Key: "sessions", Value: sessions}, {Key: "sessions_total", Value: total}}, hasReported
	}

	nodes := []any{}
	for n := range e.Nodes.Each {
		info := ex.DescribeNode(route.NodeSlot(n))
		d := info.toDict()
		if sessions, hasReported := describeSessionsOn(info.Name); hasReported && info.Name != "" {
			d = append(d, sessions...)
		}
		nodes = append(nodes, d)
	}

	local, _ := describeSessionsOn("")
	return slices.Concat(
		codec.Dict{
			{Key: "subscription", Value: e.ID}, {Key: "match", Value: e.Match.String()}, {Key: "topic", Value: e.Topic},
		},
		local,
		codec.Dict{{Key: "nodes", Value: nodes}},
	)
}

// describeCall lists the callees of a registration in order of precedence. For each callee, it
// explains under which condition the callee receives calls.
func (ex *Explainer) describeCall(q *route.Query, r *procedures.Registration) codec.Dict {
	callees := []any{}
	activeCalleeCount := len(r.Called())
	for i := range r.Callees {
		c := &r.Callees[i]
		d := append(ex.describeSession(q, c.Session), ex.DescribeNode(route.NodeSlot(c.Node)).toDict()...)
		d = append(d, codec.DictEntry{Key: "called", Value: i < activeCalleeCount},
			codec.DictEntry{Key: "why", Value: explainCalleeSelection(r, i)})

		if c.Concurrency > 0 {
			d = append(d, codec.DictEntry{Key: "concurrency", Value: uint64(c.Concurrency)})
		}
		state := ex.CalleeStates[c.Session]
		if state.Abandoned > 0 {
			d = append(d, codec.DictEntry{Key: "abandoned", Value: state.Abandoned})
		}
		if state.Skipped {
			d = append(d, codec.DictEntry{Key: "skipped", Value: true})
		}

		callees = append(callees, d)
	}

	return codec.Dict{
		{Key: "registration", Value: r.ID}, {Key: "match", Value: r.Match.String()},
		{Key: "procedure", Value: r.Procedure}, {Key: "invoke", Value: r.Invoke.String()},
		{Key: "callees", Value: callees},
	}
}

func explainCalleeSelection(r *procedures.Registration, i int) string {
	activeCalleeCount := len(r.Called())
	switch {
	case i >= activeCalleeCount && r.Invoke == wamp.Single:
		return "registered later than the one owner"
	case i >= activeCalleeCount:
		return "of another policy than the first callee"
	case r.Invoke == wamp.Single:
		return "the one owner"
	case r.Invoke == wamp.First && i == 0:
		return "first"
	case r.Invoke == wamp.Last && i == activeCalleeCount-1:
		return "last"
	case r.Invoke == wamp.First || r.Invoke == wamp.Last:
		return "when those before it are busy or out of reach"
	}
	return "in turn"
}

// describeSession returns the id of a session, with its authid and authrole if the directory has
// them.
func (ex *Explainer) describeSession(q *route.Query, session uint64) codec.Dict {
	d := codec.Dict{{Key: "session", Value: session}}
	if p, _, ok := ex.Directory.Who(q.Realm, session); ok {
		d = append(d, codec.DictEntry{Key: "authid", Value: p.AuthID},
			codec.DictEntry{Key: "authrole", Value: p.AuthRole})
	}
	return d
}

func (n NodeInfo) toDict() codec.Dict {
	d := codec.Dict{{Key: "node", Value: n.Name}, {Key: "state", Value: n.State}}
	if n.Link != "" {
		d = append(d, codec.DictEntry{Key: "link", Value: n.Link})
	}
	return d
}

// CountMembers returns the number of users that are members of a topic.
func (rs *Rooms) CountMembers(realm, topic string) int {
	r := rs.rooms[roomKey{realm, topic}]
	if r == nil {
		return 0
	}
	n, _, _ := msgp.ReadArrayHeaderBytes(r.encodeMemberList()) // cannot fail, because this node has encoded the list
	return int(n)
}

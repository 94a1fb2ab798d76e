package node

import (
	"kleeblatt/internal/reserve"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

const (
	// maxMetaCalls bounds the meta calls that wait for peers, without the reserve.
	maxMetaCalls = 4096
	// maxLists bounds the lists that wait to be encoded, without the reserve. A session has at most one.
	maxLists = 4096
)

// metaCalls passes the clients' meta calls to the meta API, and their results back. It belongs to the cluster loop.
type metaCalls struct {
	n       *Node
	waiting reserve.Pool
	lists   reserve.Pool
	limited route.LimitCounts
}

func newMetaCalls(n *Node) *metaCalls {
	return &metaCalls{
		n:       n,
		waiting: reserve.Pool{Rule: reserve.Rule{Limit: reserve.Enlarge(maxMetaCalls), UserWeight: reserve.WeightPlaces}},
		lists:   reserve.Pool{Rule: reserve.Rule{Limit: reserve.Enlarge(maxLists), UserWeight: reserve.WeightPlaces}},
	}
}

// metaCaller is the worker that waits for a result.
type metaCaller struct {
	executor *executor
	token    uint64
	owner    reserve.Owner
}

func (c metaCaller) response(a route.Response) worker.Input {
	return worker.Input{Kind: worker.InResponse, Token: c.token, Response: &a}
}

func (m *metaCalls) call(from *executor, token uint64, q *route.Query) {
	caller := metaCaller{executor: from, token: token, owner: q.Owner}
	if !m.mayRequestPeers(q) {
		m.n.meta.Call(q, func(a route.Response) { m.respond(caller, a) })
		return
	}
	if !m.waiting.Take(caller.owner, 1) {
		m.refuse(caller, route.LimitMetaCalls)
		return
	}
	m.n.meta.Call(q, func(a route.Response) {
		m.waiting.Release(caller.owner, 1)
		m.respond(caller, a)
	})
}

// mayRequestPeers reports whether a call can take one of the requests in flight to each peer. A barrier or a clear needs
// none, and reads of a topic's history have a queue of their own.
func (m *metaCalls) mayRequestPeers(q *route.Query) bool {
	if q.Kind == route.QueryBarrier || q.Kind == route.QueryRetainedClear || q.Kind == route.QueryLast {
		return false
	}
	for range m.n.cluster.Members {
		return true
	}
	return false
}

// respond passes a result to the caller's worker. Long lists are encoded in the background.
func (m *metaCalls) respond(caller metaCaller, a route.Response) {
	n := m.n
	if a.Make == nil {
		workers{n.home}.Send(int(caller.executor.index), caller.response(a))
		return
	}
	if !m.lists.Take(caller.owner, 1) {
		m.refuse(caller, route.LimitLists)
		return
	}
	release := func() { m.lists.Release(caller.owner, 1) }
	accepted := n.env.Background(func() {
		if !n.closing.Load() {
			encoded := n.lists.Encode(a)
			n.home.Later(release)
			caller.executor.post(caller.response(encoded))
		}
	})
	if !accepted {
		release()
		m.refuse(caller, route.LimitLists)
	}
}

func (m *metaCalls) refuse(caller metaCaller, reached route.Limit) {
	m.limited[reached]++
	text := "this node has reached its limit of " + reached.String() + "; send fewer at a time, or retry later"
	m.respond(caller, route.Response{Err: wamp.ErrUnavailable, Text: text})
}

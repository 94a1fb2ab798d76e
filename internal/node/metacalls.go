package node

import (
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
	"kleeblatt/transport"
)

const (
	// maxPeerMetaCalls limits the number of meta API calls that wait for responses from peers. The
	// reserve.Pool that enforces the limit has extra capacity for users with low usage.
	maxPeerMetaCalls = 4096
	// maxBarrierCalls limits the number of meta API calls that wait for a barrier. It equals the
	// default of the setting limits.calls. The reserve.Pool that enforces the limit has extra
	// capacity for users with low usage.
	maxBarrierCalls = 16384
	// maxCallsAwaitingNearPeers limits the number of meta API calls that wait for the table changes
	// of the near peers. Further calls read the tables at once. The reserve.Pool that enforces the
	// limit has extra capacity for users with low usage.
	maxCallsAwaitingNearPeers = 2048
	// maxPendingListResponses limits the number of meta API responses with long lists that wait to
	// be encoded. The reserve.Pool that enforces the limit has extra capacity for users with low
	// usage.
	maxPendingListResponses = 4096
)

// metaCalls passes the clients' calls of meta procedures to the meta API service, and returns the
// results to the callers' workers. It belongs to the cluster loop.
type metaCalls struct {
	node            *Node
	peerCallPool    reserve.Pool
	barrierCallPool reserve.Pool
	nearPeersPool   reserve.Pool
	pendingListPool reserve.Pool
	listsToEncode   listEncodingQueue
	refusalCounts   route.LimitCounts
}

func newMetaCalls(n *Node) *metaCalls {
	return &metaCalls{
		node:            n,
		peerCallPool:    reserve.NewSlotPool(maxPeerMetaCalls),
		barrierCallPool: reserve.NewSlotPool(maxBarrierCalls),
		nearPeersPool:   reserve.NewSlotPool(maxCallsAwaitingNearPeers),
		pendingListPool: reserve.NewSlotPool(maxPendingListResponses),
	}
}

// metaCaller identifies a meta API call that waits for its result. It holds the caller's executor,
// the token by which the worker recognizes the call, and the realm and user against whose limits
// the call counts.
type metaCaller struct {
	executor          *executor
	callCorrelationID uint64
	chargedTo         reserve.Owner
	queryKind         route.QueryKind
}

func (c metaCaller) responseInput(a route.Response) worker.Input {
	return worker.Input{Kind: worker.InQueryResponse, Token: c.callCorrelationID, Response: &a}
}

func (m *metaCalls) call(from *executor, token uint64, q *route.Query) {
	caller := metaCaller{executor: from, callCorrelationID: token, chargedTo: q.Owner, queryKind: q.Kind}
	if !m.performAfterNearPeers(caller, q) {
		m.perform(caller, q)
	}
}

// performAfterNearPeers postpones a call that reads a replicated list, until that list has the
// changes that this node and its near peers have confirmed. It returns false if the call should not
// wait.
func (m *metaCalls) performAfterNearPeers(caller metaCaller, q *route.Query) (isWaiting bool) {
	if !m.node.metaAPI.ReadsListsOfPeers(q) {
		return false
	}
	if !m.nearPeersPool.Take(caller.chargedTo, 1) {
		m.node.cluster.CountListReadOverLimit(q.Realm)
		return false
	}

	isWaiting = m.node.cluster.AwaitNearPeers(q.Realm, func() {
		caller.executor.meter.peerQueries.Add(-1)
		m.nearPeersPool.Release(caller.chargedTo, 1)
		m.perform(caller, q)
	})
	if !isWaiting {
		m.nearPeersPool.Release(caller.chargedTo, 1)
		return false
	}

	caller.executor.meter.peerQueries.Add(1)
	return true
}

func (m *metaCalls) perform(caller metaCaller, q *route.Query) {
	switch {
	case q.Kind == route.QueryRetainedClear:
		m.callWithinPool(&m.barrierCallPool, route.LimitBarriers, caller, q)
	case m.mayRequestPeers(q):
		m.callWithinPool(&m.peerCallPool, route.LimitMetaCalls, caller, q)
	default:
		m.node.metaAPI.Call(q, func(a route.Response) { m.respond(caller, a) })
	}
}

// callWithinPool performs a meta API call and counts it against the given pool until the call has a
// result, even if the caller has left by then. It refuses the call if the pool is full.
func (m *metaCalls) callWithinPool(pool *reserve.Pool, limit route.Limit, caller metaCaller, q *route.Query) {
	if !pool.Take(caller.chargedTo, 1) {
		m.refuseCall(caller, limit)
		return
	}

	var peerQueries int64
	if pool == &m.peerCallPool && !isHistoryRead(q) {
		peerQueries = 1
	}
	caller.executor.meter.peerQueries.Add(peerQueries)

	m.node.metaAPI.Call(q, func(a route.Response) {
		caller.executor.meter.peerQueries.Add(-peerQueries)
		pool.Release(caller.chargedTo, 1)
		m.respond(caller, a)
	})
}

// mayRequestPeers reports whether a meta API call may send requests to peers, and must therefore
// count toward maxPeerMetaCalls. It returns false for kleeblatt.session.last, because the worker
// already limits calls of that procedure.
func (m *metaCalls) mayRequestPeers(q *route.Query) bool {
	if q.Kind == route.QueryLastEvents {
		return false
	}
	for range m.node.cluster.Peers {
		return true
	}
	return false
}

// respond passes the result of a meta API call to the caller's worker. If the result is a long
// list, the background goroutine encodes it first.
func (m *metaCalls) respond(caller metaCaller, a route.Response) {
	n := m.node
	if a.Make == nil {
		workers{n.clusterExecutor}.Send(int(caller.executor.index), caller.responseInput(a))
		return
	}

	if !m.pendingListPool.Take(caller.chargedTo, 1) {
		m.refuseCall(caller, route.LimitLists)
		return
	}

	m.listsToEncode.push(listEncodingJob{caller, a})
	if !n.env.SubmitBackgroundJob(m.encodeNextList) {
		// The background job was rejected, so remove one list: each queued list needs its own job.
		refused := m.listsToEncode.pop().caller
		m.pendingListPool.Release(refused.chargedTo, 1)
		m.refuseCall(refused, route.LimitLists)
	}
}

// encodeNextList encodes the next queued meta API response and sends it to its worker. It runs on
// the background goroutine.
func (m *metaCalls) encodeNextList() {
	n := m.node
	job := m.listsToEncode.pop()
	if n.isClosing.Load() {
		return
	}

	start := transport.Nanotime()
	caller := job.caller
	encoded := n.listEncoder.Encode(job.response)
	n.clusterWorkload.encodingByQuery[caller.queryKind].record(transport.Nanotime() - start)

	n.clusterExecutor.RunLater(func() { m.pendingListPool.Release(caller.chargedTo, 1) })
	caller.executor.postInput(caller.responseInput(encoded))
}

func (m *metaCalls) refuseCall(caller metaCaller, reached route.Limit) {
	m.refusalCounts[reached]++
	text := "this node has reached its limit of " + reached.String() + "; send fewer at a time, or retry later"
	m.respond(caller, route.Response{Err: wamp.ErrUnavailable, Text: text})
}

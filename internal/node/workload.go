package node

import (
	"math"
	"sync/atomic"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/worker"
	"kleeblatt/transport"
)

// An overloaded event loop measures the time that it spends on a client's messages. Some requests
// cause most of their work later or elsewhere: in the cluster loop, on peers, or when a history
// arrives. The executor charges such a request in advance with the average time of its kind, and
// reports how much of that work is unfinished. The loop then stops reading from the heavy clients
// before their work fills the queues that all clients share.

const (
	// peerRequestNanos is the assumed time of a request to one peer, on both nodes. Peers do not
	// report their time.
	peerRequestNanos = int64(20 * time.Microsecond)
	// readOverheadNanos is the assumed time of the steps of a history read that are shared with
	// other reads.
	readOverheadNanos = int64(20 * time.Microsecond)
	// mailboxNanosPerByte is the least charge for a mailbox entry. It stops the heavy clients at a
	// fifth of maxMailboxBytes, because a full mailbox also pauses light clients and links.
	mailboxNanosPerByte = int64(transport.DefaultIterationTime) / (maxMailboxBytes / 2)
	// peerNanosPerByte converts unacknowledged table changes to a peer's time. It is low, because
	// peers delay their acknowledgements: about 128 KiB make a backlog.
	peerNanosPerByte = 16
	// baseCostNanos is the assumed time of the cheapest step, and of a kind of work that has not
	// run yet.
	baseCostNanos = int64(2 * time.Microsecond)
	// stallNanos is the time without progress after which work is assumed to wait for a stalled
	// peer.
	stallNanos = int64(200 * time.Millisecond)
)

// stallFilter hides a backlog that has stopped shrinking. Work that waits for a stalled peer uses
// no CPU time, so slowing its clients down would only delay their other requests. The pools limit
// such work.
type stallFilter struct{ lastSize, sampledAt, shrankAt int64 }

func (f *stallFilter) unlessStalled(now, size int64) int64 {
	if size < f.lastSize || f.lastSize == 0 || now-f.sampledAt > stallNanos {
		f.shrankAt = now
	}
	f.lastSize = size
	f.sampledAt = now

	if now-f.shrankAt > stallNanos {
		return 0
	}
	return size
}

// costEstimate is the moving average of the time that one kind of work takes. It has one writer.
type costEstimate struct{ average atomic.Int64 }

func (e *costEstimate) nanos() int64 { return max(e.average.Load(), baseCostNanos) }

// record adds a sample. It limits an outlier, because the thread may have been preempted.
func (e *costEstimate) record(nanos int64) {
	average := e.nanos()
	e.average.Store(average + (min(nanos, 16*average)-average)/16)
}

// clusterWorkload describes the cluster loop's work for clients. It is safe for concurrent use.
type clusterWorkload struct {
	byOp, byQuery   [math.MaxUint8 + 1]costEstimate
	encodingByQuery [math.MaxUint8 + 1]costEstimate // the encoding of results in the background
	// the sum of mailboxEntry.chargedNanos over the entries that are not handled yet
	queuedNanos atomic.Int64
	// the time that the slowest peer needs for the table changes that it has been sent
	peerBacklogNanos atomic.Int64
	peerCount        atomic.Int64
}

func (w *clusterWorkload) estimateFor(entry *mailboxEntry) *costEstimate {
	if entry.kind == entryQuery {
		return &w.byQuery[entry.query.Kind]
	}
	return &w.byOp[entry.routeOp.Kind]
}

// workMeter charges an executor's clients for deferred work.
type workMeter struct {
	charger    transport.Charger // nil in the simulator, which must not depend on real time
	cluster    *clusterWorkload
	worker     *worker.Worker
	readResult costEstimate // turning a history into a RESULT
	wholeRead  costEstimate // the charges for recent history reads
	// peerQueries counts this worker's meta calls that wait for peers, except for history reads.
	// The cluster loop writes it.
	peerQueries  atomic.Int64
	watchesPeers bool // the cluster loop has to update peerBacklogNanos
	// These return the time of the unfinished work in the cluster loop's mailbox, there or on a
	// peer, and for this worker's queries.
	unfinishedEntries, unfinishedEdits, unfinishedQueries func() int64
}

func (m *workMeter) init(loop transport.Loop, w *worker.Worker, cluster *clusterWorkload) {
	m.charger, _ = loop.(transport.Charger)
	m.worker = w
	m.cluster = cluster
	m.unfinishedEntries = cluster.queuedNanos.Load

	var edits, reads, queries stallFilter
	m.unfinishedEdits = func() int64 {
		return max(cluster.queuedNanos.Load(), edits.unlessStalled(loop.Now(), cluster.peerBacklogNanos.Load()))
	}
	m.unfinishedQueries = func() int64 {
		now := loop.Now()
		return reads.unlessStalled(now, int64(w.RunningReads()))*m.wholeRead.nanos() +
			queries.unlessStalled(now, m.peerQueries.Load())*m.peerNanos()
	}
}

// step is Worker.Step, but measures the results of history reads.
func (m *workMeter) step(in *worker.Input, out []session.Effect) []session.Effect {
	if in.Kind != worker.InQueryResponse || !m.worker.IsRunningRead(in.Token) {
		return m.worker.Step(in, out)
	}

	start := transport.Nanotime()
	out = m.worker.Step(in, out)
	m.readResult.record(transport.Nanotime() - start)
	return out
}

func (m *workMeter) peerNanos() int64 { return m.cluster.peerCount.Load() * peerRequestNanos }

func isHistoryRead(q *route.Query) bool {
	return q.Kind == route.QueryLastEvents || q.Kind == route.QueryHistoryEvents
}

// chargeClient charges the client whose message is being handled, and reports whether there is one.
func (e *executor) chargeClient(nanos int64, unfinished func() int64) bool {
	if e.meter.charger == nil || e.currentConn == 0 || e.isLane(e.currentConn) {
		return false
	}
	e.meter.charger.ChargeDeferred(nanos, unfinished)
	return true
}

// chargeForRead charges the current client for all steps of a history read.
func (e *executor) chargeForRead(kind route.QueryKind) {
	m := &e.meter
	nanos := readOverheadNanos + m.cluster.byQuery[kind].nanos() + m.peerNanos() +
		m.cluster.encodingByQuery[kind].nanos() + m.readResult.nanos()
	m.wholeRead.record(nanos)
	e.chargeClient(nanos, m.unfinishedQueries)
}

// chargeForEntry charges the current client for an entry that goes to the cluster loop. Executor 0
// handles the entry within the client's turn, and defers only its announcement to the workers and
// peers.
func (e *executor) chargeForEntry(entry *mailboxEntry) {
	m := &e.meter
	if entry.kind == entryQuery && !isHistoryRead(entry.query) {
		e.chargeClient(m.peerNanos()+m.cluster.encodingByQuery[entry.query.Kind].nanos(), m.unfinishedQueries)
	}

	unfinished := m.unfinishedEntries
	if entry.isGossiped() {
		unfinished = m.unfinishedEdits
	}

	if e.cluster != nil {
		e.chargeClient(baseCostNanos*(1+m.cluster.peerCount.Load()), unfinished)
		return
	}

	nanos := max(m.cluster.estimateFor(entry).nanos(), entry.backlogBytes()*mailboxNanosPerByte)
	if e.chargeClient(nanos, unfinished) {
		entry.chargedNanos = nanos
		m.cluster.queuedNanos.Add(nanos)
	}
}

// handleAndMeasure handles a worker's entry on the cluster loop, and updates the estimate for its
// kind if that is in use.
func (e *executor) handleAndMeasure(entry *mailboxEntry) {
	m := &e.meter
	m.watchesPeers = m.watchesPeers || entry.isGossiped()
	if entry.chargedNanos == 0 && (entry.kind != entryQuery || m.charger == nil) {
		e.node.handleClusterLoopEntry(entry)
		return
	}

	estimate := m.cluster.estimateFor(entry)
	start := transport.Nanotime()
	e.node.handleClusterLoopEntry(entry)
	estimate.record(transport.Nanotime() - start)
	m.cluster.queuedNanos.Add(-entry.chargedNanos)
}

// isGossiped reports whether the entry may cause a table change that every peer has to apply.
func (e *mailboxEntry) isGossiped() bool {
	return e.editsTables() && e.routeOp.Kind != route.OpRecordInHistory && e.routeOp.Kind != route.OpAwaitCommit
}

// measurePeerBacklog runs on the cluster loop after table changes, until the peers have
// acknowledged them.
func (e *executor) measurePeerBacklog() {
	bytes := e.mesh.ControlBacklog()
	e.meter.cluster.peerBacklogNanos.Store(int64(bytes) * peerNanosPerByte)
	e.meter.watchesPeers = bytes > 0
}

// hasTimeForMailbox reports whether the iteration may handle more entries.
func (e *executor) hasTimeForMailbox() bool {
	return e.meter.charger != nil && transport.Nanotime()-e.loop.Now() < int64(transport.DefaultIterationTime)
}

// AwaitedResponses implements transport.Workload.
func (e *executor) AwaitedResponses() int { return e.worker.OpenInvocations() }

// HasBacklog implements transport.Workload. Its threshold is below that at which the links resume,
// so they go first.
func (e *executor) HasBacklog() bool { return e.node.anyMailboxExceeds(maxMailboxBytes / 4) }

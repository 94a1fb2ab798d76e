package pertopic

import "kleeblatt/internal/base/reserve"

const (
	// maxReadsInFlight limits the topics that are being fetched at the same time. maxQueuedReads
	// limits the reads that wait to start. Users with few queued reads may exceed maxQueuedReads by
	// a reserve.
	maxReadsInFlight = 128
	maxQueuedReads   = 1 << 16
)

// readQueue holds the reads that wait or are in flight. Callers share a read only until it starts,
// so each of them gets the events that were published before its call. The realms are served
// round-robin, so a long queue delays only its own realm.
type readQueue struct {
	queuedByKey map[Key]*historyRead
	byRealm     reserve.RoundRobin[[]*historyRead]
	// the reads that wait to restart, ordered by restartAt; they precede new reads and are not in
	// flight
	awaitingRestart []*historyRead
	pool            reserve.Pool
	inFlightCount   int
	refusedCount    uint64
	windowByPeer    map[string]*fetchWindow
	multiBatchReads
}

func (q *readQueue) hasWaitingReads() bool { return len(q.queuedByKey)+len(q.awaitingRestart) > 0 }

// nextStartAt returns when a read can start, or 0.
func (q *readQueue) nextStartAt(now int64) int64 {
	switch {
	case q.inFlightCount >= maxReadsInFlight || !q.hasWaitingReads():
		return 0
	case len(q.queuedByKey) > 0:
		return now
	}
	return q.awaitingRestart[0].restartAt
}

// scheduleRestart queues a read that has to start again.
func (q *readQueue) scheduleRestart(r *historyRead, at int64) {
	r.restartAt = at
	q.awaitingRestart = append(q.awaitingRestart, r)
	q.pool.Charge(r.chargedTo, 1)
}

// joinOrQueue returns the queued read of a topic, or queues a new one and charges it to the owner.
// It returns nil if the queue has no space for that owner.
func (q *readQueue) joinOrQueue(k Key, owner reserve.Owner) *historyRead {
	if r := q.queuedByKey[k]; r != nil {
		return r
	}
	if !q.pool.Take(owner, 1) {
		q.refusedCount++
		return nil
	}

	if q.queuedByKey == nil {
		q.queuedByKey = map[Key]*historyRead{}
	}
	r := &historyRead{key: k, chargedTo: owner}
	q.queuedByKey[k] = r
	queue := q.byRealm.GetOrAdd(k.Realm)
	*queue = append(*queue, r)
	return r
}

// startNextRead takes the next read out of the queue.
func (q *readQueue) startNextRead(now int64) (r *historyRead) {
	if len(q.awaitingRestart) > 0 && now >= q.awaitingRestart[0].restartAt {
		r = q.awaitingRestart[0]
		q.awaitingRestart[0] = nil
		q.awaitingRestart = q.awaitingRestart[1:]
	} else {
		r = q.takeNext()
	}

	q.pool.Release(r.chargedTo, 1)
	q.inFlightCount++
	return r
}

// takeNext removes the first read of the next realm.
func (q *readQueue) takeNext() *historyRead {
	queue := q.byRealm.First()
	r := (*queue)[0]
	(*queue)[0] = nil
	*queue = (*queue)[1:]
	q.byRealm.Advance(len(*queue) > 0)

	delete(q.queuedByKey, r.key)
	if len(q.queuedByKey) == 0 {
		q.queuedByKey = nil
		q.byRealm = reserve.RoundRobin[[]*historyRead]{}
	}
	return r
}

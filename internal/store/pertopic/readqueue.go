package pertopic

import "kleeblatt/internal/base/reserve"

const (
	// maxReadsInFlight limits the topics that are being fetched at the same time. maxQueuedReads limits the reads that wait to
	// start. Users with few queued reads may exceed maxQueuedReads by a reserve.
	maxReadsInFlight = 128
	maxQueuedReads   = 1 << 16
)

// readQueue holds the reads that wait or are in flight. Callers share a read only until it starts, so each of them gets the
// events that were published before its call. The realms are served round-robin, so a long queue delays only its own
// realm.
type readQueue struct {
	queuedByKey map[Key]*historyRead
	byRealm     reserve.RoundRobin[[]*historyRead]
	// the reads that wait to restart, ordered by restartAt; they precede new reads and are not in flight
	awaitingRestart []*historyRead
	pool            reserve.Pool
	inFlightCount   int
	refusedCount    uint64
	windowByPeer    map[string]*fetchWindow
	multiBatchReads
}

func (x *readQueue) hasWaitingReads() bool { return len(x.queuedByKey)+len(x.awaitingRestart) > 0 }

// nextStartAt returns when a read can start, or 0.
func (x *readQueue) nextStartAt(now int64) int64 {
	switch {
	case x.inFlightCount >= maxReadsInFlight || !x.hasWaitingReads():
		return 0
	case len(x.queuedByKey) > 0:
		return now
	}
	return x.awaitingRestart[0].restartAt
}

// scheduleRestart queues a read that has to start again.
func (x *readQueue) scheduleRestart(r *historyRead, at int64) {
	r.restartAt = at
	x.awaitingRestart = append(x.awaitingRestart, r)
	x.pool.Charge(r.chargedTo, 1)
}

// joinOrQueue returns the queued read of a topic, or queues a new one and charges it to the owner. It returns nil if the queue
// has no space for that owner.
func (x *readQueue) joinOrQueue(k Key, owner reserve.Owner) *historyRead {
	if r := x.queuedByKey[k]; r != nil {
		return r
	}
	if !x.pool.Take(owner, 1) {
		x.refusedCount++
		return nil
	}
	if x.queuedByKey == nil {
		x.queuedByKey = map[Key]*historyRead{}
	}
	r := &historyRead{key: k, chargedTo: owner}
	x.queuedByKey[k] = r
	queue := x.byRealm.GetOrAdd(k.Realm)
	*queue = append(*queue, r)
	return r
}

// startNextRead takes the next read out of the queue.
func (x *readQueue) startNextRead(now int64) (r *historyRead) {
	if len(x.awaitingRestart) > 0 && now >= x.awaitingRestart[0].restartAt {
		r = x.awaitingRestart[0]
		x.awaitingRestart[0] = nil
		x.awaitingRestart = x.awaitingRestart[1:]
	} else {
		r = x.takeNext()
	}
	x.pool.Release(r.chargedTo, 1)
	x.inFlightCount++
	return r
}

// takeNext removes the first read of the next realm.
func (x *readQueue) takeNext() *historyRead {
	queue := x.byRealm.First()
	r := (*queue)[0]
	(*queue)[0] = nil
	*queue = (*queue)[1:]
	x.byRealm.Advance(len(*queue) > 0)
	delete(x.queuedByKey, r.key)
	if len(x.queuedByKey) == 0 {
		x.queuedByKey = nil
		x.byRealm = reserve.RoundRobin[[]*historyRead]{}
	}
	return r
}

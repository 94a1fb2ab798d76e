package pertopic

import (
	"iter"
	"math"
	"slices"
	"time"

	"kleeblatt/internal/base/machine"
)

// A PUBLISHED message and the result of Clear are sent only after one peer has confirmed the
// change. That peer must be outside this node's zone while any such peer is reachable (zones.go).
// These acknowledgements are released in order, so a worker only needs to be notified of their
// number.

const (
	// fallbackReplicaDelay is how long a change waits for its replicas' confirmation before it is
	// also sent to the next peer in rendezvous rank. It is also how long a node waits after losing
	// its last peer before it acknowledges without a confirmation.
	fallbackReplicaDelay = int64(250 * time.Millisecond)
	// fallbackCheckInterval is how often unconfirmed changes are checked for whether
	// fallbackReplicaDelay has passed.
	fallbackCheckInterval = int64(25 * time.Millisecond)
)

// pendingAck is a recorded event or a Clear that is acknowledged only after a peer has confirmed
// it.
type pendingAck struct {
	topic             *Topic
	changeTimestamp   int64
	queuedAt          int64
	previousAckSerial uint64 // the sequence number of the topic's preceding ack; 0 if there is none

	replicas             [replicaCount]*replica // the replicas for which the change was queued
	fallbackReplica      *replica
	declinedBy           []*replica // the peers that have evicted the event on arrival
	isConfirmed          bool
	isConfirmedInOwnZone bool // a peer in this node's zone has confirmed the change
	// the value of evictionReplicator.serial when the topic was found to be removed; 0 until then
	evictionSerial uint64

	worker      uint8
	onConfirmed func() // called instead of Host.AcknowledgePublications when the change is confirmed; may be nil
}

// ackHost is the part of Host that a pendingAckQueue uses.
type ackHost interface {
	Now() int64
	AcknowledgePublications(worker, n int, clock int64)
}

// pendingAckQueue is the queue of changes that wait for a peer's confirmation. Each has a sequence
// number (its serial), counted from 1.
type pendingAckQueue struct {
	host      ackHost
	nodes     *nodeSet
	clock     *orderingClock
	evictions *evictionReplicator

	queue         []pendingAck
	releasedCount uint64 // the number of acks that have left the queue; queue[0] has the serial releasedCount+1
	nextCheckAt   int64  // when sendOverdueChangesToFallback next looks for overdue changes; 0 if the queue is empty

	noReachablePeer     bool  // no peer is reachable
	ackWithoutReplicaAt int64 // the time from which a node without reachable peers acknowledges without a confirmation
	releasedByWorker    []int // scratch space for the number of acks to report to each worker
}

// lastAckSerial returns the sequence number of the most recently queued acknowledgement.
func (q *pendingAckQueue) lastAckSerial() uint64 { return q.releasedCount + uint64(len(q.queue)) }

// acksIn yields the pending acknowledgements for the range s. It skips those that were queued after
// s was sent, whose serial is above lastAckSerial.
func (q *pendingAckQueue) acksIn(s sentRange, lastAckSerial uint64) iter.Seq[*pendingAck] {
	return func(yield func(*pendingAck) bool) {
		for ackSerial := s.topic.lastAckSerial; ackSerial > q.releasedCount; {
			a := &q.queue[ackSerial-q.releasedCount-1]
			// Most ranges are open-ended, so the timestamps alone would also match the events that
			// were recorded after the push.
			isInRange := s.fromTimestamp <= a.changeTimestamp && a.changeTimestamp < s.beforeTimestamp
			if ackSerial <= lastAckSerial && isInRange && !yield(a) {
				return
			}
			ackSerial = a.previousAckSerial
		}
	}
}

// markConfirmed records that a peer has confirmed the range s, so that its pending acknowledgements
// can be sent.
func (q *pendingAckQueue) markConfirmed(s sentRange, lastAckSerial uint64, byOtherZone bool) {
	for a := range q.acksIn(s, lastAckSerial) {
		if byOtherZone {
			a.isConfirmed = true
		} else {
			a.isConfirmedInOwnZone = true
		}
	}
}

// awaitConfirmation queues an acknowledgement until a replica of a.topic has confirmed the change.
// If a.topic is nil, the acknowledgement waits only for those before it in the queue.
func (q *pendingAckQueue) awaitConfirmation(a pendingAck) {
	a.queuedAt = q.host.Now()
	a.isConfirmed = a.topic == nil
	if t := a.topic; t != nil {
		a.replicas = t.replicas
		a.previousAckSerial = t.lastAckSerial
		t.lastAckSerial = q.lastAckSerial() + 1
		q.sendToFallbackReplica(&a)
	}

	q.queue = append(q.queue, a)
	if q.nextCheckAt == 0 {
		q.nextCheckAt = a.queuedAt + fallbackCheckInterval
	}
}

// moveAcksToOriginal makes the acknowledgements of a retry wait for the earlier attempt that
// replaces it in t. A push that starts at the retry's timestamp would otherwise confirm them
// without containing the event.
func (q *pendingAckQueue) moveAcksToOriginal(t *Topic, retry, original int64) {
	for a := range q.acksIn(sentRange{t, retry, retry + 1}, math.MaxUint64) {
		a.changeTimestamp = original
		for _, peer := range [...]*replica{a.replicas[0], a.replicas[1], a.fallbackReplica} {
			if !a.isConfirmed && q.nodes.isPeer(peer) {
				peer.newEventBacklog.add(t, original)
			}
		}
	}
}

// sendToFallbackReplica queues a change for a further peer, if its replicas are slow, unreachable
// or have declined it. If that peer declines it too, or there is none, the acknowledgement waits
// only for a replica in this node's zone.
func (q *pendingAckQueue) sendToFallbackReplica(a *pendingAck) {
	// A removed topic has nothing left to send. Without another zone, no further peer can improve
	// on a copy in this one.
	if a.isConfirmed || a.topic.IsRemoved() || (a.isConfirmedInOwnZone && !q.nodes.otherZoneIsReachable) {
		return
	}

	mayConfirm := func(k *replica) bool { return q.nodes.countsForAck(k) && !slices.Contains(a.declinedBy, k) }
	awaitsReplica := mayConfirm(a.replicas[0]) || mayConfirm(a.replicas[1])
	// The delay applies only while a replica can still confirm. Otherwise the fallback gets the
	// change at once.
	if mayConfirm(a.fallbackReplica) || (awaitsReplica && q.host.Now() < a.queuedAt+fallbackReplicaDelay) {
		return
	}

	// An unreachable fallback is replaced, but one that has declined is not: in a full cluster,
	// every further peer would evict too.
	if !q.nodes.countsForAck(a.fallbackReplica) {
		q.chooseFallbackReplica(a)
	}

	if len(a.declinedBy) > 0 && !awaitsReplica && !mayConfirm(a.fallbackReplica) {
		mayStore := func(k *replica) bool { return q.nodes.isReachable(k) && !slices.Contains(a.declinedBy, k) }
		a.isConfirmed = a.isConfirmedInOwnZone || (!mayStore(a.replicas[0]) && !mayStore(a.replicas[1]))
	}
}

func (q *pendingAckQueue) chooseFallbackReplica(a *pendingAck) {
	var best *replica
	hash := topicHash(a.topic.Key())
	for _, k := range q.nodes.peers {
		if !q.nodes.countsForAck(k) || slices.Contains(a.replicas[:], k) {
			continue
		}
		if best == nil || k.rendezvousScore(hash) > best.rendezvousScore(hash) {
			best = k
		}
	}

	if best != nil {
		a.fallbackReplica = best
		best.newEventBacklog.add(a.topic, a.changeTimestamp)
	}
}

// sendOverdueChangesToFallback sends the changes whose replicas are slow or unreachable to a
// further peer.
func (q *pendingAckQueue) sendOverdueChangesToFallback(now int64) {
	noReachablePeer := !slices.ContainsFunc(q.nodes.peers, q.nodes.isReachable)
	if noReachablePeer && !q.noReachablePeer {
		q.ackWithoutReplicaAt = now + fallbackReplicaDelay
	}
	q.noReachablePeer = noReachablePeer

	if !machine.IsDue(q.nextCheckAt, now) {
		return
	}

	q.nextCheckAt = now + fallbackCheckInterval
	for i := range q.queue {
		q.sendToFallbackReplica(&q.queue[i])
	}
}

// canRelease reports whether an ack can be released. If the topic was evicted before a peer
// confirmed the event, a peer has to confirm the eviction instead, so that reads report it even if
// this node fails.
func (q *pendingAckQueue) canRelease(a *pendingAck) bool {
	// A node without peers acknowledges alone. If its peers are merely suspect, their links first
	// get time to reconnect.
	if a.isConfirmed || len(q.nodes.peers) == 0 || (q.noReachablePeer && q.host.Now() >= q.ackWithoutReplicaAt) {
		return true
	}
	if a.isConfirmedInOwnZone && q.nodes.ownZoneSuffices() {
		return true
	}

	if !a.topic.IsRemoved() {
		return false
	}

	// The serial is fixed at the first check, or a steady stream of other evictions would postpone
	// the ack for ever.
	if a.evictionSerial == 0 {
		a.evictionSerial = q.evictions.serial
	}
	return q.evictions.areReplicated(a.evictionSerial)
}

// release delivers the acknowledgements at the front of the queue that no longer have to wait. It
// calls into the workers, so it must be the last step of Tick.
func (q *pendingAckQueue) release() {
	for len(q.queue) > 0 && q.canRelease(&q.queue[0]) {
		a := q.queue[0]
		q.queue[0] = pendingAck{}
		q.queue = q.queue[1:]
		q.releasedCount++

		if a.onConfirmed != nil {
			a.onConfirmed()
			continue
		}

		for int(a.worker) >= len(q.releasedByWorker) {
			q.releasedByWorker = append(q.releasedByWorker, 0)
		}
		q.releasedByWorker[a.worker]++
	}

	if len(q.queue) == 0 {
		q.nextCheckAt = 0
	}

	for worker, n := range q.releasedByWorker {
		if n > 0 {
			q.releasedByWorker[worker] = 0
			q.host.AcknowledgePublications(worker, n, q.clock.latestTimestamp())
		}
	}
}

// wakeAt returns when sendOverdueChangesToFallback or release is due, or 0.
func (q *pendingAckQueue) wakeAt(now int64) int64 {
	if len(q.queue) == 0 {
		return q.nextCheckAt
	}
	if q.canRelease(&q.queue[0]) {
		return now
	}

	// The result of canRelease can change at these times without any input.
	at := q.nextCheckAt
	for _, endOfWait := range [...]int64{q.ackWithoutReplicaAt, q.nodes.ackInOwnZoneAt} {
		if endOfWait > now {
			at = machine.EarlierDeadline(at, endOfWait)
		}
	}
	return at
}

package pertopic

import (
	"iter"
	"math"
	"slices"
	"time"

	"kleeblatt/internal/base/machine"
)

// A PUBLISHED message and the result of Clear are sent only after one peer has confirmed the change. That peer
// must be outside this node's zone while any such peer is reachable (zones.go). These acknowledgements are
// released in order, so a worker only needs to be notified of their number.

const (
	// fallbackReplicaDelay is how long a change waits for its replicas' confirmation before it is also sent to the next
	// peer in rendezvous rank. It is also how long a node waits after losing its last peer before it acknowledges
	// without a confirmation.
	fallbackReplicaDelay = int64(250 * time.Millisecond)
	// fallbackCheckInterval is how often unconfirmed changes are checked for whether fallbackReplicaDelay has passed.
	fallbackCheckInterval = int64(25 * time.Millisecond)
)

// pendingAck is a recorded event or a Clear that is acknowledged only after a peer has confirmed it.
type pendingAck struct {
	topic             *Topic
	changeTimestamp   int64
	queuedAt          int64
	previousAckSerial uint64 // the sequence number of the topic's preceding ack; 0 if there is none

	replicas             [replicaCount]*replica // the replicas for which the change was queued
	fallbackReplica      *replica
	declinedBy           []*replica // the peers that have evicted the event on arrival
	isConfirmed          bool
	isConfirmedInOwnZone bool   // a peer in this node's zone has confirmed the change
	evictionSerial       uint64 // the value of Histories.evictionSerial when the topic was found to be removed; 0 until then

	worker      uint8
	onConfirmed func() // called instead of Host.AcknowledgePublications when the change is confirmed; may be nil
}

// pendingAckQueue is the queue of changes that wait for a peer's confirmation. Each has a sequence number (its serial), counted
// from 1.
type pendingAckQueue struct {
	queue         []pendingAck
	releasedCount uint64 // the number of acks that have left the queue; queue[0] has the serial releasedCount+1
	nextCheckAt   int64  // when sendOverdueChangesToFallback next looks for overdue changes; 0 if the queue is empty

	noReachablePeer     bool  // no peer is reachable
	ackWithoutReplicaAt int64 // the time from which a node without reachable peers acknowledges without a confirmation
	releasedByWorker    []int // scratch space for the number of acks to report to each worker
}

// lastAckSerial returns the sequence number of the most recently queued acknowledgement.
func (q *pendingAckQueue) lastAckSerial() uint64 { return q.releasedCount + uint64(len(q.queue)) }

// acksIn yields the pending acknowledgements for the range s. It skips those that were queued after s was sent, whose
// serial is above lastAckSerial.
func (q *pendingAckQueue) acksIn(s sentRange, lastAckSerial uint64) iter.Seq[*pendingAck] {
	return func(yield func(*pendingAck) bool) {
		for ackSerial := s.topic.lastAckSerial; ackSerial > q.releasedCount; {
			a := &q.queue[ackSerial-q.releasedCount-1]
			if ackSerial <= lastAckSerial && s.fromTimestamp <= a.changeTimestamp && a.changeTimestamp < s.beforeTimestamp && !yield(a) {
				return
			}
			ackSerial = a.previousAckSerial
		}
	}
}

// markConfirmed records that a peer has confirmed the range s, so that its pending acknowledgements can be sent.
func (q *pendingAckQueue) markConfirmed(s sentRange, lastAckSerial uint64, byOtherZone bool) {
	for a := range q.acksIn(s, lastAckSerial) {
		if byOtherZone {
			a.isConfirmed = true
		} else {
			a.isConfirmedInOwnZone = true
		}
	}
}

// awaitConfirmation queues an acknowledgement until a replica of a.topic has confirmed the change. If a.topic is nil,
// the acknowledgement waits only for those before it in the queue.
func (h *Histories) awaitConfirmation(a pendingAck) {
	x := &h.pendingAcks
	a.queuedAt = h.host.Now()
	a.isConfirmed = a.topic == nil
	if t := a.topic; t != nil {
		a.replicas = t.replicas
		a.previousAckSerial = t.lastAckSerial
		t.lastAckSerial = x.lastAckSerial() + 1
		h.sendToFallbackReplica(&a)
	}
	x.queue = append(x.queue, a)
	if x.nextCheckAt == 0 {
		x.nextCheckAt = a.queuedAt + fallbackCheckInterval
	}
}

// moveAcksToOriginal makes the acknowledgements of a retry wait for the earlier attempt that replaces it in the topic k.
// A push that starts at the retry's timestamp would otherwise confirm them without containing the event.
func (h *Histories) moveAcksToOriginal(k Key, retry, original int64) {
	t := h.store.Get(k)
	h.moveWaitsToOriginal(t, retry, original)
	for a := range h.pendingAcks.acksIn(sentRange{t, retry, retry + 1}, math.MaxUint64) {
		a.changeTimestamp = original
		for _, peer := range [...]*replica{a.replicas[0], a.replicas[1], a.fallbackReplica} {
			if !a.isConfirmed && h.isPeer(peer) {
				peer.newEventBacklog.add(t, original)
			}
		}
	}
}

// sendToFallbackReplica queues a change for a further peer, if its replicas are slow, unreachable or have declined it. If
// that peer declines it too, or there is none, the acknowledgement waits only for a replica in this node's zone.
func (h *Histories) sendToFallbackReplica(a *pendingAck) {
	if a.isConfirmed || a.topic.IsRemoved() || a.isConfirmedInOwnZone && !h.otherZoneIsReachable {
		return
	}
	mayConfirm := func(k *replica) bool { return h.countsForAck(k) && !slices.Contains(a.declinedBy, k) }
	awaitsReplica := mayConfirm(a.replicas[0]) || mayConfirm(a.replicas[1])
	if mayConfirm(a.fallbackReplica) || awaitsReplica && h.host.Now() < a.queuedAt+fallbackReplicaDelay {
		return
	}
	if !h.countsForAck(a.fallbackReplica) {
		h.chooseFallbackReplica(a)
	}
	if len(a.declinedBy) > 0 && !awaitsReplica && !mayConfirm(a.fallbackReplica) {
		mayStore := func(k *replica) bool { return h.isReachable(k) && !slices.Contains(a.declinedBy, k) }
		a.isConfirmed = a.isConfirmedInOwnZone || !mayStore(a.replicas[0]) && !mayStore(a.replicas[1])
	}
}

func (h *Histories) chooseFallbackReplica(a *pendingAck) {
	var best *replica
	hash := topicHash(a.topic.Key())
	for _, k := range h.peerReplicas {
		if h.countsForAck(k) && !slices.Contains(a.replicas[:], k) && (best == nil || k.rendezvousScore(hash) > best.rendezvousScore(hash)) {
			best = k
		}
	}
	if best != nil {
		a.fallbackReplica = best
		best.newEventBacklog.add(a.topic, a.changeTimestamp)
	}
}

// sendOverdueChangesToFallback sends the changes whose replicas are slow or unreachable to a further peer.
func (h *Histories) sendOverdueChangesToFallback(now int64) {
	x := &h.pendingAcks
	noReachablePeer := !slices.ContainsFunc(h.peerReplicas, h.isReachable)
	if noReachablePeer && !x.noReachablePeer {
		x.ackWithoutReplicaAt = now + fallbackReplicaDelay
	}
	x.noReachablePeer = noReachablePeer
	if !machine.IsDue(x.nextCheckAt, now) {
		return
	}
	x.nextCheckAt = now + fallbackCheckInterval
	for i := range x.queue {
		h.sendToFallbackReplica(&x.queue[i])
	}
}

// canReleaseAck reports whether an ack can be released. If the topic was evicted before a peer confirmed the event, a
// peer has to confirm the eviction instead, so that reads report it even if this node fails.
func (h *Histories) canReleaseAck(a *pendingAck) bool {
	if a.isConfirmed || len(h.peerReplicas) == 0 || h.pendingAcks.noReachablePeer && h.host.Now() >= h.pendingAcks.ackWithoutReplicaAt {
		return true
	}
	if a.isConfirmedInOwnZone && h.ownZoneSuffices() {
		return true
	}
	if !a.topic.IsRemoved() {
		return false
	}
	if a.evictionSerial == 0 {
		a.evictionSerial = h.evictionSerial
	}
	return h.evictionsAreReplicated(a.evictionSerial)
}

// releaseAcks delivers the acknowledgements at the front of the queue that no longer have to wait. It calls into the
// workers, so it must be the last step of Tick.
func (h *Histories) releaseAcks() {
	x := &h.pendingAcks
	for len(x.queue) > 0 && h.canReleaseAck(&x.queue[0]) {
		a := x.queue[0]
		x.queue[0] = pendingAck{}
		x.queue = x.queue[1:]
		x.releasedCount++
		if a.onConfirmed != nil {
			a.onConfirmed()
			continue
		}
		for int(a.worker) >= len(x.releasedByWorker) {
			x.releasedByWorker = append(x.releasedByWorker, 0)
		}
		x.releasedByWorker[a.worker]++
	}
	if len(x.queue) == 0 {
		x.nextCheckAt = 0
	}
	for worker, n := range x.releasedByWorker {
		if n > 0 {
			x.releasedByWorker[worker] = 0
			h.host.AcknowledgePublications(worker, n, h.clock.timeAt(h.host.Now()))
		}
	}
}

// acksWakeAt returns when sendOverdueChangesToFallback or releaseAcks is due, or 0.
func (h *Histories) acksWakeAt(now int64) int64 {
	if x := &h.pendingAcks; len(x.queue) > 0 && h.canReleaseAck(&x.queue[0]) {
		return now
	}
	return h.pendingAcks.nextCheckAt
}

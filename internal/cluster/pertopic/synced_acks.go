package pertopic

import (
	"cmp"
	"slices"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/placement"
)

// A change of a synced topic is acknowledged once as many nodes in different zones as Topic.disks
// have committed it. This node is one of the candidates, and commits while the replicas do.
// Whenever the nodes that have the change cannot be expected to suffice, and after each
// fallbackReplicaDelay, the change goes to a further peer. There is no time limit.

const (
	// maxLocalCommitCallbacks bounds the callbacks that wait for a stalled disk.
	maxLocalCommitCallbacks = 64
	// maxWaitingClears bounds the calls of Clear that wait for disks.
	maxWaitingClears = 1024
)

// syncWait is a recorded event or a Clear that waits for disks. It counts in its topic's
// pendingSendCount.
type syncWait struct {
	serial          uint64
	topic           *Topic
	changeTimestamp int64
	queuedAt        int64
	nextTryAt       int64 // when the change goes to a further peer

	firstConfirmer *replica   // a node that has committed the change; nil if there is none yet
	sentTo         []*replica // the peers for which the change was queued, and that have not declined it
	declinedBy     []*replica // the peers that have declined it, until they may have recovered (synced_probe.go)
	sentToArray    [replicaCount]*replica
	isOverdue      bool // nextTryAt has passed at least once
	hasEnded       bool

	workerTicket
	onConfirmed func() // called instead of Host.AcknowledgeSynced; may be nil
}

// workerTicket identifies a publication by its worker and its route.Op.SyncTicket.
type workerTicket struct {
	worker uint8
	ticket uint64
}

// syncHost is the part of Host that syncWaits uses.
type syncHost interface {
	peer.Caller
	AfterCommit(f func())
	DiskIsFailing() bool
	AcknowledgeSynced(worker int, tickets string, clock int64)
}

// syncTopics is the part of Histories that syncWaits uses.
type syncTopics interface {
	currentPolicy() *route.Policy
	dropIfHandedOver(*Topic)
}

// syncWaits holds the changes that wait for disks.
type syncWaits struct {
	host        syncHost
	topics      syncTopics
	nodes       *nodeSet
	clock       *orderingClock
	pendingAcks *pendingAckQueue // takes over the waits of a topic that has lost the option disks

	lastSerial uint64
	// Both lists are sorted by serial, and may contain waits that have ended.
	all         []*syncWait
	byTopic     map[*Topic][]*syncWait
	count       int // the number of waits that have not ended
	clearCount  int // the number of calls of Clear whose callback has not run
	abandoned   map[workerTicket]bool
	nextCheckAt int64

	abandonedCause      string // see rememberStalledWait
	abandonedCauseUntil int64

	requestedSerial     uint64  // the lastSerial for which Host.AfterCommit was last called
	committedSerial     uint64  // this node's disk has the changes up to this serial
	commitsRequestedAt  []int64 // the times of the calls of Host.AfterCommit that are outstanding
	confirmed           []*syncWait
	ticketListsByWorker [][]byte // scratch space of release
}

func (r *replica) sharesZoneWith(other *replica) bool {
	return r.Name == other.Name || placement.SameZone(r.Zone, other.Zone)
}

// RecordSynced is Record for a publication whose worker waits for Host.AcknowledgeSynced with this
// ticket.
func (h *Histories) RecordSynced(frame string, worker uint8, ticket uint64) {
	t, stamp := h.storePublication(frame, true)
	w := &syncWait{topic: t, changeTimestamp: stamp, workerTicket: workerTicket{worker, ticket}}
	if t == nil || t.IsRemoved() { // a reload has just removed the history
		h.syncWaits.confirmed = append(h.syncWaits.confirmed, w)
		return
	}

	if since := t.recordsSince(stamp); len(since) == 0 || since[0].Stamp != stamp {
		// This is a retry of a displaced event, so the disks need the events that have displaced
		// it.
		w.changeTimestamp = 0
	}

	h.nodes.queueForReplicas(t, w.changeTimestamp)
	h.syncWaits.awaitDisks(w)
}

// AbandonTickets ends the waits of publications whose sessions have ended. tickets is a list of
// route.AppendSyncTicket.
func (h *Histories) AbandonTickets(worker uint8, tickets string) {
	h.syncWaits.abandonTickets(worker, tickets)
}

func (sw *syncWaits) abandonTickets(worker uint8, tickets string) {
	if sw.count == 0 {
		return
	}

	sw.rememberStalledWait()
	if sw.abandoned == nil {
		sw.abandoned = map[workerTicket]bool{}
	}
	for ticket := range route.SyncTickets(tickets) {
		sw.abandoned[workerTicket{worker, ticket}] = true
	}
}

// awaitDisks starts a wait. The caller has queued the change for the topic's replicas.
func (sw *syncWaits) awaitDisks(w *syncWait) {
	t := w.topic
	sw.lastSerial++
	w.serial = sw.lastSerial
	w.queuedAt = sw.host.Now()
	w.nextTryAt = w.queuedAt + fallbackReplicaDelay

	w.sentTo = w.sentToArray[:0]
	for _, k := range t.replicas {
		if sw.nodes.isPeer(k) {
			w.sentTo = append(w.sentTo, k)
		}
	}

	if sw.byTopic == nil {
		sw.byTopic = map[*Topic][]*syncWait{}
	}
	sw.all = append(sw.all, w)
	sw.byTopic[t] = append(sw.byTopic[t], w)
	sw.count++
	t.pendingSendCount++

	if sw.nextCheckAt == 0 {
		sw.nextCheckAt = w.queuedAt + fallbackCheckInterval
	}
	sw.reviewWait(w)
}

// endWait removes a wait. If isConfirmed is true, the next Tick acknowledges its change.
func (sw *syncWaits) endWait(w *syncWait, isConfirmed bool) {
	t := w.topic
	w.hasEnded = true
	sw.count--

	waits := sw.byTopic[t]
	for len(waits) > 0 && waits[0].hasEnded {
		waits = waits[1:]
	}
	if len(waits) == 0 {
		delete(sw.byTopic, t)
	} else {
		sw.byTopic[t] = waits
	}

	if isConfirmed {
		sw.confirmed = append(sw.confirmed, w)
	}

	t.pendingSendCount--
	if t.pendingSendCount == 0 {
		sw.topics.dropIfHandedOver(t)
	}
}

// confirm records that the node k has committed the change of w.
func (sw *syncWaits) confirm(w *syncWait, k *replica) {
	if w.firstConfirmer == nil {
		w.firstConfirmer = k
	}

	// One confirmer is enough to remember: if any two are in different zones, one of them differs
	// from the first. A node shares a zone with itself, so two confirmations from one disk never
	// suffice.
	if w.topic.disks == 1 || !w.firstConfirmer.sharesZoneWith(k) {
		sw.endWait(w, true)
	}
}

// countResponse applies k's response for the range s to the waits up to lastSerial. Later ones need
// a later commit.
func (sw *syncWaits) countResponse(k *replica, s sentRange, lastSerial uint64, isConfirmed bool) {
	for _, w := range sw.byTopic[s.topic] {
		switch {
		case w.serial > lastSerial:
			return
		case w.hasEnded || w.changeTimestamp < s.fromTimestamp || w.changeTimestamp >= s.beforeTimestamp:
			continue
		case isConfirmed:
			sw.confirm(w, k)
		case slices.Contains(w.sentTo, k):
			w.sentTo = slices.DeleteFunc(w.sentTo, func(other *replica) bool { return other == k })
			w.declinedBy = append(w.declinedBy, k)
			sw.reviewWait(w)
		}
	}
}

// moveWaitsToOriginal is moveAcksToOriginal for a synced topic.
func (sw *syncWaits) moveWaitsToOriginal(t *Topic, retry, original int64) {
	for _, w := range sw.byTopic[t] {
		if w.hasEnded || w.changeTimestamp != retry {
			continue
		}

		w.changeTimestamp = original
		for _, k := range w.sentTo {
			if sw.nodes.isPeer(k) {
				k.synced.newEventBacklog.add(t, original)
			}
		}
	}
}

// requestLocalCommit has the changes that have arrived since its last call committed to this node's
// disk.
func (sw *syncWaits) requestLocalCommit() {
	// At the limit, the next callback requests a commit for the remaining changes.
	if sw.requestedSerial == sw.lastSerial || len(sw.commitsRequestedAt) == maxLocalCommitCallbacks {
		return
	}

	serial := sw.lastSerial
	sw.requestedSerial = serial
	sw.commitsRequestedAt = append(sw.commitsRequestedAt, sw.host.Now())

	sw.host.AfterCommit(func() {
		sw.commitsRequestedAt = slices.Delete(sw.commitsRequestedAt, 0, 1)
		first, _ := slices.BinarySearchFunc(sw.all, sw.committedSerial+1, func(w *syncWait, serial uint64) int {
			return cmp.Compare(w.serial, serial)
		})
		sw.committedSerial = serial

		for _, w := range sw.all[first:] {
			if w.serial > serial {
				break
			}
			if !w.hasEnded {
				sw.confirm(w, sw.nodes.local)
			}
		}

		sw.requestLocalCommit()
	})
}

// mayConfirmSoon reports whether the node k can confirm changes, and has not been silent for
// fallbackReplicaDelay.
func (sw *syncWaits) mayConfirmSoon(k *replica) bool {
	if k == sw.nodes.local {
		requestedAt := sw.commitsRequestedAt
		return !sw.host.DiskIsFailing() &&
			(len(requestedAt) == 0 || sw.host.Now() < requestedAt[0]+fallbackReplicaDelay)
	}
	return sw.nodes.mayConfirm(k) &&
		(k.synced.waitingSince == 0 || sw.host.Now() < k.synced.waitingSince+fallbackReplicaDelay)
}

// reviewWait sends a change to further peers until enough nodes can be expected to confirm it. Once
// w.nextTryAt has passed, it expects nothing of the nodes that have the change already. The wait
// then stays overdue, because otherwise every try would choose the same peer, even one that keeps
// declining the change.
func (sw *syncWaits) reviewWait(w *syncWait) {
	t := w.topic
	now := sw.host.Now()
	switch {
	case t.IsRemoved(): // its events have expired, or a reload has removed its history
		sw.endWait(w, true)
		return
	case !t.isSynced(): // a reload has removed the option
		sw.nodes.queueForReplicas(t, w.changeTimestamp)
		sw.pendingAcks.awaitConfirmation(pendingAck{
			topic:           t,
			changeTimestamp: w.changeTimestamp,
			onConfirmed:     func() { sw.confirmed = append(sw.confirmed, w) },
		})
		sw.endWait(w, false)
		return
	case t.disks == 1 && w.firstConfirmer != nil: // a reload has lowered it
		sw.endWait(w, true)
		return
	}

	// first is a node that has confirmed the change, or else the first one that is expected to.
	// suffices sets it, and reports whether k adds the second zone.
	first := w.firstConfirmer
	suffices := func(k *replica) bool {
		first = cmp.Or(first, k)
		return t.disks == 1 || !first.sharesZoneWith(k)
	}
	isExpected := func(k *replica) bool { return !w.isOverdue && sw.mayConfirmSoon(k) && suffices(k) }

	if now >= w.nextTryAt {
		w.isOverdue = true
		w.nextTryAt = now + fallbackReplicaDelay
		w.declinedBy = slices.DeleteFunc(w.declinedBy, func(k *replica) bool { return k.isGone })
		w.sentTo = slices.DeleteFunc(w.sentTo, func(k *replica) bool { return k.isGone })
	} else if isExpected(sw.nodes.local) || slices.ContainsFunc(w.sentTo, isExpected) {
		return
	}

	for {
		k := sw.nextPeerFor(w, first, w.isOverdue)
		if k == nil {
			return
		}

		w.sentTo = append(w.sentTo, k)
		k.synced.newEventBacklog.add(t, w.changeTimestamp)
		if suffices(k) {
			return
		}
	}
}

// nextPeerFor returns the best further peer for a change outside the zone of the node first, which
// may be nil. It prefers peers that respond, then zones that do not have the change yet, and then
// the higher rendezvous score. The result is nil if there is none.
func (sw *syncWaits) nextPeerFor(w *syncWait, first *replica, acceptsSlow bool) (best *replica) {
	hash := topicHash(w.topic.Key())
	bestRank := 0
	for _, k := range sw.nodes.peers {
		if !sw.nodes.mayConfirm(k) || (first != nil && first.sharesZoneWith(k)) {
			continue
		}
		if slices.Contains(w.sentTo, k) || slices.Contains(w.declinedBy, k) {
			continue
		}

		rank := 0
		if sw.mayConfirmSoon(k) {
			rank = 2
		} else if !acceptsSlow {
			continue
		}
		if !slices.ContainsFunc(w.sentTo, k.sharesZoneWith) {
			rank++
		}

		if best == nil || rank > bestRank ||
			(rank == bestRank && k.rendezvousScore(hash) > best.rendezvousScore(hash)) {
			best = k
			bestRank = rank
		}
	}
	return best
}

// tick starts the local commit, and reviews the waits that are overdue.
func (sw *syncWaits) tick(now int64) {
	sw.requestLocalCommit()
	if !machine.IsDue(sw.nextCheckAt, now) {
		return
	}

	for _, w := range sw.all {
		switch {
		case w.hasEnded:
			continue
		case sw.abandoned[w.workerTicket]:
			sw.endWait(w, false)
		case now >= w.nextTryAt:
			sw.reviewWait(w)
		}
	}

	sw.abandoned = nil
	sw.sendProbes(now)

	sw.all = slices.DeleteFunc(sw.all, func(w *syncWait) bool { return w.hasEnded })
	sw.nextCheckAt = 0
	if len(sw.all) > 0 {
		sw.nextCheckAt = now + fallbackCheckInterval
	}
}

// release delivers the acknowledgements of the confirmed changes. It calls into the workers.
func (sw *syncWaits) release() {
	if len(sw.confirmed) == 0 {
		return
	}

	for i := 0; i < len(sw.confirmed); i++ { // a callback may append
		w := sw.confirmed[i]
		if w.onConfirmed != nil {
			w.onConfirmed()
			continue
		}

		for int(w.worker) >= len(sw.ticketListsByWorker) {
			sw.ticketListsByWorker = append(sw.ticketListsByWorker, nil)
		}
		sw.ticketListsByWorker[w.worker] = route.AppendSyncTicket(sw.ticketListsByWorker[w.worker], w.ticket)
	}

	clear(sw.confirmed)
	sw.confirmed = sw.confirmed[:0]

	for worker, tickets := range sw.ticketListsByWorker {
		if len(tickets) > 0 {
			sw.ticketListsByWorker[worker] = tickets[:0]
			sw.host.AcknowledgeSynced(worker, string(tickets), sw.clock.latestTimestamp())
		}
	}
}

// wakeAt returns when tick or release is due, or 0.
func (sw *syncWaits) wakeAt(now int64) int64 {
	if len(sw.confirmed) > 0 ||
		(sw.requestedSerial != sw.lastSerial && len(sw.commitsRequestedAt) < maxLocalCommitCallbacks) {
		return now
	}
	return sw.nextCheckAt
}

// lowerToUnconfirmed is topicBacklog.lowerToUnconfirmed for the changes that may yet go to further
// peers.
func (sw *syncWaits) lowerToUnconfirmed(since map[*Topic]int64) {
	if sw.count == 0 {
		return
	}
	for t := range since {
		for _, w := range sw.byTopic[t] {
			if !w.hasEnded {
				since[t] = min(since[t], w.changeTimestamp)
			}
		}
	}
}

package pertopic

import (
	"cmp"
	"slices"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/router/route"
	"kleeblatt/internal/store/placement"
)

// A change of a synced topic is acknowledged once as many nodes in different zones as Topic.disks have committed it. This node is
// one of the candidates, and commits while the replicas do. Whenever the nodes that have the change cannot be expected to
// suffice, and after each fallbackReplicaDelay, the change goes to a further peer. There is no time limit.

const (
	// maxLocalCommitCallbacks bounds the callbacks that wait for a stalled disk.
	maxLocalCommitCallbacks = 64
	// maxWaitingClears bounds the calls of Clear that wait for disks.
	maxWaitingClears = 1024
)

// syncWait is a recorded event or a Clear that waits for disks. It counts in its topic's pendingSendCount.
type syncWait struct {
	serial          uint64
	topic           *Topic
	changeTimestamp int64
	queuedAt        int64
	nextTryAt       int64 // when the change goes to a further peer

	firstConfirmer *replica   // a node that has committed the change; nil if there is none yet
	sentTo         []*replica // the peers for which the change was queued, and that have not declined it
	declinedBy     []*replica // the peers that have declined it since the last try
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

// syncWaits holds the changes that wait for disks.
type syncWaits struct {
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
	ticketListsByWorker [][]byte // scratch space of releaseSyncedAcks
}

func (r *replica) sharesZoneWith(other *replica) bool {
	return r.Name == other.Name || placement.SameZone(r.Zone, other.Zone)
}

// RecordSynced is Record for a publication whose worker waits for Host.AcknowledgeSynced with this ticket.
func (h *Histories) RecordSynced(frame string, worker uint8, ticket uint64) {
	t, stamp := h.storePublication(frame, true)
	w := &syncWait{topic: t, changeTimestamp: stamp, workerTicket: workerTicket{worker, ticket}}
	if t == nil || t.IsRemoved() { // a reload has just removed the history
		h.syncWaits.confirmed = append(h.syncWaits.confirmed, w)
		return
	}
	if since := t.recordsSince(stamp); len(since) == 0 || since[0].Stamp != stamp {
		w.changeTimestamp = 0 // this is a retry of a displaced event, so the disks need the events that have displaced it
	}
	h.queueForReplicas(t, w.changeTimestamp)
	h.awaitDisks(w)
}

// AbandonTickets ends the waits of publications whose sessions have ended. tickets is a list of route.AppendSyncTicket.
func (h *Histories) AbandonTickets(worker uint8, tickets string) {
	x := &h.syncWaits
	if x.count == 0 {
		return
	}
	h.rememberStalledWait()
	if x.abandoned == nil {
		x.abandoned = map[workerTicket]bool{}
	}
	for ticket := range route.SyncTickets(tickets) {
		x.abandoned[workerTicket{worker, ticket}] = true
	}
}

// awaitDisks starts a wait. The caller has queued the change for the topic's replicas.
func (h *Histories) awaitDisks(w *syncWait) {
	x, t := &h.syncWaits, w.topic
	x.lastSerial++
	w.serial = x.lastSerial
	w.queuedAt = h.host.Now()
	w.nextTryAt = w.queuedAt + fallbackReplicaDelay
	w.sentTo = w.sentToArray[:0]
	for _, k := range t.replicas {
		if h.isPeer(k) {
			w.sentTo = append(w.sentTo, k)
		}
	}
	if x.byTopic == nil {
		x.byTopic = map[*Topic][]*syncWait{}
	}
	x.all = append(x.all, w)
	x.byTopic[t] = append(x.byTopic[t], w)
	x.count++
	t.pendingSendCount++
	if x.nextCheckAt == 0 {
		x.nextCheckAt = w.queuedAt + fallbackCheckInterval
	}
	h.reviewWait(w)
}

// endWait removes a wait. If isConfirmed is true, the next Tick acknowledges its change.
func (h *Histories) endWait(w *syncWait, isConfirmed bool) {
	x, t := &h.syncWaits, w.topic
	w.hasEnded = true
	x.count--
	waits := x.byTopic[t]
	for len(waits) > 0 && waits[0].hasEnded {
		waits = waits[1:]
	}
	if len(waits) == 0 {
		delete(x.byTopic, t)
	} else {
		x.byTopic[t] = waits
	}
	if isConfirmed {
		x.confirmed = append(x.confirmed, w)
	}
	t.pendingSendCount--
	if t.pendingSendCount == 0 {
		h.dropIfHandedOver(t)
	}
}

// confirm records that the node k has committed the change of w.
func (h *Histories) confirm(w *syncWait, k *replica) {
	if w.firstConfirmer == nil {
		w.firstConfirmer = k
	}
	if w.topic.disks == 1 || !w.firstConfirmer.sharesZoneWith(k) {
		h.endWait(w, true)
	}
}

// countResponse applies k's response for the range s to the waits up to lastSerial. Later ones need a later commit.
func (h *Histories) countResponse(k *replica, s sentRange, lastSerial uint64, isConfirmed bool) {
	for _, w := range h.syncWaits.byTopic[s.topic] {
		switch {
		case w.serial > lastSerial:
			return
		case w.hasEnded || w.changeTimestamp < s.fromTimestamp || w.changeTimestamp >= s.beforeTimestamp:
		case isConfirmed:
			h.confirm(w, k)
		case slices.Contains(w.sentTo, k):
			w.sentTo = slices.DeleteFunc(w.sentTo, func(other *replica) bool { return other == k })
			w.declinedBy = append(w.declinedBy, k)
			h.reviewWait(w)
		}
	}
}

// moveWaitsToOriginal is moveAcksToOriginal for a synced topic.
func (h *Histories) moveWaitsToOriginal(t *Topic, retry, original int64) {
	for _, w := range h.syncWaits.byTopic[t] {
		if w.hasEnded || w.changeTimestamp != retry {
			continue
		}
		w.changeTimestamp = original
		for _, k := range w.sentTo {
			if h.isPeer(k) {
				k.synced.newEventBacklog.add(t, original)
			}
		}
	}
}

// requestLocalCommit has the changes that have arrived since its last call committed to this node's disk.
func (h *Histories) requestLocalCommit() {
	x := &h.syncWaits
	if x.requestedSerial == x.lastSerial || len(x.commitsRequestedAt) == maxLocalCommitCallbacks {
		return
	}
	serial := x.lastSerial
	x.requestedSerial = serial
	x.commitsRequestedAt = append(x.commitsRequestedAt, h.host.Now())
	h.host.AfterCommit(func() {
		x.commitsRequestedAt = slices.Delete(x.commitsRequestedAt, 0, 1)
		first, _ := slices.BinarySearchFunc(x.all, x.committedSerial+1, func(w *syncWait, serial uint64) int { return cmp.Compare(w.serial, serial) })
		x.committedSerial = serial
		for _, w := range x.all[first:] {
			if w.serial > serial {
				break
			}
			if !w.hasEnded {
				h.confirm(w, h.localReplica)
			}
		}
		h.requestLocalCommit()
	})
}

// mayConfirmSoon reports whether the node k can confirm changes, and has not been silent for fallbackReplicaDelay.
func (h *Histories) mayConfirmSoon(k *replica) bool {
	if k == h.localReplica {
		requestedAt := h.syncWaits.commitsRequestedAt
		return !h.host.DiskIsFailing() && (len(requestedAt) == 0 || h.host.Now() < requestedAt[0]+fallbackReplicaDelay)
	}
	return h.mayConfirm(k) && (k.synced.waitingSince == 0 || h.host.Now() < k.synced.waitingSince+fallbackReplicaDelay)
}

func (h *Histories) mayConfirm(k *replica) bool { return h.isReachable(k) && !k.lacksOption() }

// reviewWait sends a change to further peers until enough nodes can be expected to confirm it. Once w.nextTryAt has passed, it
// expects nothing of the nodes that have the change already. The wait then stays overdue, because otherwise every try
// would choose the same peer, even one that keeps declining the change.
func (h *Histories) reviewWait(w *syncWait) {
	t, now := w.topic, h.host.Now()
	switch {
	case t.IsRemoved(): // its events have expired, or a reload has removed its history
		h.endWait(w, true)
		return
	case !t.isSynced(): // a reload has removed the option
		h.queueForReplicas(t, w.changeTimestamp)
		h.awaitConfirmation(pendingAck{topic: t, changeTimestamp: w.changeTimestamp, onConfirmed: func() {
			h.syncWaits.confirmed = append(h.syncWaits.confirmed, w)
		}})
		h.endWait(w, false)
		return
	case t.disks == 1 && w.firstConfirmer != nil: // a reload has lowered it
		h.endWait(w, true)
		return
	}
	first := w.firstConfirmer
	suffices := func(k *replica) bool {
		first = cmp.Or(first, k)
		return t.disks == 1 || !first.sharesZoneWith(k)
	}
	isExpected := func(k *replica) bool { return !w.isOverdue && h.mayConfirmSoon(k) && suffices(k) }
	if now >= w.nextTryAt {
		w.isOverdue = true
		w.nextTryAt = now + fallbackReplicaDelay
		w.declinedBy = nil
		w.sentTo = slices.DeleteFunc(w.sentTo, func(k *replica) bool { return k.isGone })
	} else if isExpected(h.localReplica) || slices.ContainsFunc(w.sentTo, isExpected) {
		return
	}
	for {
		k := h.nextPeerFor(w, first, w.isOverdue)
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

// nextPeerFor returns the best further peer for a change outside the zone of the node first, which may be nil. It prefers peers
// that respond, then zones that do not have the change yet, and then the higher rendezvous score. The result is nil if there is none.
func (h *Histories) nextPeerFor(w *syncWait, first *replica, acceptsSlow bool) (best *replica) {
	hash, bestRank := topicHash(w.topic.Key()), 0
	for _, k := range h.peerReplicas {
		if !h.mayConfirm(k) || first != nil && first.sharesZoneWith(k) || slices.Contains(w.sentTo, k) || slices.Contains(w.declinedBy, k) {
			continue
		}
		rank := 0
		if h.mayConfirmSoon(k) {
			rank = 2
		} else if !acceptsSlow {
			continue
		}
		if !slices.ContainsFunc(w.sentTo, k.sharesZoneWith) {
			rank++
		}
		if best == nil || rank > bestRank || rank == bestRank && k.rendezvousScore(hash) > best.rendezvousScore(hash) {
			best = k
			bestRank = rank
		}
	}
	return best
}

// tickSyncWaits starts the local commit, and reviews the waits that are overdue.
func (h *Histories) tickSyncWaits(now int64) {
	x := &h.syncWaits
	h.requestLocalCommit()
	if !machine.IsDue(x.nextCheckAt, now) {
		return
	}
	for _, w := range x.all {
		switch {
		case w.hasEnded:
		case x.abandoned[w.workerTicket]:
			h.endWait(w, false)
		case now >= w.nextTryAt:
			h.reviewWait(w)
		}
	}
	x.abandoned = nil
	x.all = slices.DeleteFunc(x.all, func(w *syncWait) bool { return w.hasEnded })
	x.nextCheckAt = 0
	if len(x.all) > 0 {
		x.nextCheckAt = now + fallbackCheckInterval
	}
}

// releaseSyncedAcks delivers the acknowledgements of the confirmed changes. It calls into the workers.
func (h *Histories) releaseSyncedAcks() {
	x := &h.syncWaits
	if len(x.confirmed) == 0 {
		return
	}
	for i := 0; i < len(x.confirmed); i++ { // a callback may append
		w := x.confirmed[i]
		if w.onConfirmed != nil {
			w.onConfirmed()
			continue
		}
		for int(w.worker) >= len(x.ticketListsByWorker) {
			x.ticketListsByWorker = append(x.ticketListsByWorker, nil)
		}
		x.ticketListsByWorker[w.worker] = route.AppendSyncTicket(x.ticketListsByWorker[w.worker], w.ticket)
	}
	clear(x.confirmed)
	x.confirmed = x.confirmed[:0]
	for worker, tickets := range x.ticketListsByWorker {
		if len(tickets) > 0 {
			x.ticketListsByWorker[worker] = tickets[:0]
			h.host.AcknowledgeSynced(worker, string(tickets), h.clock.timeAt(h.host.Now()))
		}
	}
}

// syncWaitsWakeAt returns when tickSyncWaits or releaseSyncedAcks is due, or 0.
func (h *Histories) syncWaitsWakeAt(now int64) int64 {
	x := &h.syncWaits
	if len(x.confirmed) > 0 || x.requestedSerial != x.lastSerial && len(x.commitsRequestedAt) < maxLocalCommitCallbacks {
		return now
	}
	return x.nextCheckAt
}

// lowerToUnconfirmed is topicBacklog.lowerToUnconfirmed for the changes that may yet go to further peers.
func (s *syncWaits) lowerToUnconfirmed(since map[*Topic]int64) {
	if s.count == 0 {
		return
	}
	for t := range since {
		for _, w := range s.byTopic[t] {
			if !w.hasEnded {
				since[t] = min(since[t], w.changeTimestamp)
			}
		}
	}
}

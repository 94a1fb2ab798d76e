package pertopic

import (
	"slices"

	"kleeblatt/internal/route/wire"
)

// A topic is synced if its history has the option disks. Such topics move between the nodes by the
// same rules as the others, but in backlogs and requests of their own, to which a peer responds
// only after a commit that began after the request had arrived. The response to a push is that of a
// plain push, but its sections name the topics that the peer does not confirm. The sender then
// skips that peer for those topics (placement.go).

// syncedBacklogs holds what a peer has yet to confirm of the synced topics.
type syncedBacklogs struct {
	backlogSet
	// waitingSince is when the peer last responded to a push of new events, or when the first one
	// was sent after that. It is 0 if the peer has responded to all of them.
	waitingSince     int64
	nextStallCheckAt int64 // 0 while nothing waits for the peer

	topicsOnTrial map[*Topic]bool // see synced_trial.go
	probes        probeState
}

// backlogsOf returns the backlogs of r through which t is sent.
func (r *replica) backlogsOf(t *Topic) *backlogSet {
	if t.isSynced() {
		return &r.synced.backlogSet
	}
	return &r.backlogSet
}

// isSyncedBacklog reports whether b, a backlog of r, is for synced topics.
func (r *replica) isSyncedBacklog(b *topicBacklog) bool {
	return slices.Contains(r.synced.backlogs(), b)
}

// sendSyncedBacklogs sends k as much of its synced topics as may be in flight.
func (h *Histories) sendSyncedBacklogs(k *replica, now int64) {
	s := &k.synced
	for k.canSend(&s.newEventBacklog) && now >= s.retryAt {
		if s.waitingSince == 0 {
			s.waitingSince = max(now, 1)
		}
		h.pushSynced(k, &s.newEventBacklog, wire.RequestSyncedPush)
	}

	h.sendOffers(k, &s.backlogSet)

	for k.canSend(&s.handoverBacklog) && now >= s.retryAt {
		h.pushSynced(k, &s.handoverBacklog, wire.RequestSyncedHandover)
	}
	if s.handoverBacklog.isEmpty() {
		s.topicsOnTrial = nil // a backlog discards removed topics without a response
	}

	h.sendComparisons(k, &s.backlogSet)
	h.skipIfStalled(k, now)
}

// pushSynced sends the next push of a backlog.
func (h *Histories) pushSynced(k *replica, b *topicBacklog, kind wire.RequestKind) {
	body, p := h.nextPush(k, b)
	// The push does not contain the changes that begin to wait after this point, so its response
	// must not confirm them.
	lastSerial := h.syncWaits.lastSerial
	h.host.Call(k.Name, kind, body, pushTimeout, func(response []byte, err error) {
		sections, ok := h.clock.decodePeerMessage(response, err == nil)
		if ok {
			h.applySyncedResponse(k, b, p, lastSerial, sections)
		}

		h.finishPush(k, b, p, ok)
		if s := &k.synced; ok && b == &s.newEventBacklog {
			s.waitingSince = 0
			if len(b.inFlight) > 0 {
				s.waitingSince = h.host.Now()
			}
		}
	})
}

// applySyncedResponse counts the confirmations in k's response to p, which was sent when
// syncWaits.lastSerial had the given value.
func (h *Histories) applySyncedResponse(
	k *replica,
	b *topicBacklog,
	p *pushRequest,
	lastSerial uint64,
	unconfirmed []topicSection,
) {
	var isUnconfirmed map[Key]bool
	if len(unconfirmed) > 0 {
		isUnconfirmed = make(map[Key]bool, len(unconfirmed))
	}
	for _, s := range unconfirmed {
		isUnconfirmed[s.Key] = true
	}

	for _, s := range p.topicRanges {
		isConfirmed := !isUnconfirmed[s.topic.Key()]
		if !isConfirmed {
			h.skip(s.topic, k)
		}
		if b == &k.synced.handoverBacklog {
			k.advanceTrial(s, isConfirmed)
		}
		h.syncWaits.countResponse(k, s, lastSerial, isConfirmed)
	}
}

// ServeSyncedPush stores the events of a wire.RequestSyncedPush or wire.RequestSyncedHandover, and
// responds once they are on disk.
func (h *Histories) ServeSyncedPush(
	from string,
	kind wire.RequestKind,
	body []byte,
	respond func(response []byte, ok bool),
) {
	if kind == wire.RequestSyncedHandover {
		h.Startup.recordPush(wire.RequestTopicHandover, len(body))
	}
	sections, ok := h.clock.decodePeerMessage(body, !h.nodes.isLeaving && !h.commitWaiters.isFull())
	if !ok {
		respond(nil, false)
		return
	}

	response := appendClock(nil, h.clock.nowMicros())
	needsCommit := false
	hasChanged := false
	for _, s := range sections {
		before := h.Startup.digestWhileStarting(s.Key)
		// New events would displace older ones, which a full disk deletes without storing the new
		// ones.
		isStored := (len(s.records) == 0 || !h.host.DiskIsFailing()) && h.mergePushed(s, kind)
		if isStored && h.syncsTopic(s.Key) && !h.host.DiskIsFailing() {
			needsCommit = true
			hasChanged = hasChanged || h.Startup.digestWhileStarting(s.Key) != before
		} else {
			h.Startup.recordRefusal(from, s.Key, !isStored)
			response = appendSection(response, topicSection{Key: s.Key})
		}
	}

	// Each retry of a refused topic repeats the events that this node has.
	if hasChanged && kind == wire.RequestSyncedHandover {
		h.Startup.awaitShareCommit(from)
	}

	h.respondAfterCommit(needsCommit, response, respond)
}

// ServeSyncedOffer is ServeOffer for a wire.RequestSyncedOffer. An equal copy may be only in
// memory, so it too is confirmed after a commit.
func (h *Histories) ServeSyncedOffer(from string, body []byte, respond func(response []byte, ok bool)) {
	needsCommit := false
	lacksEvents := false
	response, ok := h.serveOffer(body, func(k Key, wanted byte) byte {
		isSynced := h.syncsTopic(k)
		// A node without the option still takes the events that it lacks, for reads, but must not
		// confirm an equal copy.
		isUnsyncedEqualCopy := !isSynced && wanted == wantNoEvents
		if h.host.DiskIsFailing() || isUnsyncedEqualCopy || (isSynced && !h.hasCapacityFor(topicSection{Key: k})) {
			h.Startup.recordRefusal(from, k, wanted == wantAllEvents)
			return cannotConfirm
		}

		needsCommit = needsCommit || wanted != wantAllEvents
		lacksEvents = lacksEvents || (isSynced && wanted == wantAllEvents)
		return wanted
	})

	if !ok || h.commitWaiters.isFull() {
		respond(nil, false)
		return
	}

	if needsCommit && lacksEvents {
		h.Startup.awaitShareCommit(from)
	}
	h.respondAfterCommit(needsCommit, response, respond)
}

// syncsTopic reports whether this node writes a topic to its disk, and never evicts it.
func (h *Histories) syncsTopic(k Key) bool {
	entry, _ := h.policy.TopicHistories(k.Realm).Entry(k.Topic)
	return entry.Disks > 0 && h.store.changeListener != nil
}

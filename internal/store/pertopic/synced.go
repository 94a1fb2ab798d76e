package pertopic

import (
	"slices"

	"kleeblatt/internal/router/wire"
)

// A topic is synced if its history has the option disks. Such topics move between the nodes by the same rules as the others,
// but in backlogs and requests of their own, to which a peer responds only after a commit that began after the request had
// arrived. The response to a push is that of a plain push, but its sections name the topics that the peer does not confirm.
// A node that a replica has not confirmed holds the topic as a spare copy, and offers it again with its next scan.

// maxAwaitedCommits bounds the peers' requests that wait for this node's disk. Further ones fail, and are sent again.
const maxAwaitedCommits = 16384

// syncedBacklogs holds what a peer has yet to confirm of the synced topics.
type syncedBacklogs struct {
	backlogSet
	// waitingSince is when the peer last responded to a push of new events, or when the first one was sent after that. It is 0
	// if the peer has responded to all of them.
	waitingSince int64
}

// backlogsOf returns the backlogs of k through which t is sent.
func (k *replica) backlogsOf(t *Topic) *backlogSet {
	if t.isSynced() {
		return &k.synced.backlogSet
	}
	return &k.backlogSet
}

// isSyncedBacklog reports whether b, a backlog of k, is for synced topics.
func (k *replica) isSyncedBacklog(b *topicBacklog) bool {
	return b == &k.synced.newEventBacklog || b == &k.synced.offerBacklog || b == &k.synced.handoverBacklog
}

// sendSyncedBacklogs sends k as much of its synced topics as may be in flight.
func (h *Histories) sendSyncedBacklogs(k *replica, now int64) {
	s := &k.synced
	for k.canSend(&s.newEventBacklog) && now >= s.retryAt {
		if s.waitingSince == 0 {
			s.waitingSince = max(now, 1)
		}
		h.pushSynced(k, &s.newEventBacklog, wire.RequestSyncedPush, wire.RequestTopicPush)
	}
	h.sendOffers(k, &s.backlogSet)
	for k.canSend(&s.handoverBacklog) && now >= s.retryAt {
		h.pushSynced(k, &s.handoverBacklog, wire.RequestSyncedHandover, wire.RequestTopicHandover)
	}
}

// pushSynced sends the next push of a backlog. A peer of an older release gets a plain request, so that it has the events for
// reads, but its response confirms nothing.
func (h *Histories) pushSynced(k *replica, b *topicBacklog, kind, plainKind wire.RequestKind) {
	isOlder := k.runsOlderRelease()
	if k.Legacy {
		kind = wire.RequestTopicPush
	} else if isOlder {
		kind = plainKind
	}
	body, p := h.nextPush(k, b)
	lastSerial := h.syncWaits.lastSerial
	h.host.Request(k.Name, kind, body, pushTimeout, func(response []byte, ok bool) {
		sections, ok := h.decodePeerMessage(response, ok)
		if ok {
			h.applySyncedResponse(k, p, lastSerial, sections, isOlder)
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

// applySyncedResponse counts the confirmations in k's response to p, which was sent when syncWaits.lastSerial had the given value.
func (h *Histories) applySyncedResponse(k *replica, p *pushRequest, lastSerial uint64, unconfirmed []topicSection, confirmsNothing bool) {
	var isUnconfirmed map[Key]bool
	if len(unconfirmed) > 0 {
		isUnconfirmed = make(map[Key]bool, len(unconfirmed))
	}
	for _, s := range unconfirmed {
		isUnconfirmed[s.Key] = true
	}
	for _, s := range p.topicRanges {
		isConfirmed := !confirmsNothing && !isUnconfirmed[s.topic.Key()]
		if !isConfirmed {
			s.topic.markUnconfirmedBy(k)
		}
		h.countResponse(k, s, lastSerial, isConfirmed)
	}
}

// markUnconfirmedBy records that k may not have t on its disk.
func (t *Topic) markUnconfirmedBy(k *replica) {
	if slices.Contains(t.replicas[:], k) {
		t.isSpareCopy = true
	}
}

// ServeSyncedPush stores the events of a wire.RequestSyncedPush or wire.RequestSyncedHandover, and responds once they are on disk.
func (h *Histories) ServeSyncedPush(kind wire.RequestKind, body []byte, respond func(response []byte, ok bool)) {
	if kind == wire.RequestSyncedHandover {
		h.recordPush(wire.RequestTopicHandover, len(body))
	}
	sections, ok := h.decodePeerMessage(body, !h.isLeaving && h.awaitedCommitCount < maxAwaitedCommits)
	if !ok {
		respond(nil, false)
		return
	}
	response, needsCommit := appendClock(nil, h.hybridClockMicros()), false
	for _, s := range sections {
		// New events would displace older ones, which a full disk deletes without storing the new ones.
		isStored := (len(s.records) == 0 || !h.host.DiskIsFailing()) && h.mergePushed(s)
		if isStored && h.syncsTopic(s.Key) {
			needsCommit = true
		} else {
			response = appendSection(response, topicSection{Key: s.Key})
		}
	}
	h.respondAfterCommit(needsCommit, response, respond)
}

// ServeSyncedOffer is ServeOffer for a wire.RequestSyncedOffer. An equal copy may be only in memory, so it too is confirmed after
// a commit.
func (h *Histories) ServeSyncedOffer(body []byte, respond func(response []byte, ok bool)) {
	needsCommit := false
	response, ok := h.serveOffer(body, func(k Key, wanted byte) byte {
		switch isSynced := h.syncsTopic(k); {
		case h.host.DiskIsFailing() || !isSynced && wanted == wantNoEvents:
			return cannotConfirm
		case isSynced && !h.hasCapacityFor(topicSection{Key: k}):
			return cannotConfirm
		}
		needsCommit = needsCommit || wanted != wantAllEvents
		return wanted
	})
	if !ok || h.awaitedCommitCount >= maxAwaitedCommits {
		respond(nil, false)
		return
	}
	h.respondAfterCommit(needsCommit, response, respond)
}

func (h *Histories) respondAfterCommit(needsCommit bool, response []byte, respond func(response []byte, ok bool)) {
	if !needsCommit {
		respond(response, true)
		return
	}
	h.awaitedCommitCount++
	h.host.AfterCommit(func() {
		h.awaitedCommitCount--
		respond(response, true)
	})
}

// syncsTopic reports whether this node writes a topic to its disk, and never evicts it.
func (h *Histories) syncsTopic(k Key) bool {
	entry, _ := h.policy.TopicHistories(k.Realm).Entry(k.Topic)
	return entry.Disks > 0 && h.store.changeListener != nil
}

// replicasSpanZones reports whether the replicas of t are peers in two zones.
func (h *Histories) replicasSpanZones(t *Topic) bool {
	return h.isPeer(t.replicas[0]) && h.isPeer(t.replicas[1]) && !t.replicas[0].sharesZoneWith(t.replicas[1])
}

// isNeededInThisZone reports whether t would be in one zone less without this node's copy. The replicas of a topic can share a
// zone while a node of an older release is present.
func (h *Histories) isNeededInThisZone(t *Topic) bool {
	return t.disks == replicaCount && !h.replicasSpanZones(t) && !t.replicas[0].sharesZoneWith(h.localReplica)
}

// syncedTopicsAreHandedOver reports whether every synced topic is on enough disks without this node's. It is meaningful once
// AllEventsReplicated is true.
func (h *Histories) syncedTopicsAreHandedOver() bool {
	return h.policy.HistoryDisks() == 0 || !slices.ContainsFunc(h.store.topicList, h.lacksSyncedSuccessors)
}

// lacksSyncedSuccessors reports whether t is a synced topic that its replicas cannot take over from this node.
func (h *Histories) lacksSyncedSuccessors(t *Topic) bool {
	return t.isSynced() && (t.isSpareCopy || t.disks == replicaCount && !h.replicasSpanZones(t))
}

package sim

import (
	"slices"
	"time"

	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/wamp"
)

// The checks of a run with --disks use what the clients saw, the injected faults, and the records that the disks have synced.

const (
	// maxAckWait bounds the wait for an acknowledgement while the faults allow one.
	maxAckWait = 3 * time.Second
	// maxOrdinaryAckWait bounds that wait for a session without disks topics, while the only faults are those of disks.
	maxOrdinaryAckWait = 200 * time.Millisecond
	// maxWaitBeforeGoodbye bounds the time for which a node withholds an acknowledgement from a client that can move.
	maxWaitBeforeGoodbye = 6 * time.Second
)

// eventRecords is what a run with --disks knows about an event.
type eventRecords struct {
	isRefused    bool   // the only attempt has failed with an ERROR
	effect       string // the latest proof that a node has accepted the event, or ""
	isGuaranteed bool   // the event is acknowledged, and the faults since then were within its guarantee

	recordCounts [maxHistoryHosts]int8 // by host; retries have records of their own
	hasLostCopy  bool                  // a disk with the event was destroyed since the last repair
}

// precedes reports whether every history must order e before other.
func (e *historyEvent) precedes(other *historyEvent) bool {
	return e.ackedAt != 0 && e.ackedAt < other.firstSentAt || e.stream == other.stream && e.number < other.number
}

// mayArriveAfter reports whether a node may have recorded an attempt of e after the other event.
func (e *historyEvent) mayArriveAfter(other *historyEvent) bool {
	wasResentLater := e.attemptCount > 1 && e.lastSentAt >= other.firstSentAt
	return e != other && !e.isRefused && (!e.precedes(other) || wasResentLater)
}

// mayBeDisplaced reports whether per_topic publications may have arrived after e.
func (e *historyEvent) mayBeDisplaced() bool {
	laterCount := 0
	for _, other := range slices.Backward(e.topic.events) {
		if !other.mayArriveAfter(e) {
			continue
		}
		laterCount++
		if laterCount == e.topic.limits.Events {
			return true
		}
	}
	return false
}

// observeEffect records that e was delivered, stored or returned.
func (r *diskScenario) observeEffect(e *historyEvent, effect string) {
	e.effect = effect
	if e.isRefused || e.requiredError != "" {
		r.world.reportViolation("%v was %s, although it is refused", e, effect)
	}
}

// observeSync tracks the events on the disk of h, and checks that those which it has deleted are still in two zones.
func (r *diskScenario) observeSync(h *diskHost, changes []durable.Record) {
	var deleted []*historyEvent
	for _, c := range changes {
		kind, _, _ := durable.ParseKey(c.Key)
		switch e := h.eventsByKey[c.Key]; {
		case kind != durable.KindTopicEvent:
		case e == nil && c.Value != "":
			e = r.eventIn(c.Value)
			r.world.logf("%s syncs %v", h.name, e)
			r.observeEffect(e, "stored")
			h.eventsByKey[c.Key] = e
			e.recordCounts[h.index]++
		case e != nil && c.Value == "":
			r.world.logf("%s deletes %v", h.name, e)
			delete(h.eventsByKey, c.Key)
			e.recordCounts[h.index]--
			deleted = append(deleted, e)
		}
	}
	for _, e := range deleted {
		countIf(&r.counters.DeletionsChecked, r.checkZones(e, "after a deletion on "+h.name))
	}
}

// discardDisk gives a stopped host a blank disk. Unless that is a fault, the other disks must still have each event in two zones.
func (r *diskScenario) discardDisk(h *diskHost, isFault bool) {
	r.installBlankDisk(h)
	for _, e := range r.events {
		if e.recordCounts[h.index] > 0 {
			e.recordCounts[h.index] = 0
			e.hasLostCopy = e.hasLostCopy || isFault
			countIf(&r.counters.LostCopiesChecked, r.checkZones(e, "without the disk of "+h.name))
		}
	}
}

func (r *diskScenario) zoneCountOf(e *historyEvent) int {
	return r.zonesWhere(func(h *diskHost) bool { return e.recordCounts[h.index] > 0 }).count()
}

// checkZones checks that an acknowledged event of a synced topic is on disks in two zones, or in one after a fault has destroyed
// a copy. It reports whether the event has passed because of its copies.
func (r *diskScenario) checkZones(e *historyEvent, when string) bool {
	if !e.topic.isSynced || !e.isGuaranteed {
		return false
	}
	zoneCount := r.zoneCountOf(e)
	if zoneCount >= 2 || zoneCount == 1 && e.hasLostCopy {
		return true
	}
	if !e.mayBeDisplaced() {
		r.world.reportViolation("%v is synced in %d zones %s (records by node: %v)", e, zoneCount, when, e.recordCounts[:len(r.hosts)])
	}
	return false
}

// checkRepair checks that each event returns to two zones, after which disks in any zone may be destroyed again.
func (r *diskScenario) checkRepair(hasCapacity bool) {
	limit := replicaRepairTime
	if r.hadDiskFault {
		limit = spareCopyRepairTime
	}
	lacking := slices.Clone(r.events)
	isRepaired := r.world.waitFor(limit, func() bool {
		lacking = slices.DeleteFunc(lacking, func(e *historyEvent) bool {
			return !e.isGuaranteed || e.topic.isSynced && !hasCapacity || r.zoneCountOf(e) >= 2 || e.mayBeDisplaced()
		})
		return len(lacking) == 0
	})
	if !isRepaired && !r.world.isAborted() {
		e := lacking[0]
		r.world.reportViolation("%v is not in two zones %v after all faults were repaired (records by node: %v)", e, limit, e.recordCounts[:len(r.hosts)])
	}
	if !isRepaired || !hasCapacity {
		return
	}
	for _, e := range r.events {
		if e.hasLostCopy && e.isGuaranteed && r.zoneCountOf(e) >= 2 {
			countIf(&r.counters.RepairsChecked, e.topic.isSynced)
			countIf(&r.counters.OrdinaryRepairsChecked, !e.topic.isSynced)
		}
		e.hasLostCopy = false
	}
	r.destroyedZone = 0
}

func (r *diskScenario) onPublished(a *historyAttempt, _ map[string]any) {
	w, e, x := r.world, a.event, r.diskPublishers[a.publisher.index]
	e.isGuaranteed = e.topic.isSynced || r.outageCount <= 1
	r.observeEffect(e, "acknowledged")
	countIf(&r.counters.AcksChecked, r.checkZones(e, "at its PUBLISHED"))
	countIf(&r.counters.WaitsInFaultsChecked, e.topic.isSynced && x.lastUnableAt < e.lastSentAt && (r.outageCount > 0 || r.hadDiskFault))
	if x.usesDisks() || r.outageCount > 0 || !r.isLoaded {
		return
	}
	countIf(&r.counters.OrdinaryWaitsChecked, r.hadDiskFault)
	if wait := time.Duration(w.now - e.lastSentAt); wait > maxOrdinaryAckWait {
		w.reportViolation("%v has waited %v, although its session does not use disks and no node is unreachable", e, wait)
	}
}

// onRefused checks that an ERROR has a cause, and that its publication has had no effect.
func (r *diskScenario) onRefused(a *historyAttempt, uri any) {
	e, h := a.event, r.hostAt(a.site)
	isOverBudget := uri == wamp.ErrUnavailable && e.topic.isSynced && h.hasSmallBudget()
	if uri != e.requiredError && !isOverBudget {
		r.world.reportViolation("%s refuses %v with %v", h.name, e, uri)
	}
	countIf(&r.counters.BudgetRefusals, isOverBudget)
	if e.attemptCount > 1 { // an earlier attempt may have been accepted
		return
	}
	r.counters.RefusalsChecked++
	e.isRefused = true
	if e.effect != "" {
		r.observeEffect(e, e.effect)
	}
}

// mustAcknowledge reports whether the node of a publisher serves clients and, if the publisher needs them, is connected to
// healthy disks in two zones.
func (r *diskScenario) mustAcknowledge(x *diskPublisher) bool {
	if !x.isConnected() || !r.hostAt(x.site).acceptsClients() {
		return false
	}
	return !x.usesDisks() || r.zonesWhere(func(h *diskHost) bool {
		return h.acceptsClients() && !h.hasSmallBudget() && r.world.now >= h.diskHealthyAt && r.areConnected(r.hostAt(x.site), h)
	}).count() >= 2
}

// checkWaitsRepeatedly checks how long each publisher's oldest publication has waited.
func (r *diskScenario) checkWaitsRepeatedly() {
	w := r.world
	w.scheduleAfter(clusterPollInterval, r.checkWaitsRepeatedly)
	for _, x := range r.diskPublishers {
		if len(x.unackedEvents) == 0 {
			continue
		}
		if !r.mustAcknowledge(x) {
			x.lastUnableAt = w.now
		}
		switch e := x.unackedEvents[0]; {
		case w.now-max(e.lastSentAt, x.lastUnableAt, r.lastChangeAt) > int64(maxAckWait):
			w.reportViolation("%s has not acknowledged %v within %v, although it reaches enough healthy nodes", x.site.name, e, maxAckWait)
			x.reconnect()
		case x.canMove && x.isConnected() && r.hostAt(x.site).acceptsClients() && e.topic.isSynced && w.now-e.lastSentAt > int64(maxWaitBeforeGoodbye):
			w.reportViolation("%s has sent neither PUBLISHED nor GOODBYE within %v for %v", x.site.name, maxWaitBeforeGoodbye, e)
			x.reconnect()
		}
	}
}

func (r *diskScenario) onReadResult(x *historyRead) {
	w, t := r.world, x.topic
	isReturned, latest := make(map[*historyEvent]bool, len(x.returned)), map[*eventStream]*historyEvent{}
	for _, returned := range x.returned {
		e := returned.historyEvent
		r.observeEffect(e, "returned")
		if previous := latest[e.stream]; isReturned[e] || e.topic != t {
			w.reportViolation("%v has %v twice, or in the wrong topic", x, e)
		} else if previous != nil && previous.number > e.number {
			w.reportViolation("%v has %v after %v", x, e, previous)
		}
		isReturned[e] = true
		latest[e.stream] = e
	}
	if len(x.returned) > t.limits.Events || x.notice == noticeEvicted && len(t.events) <= t.limits.Events {
		w.reportViolation("%v has %d of %d events and the notice %q, with per_topic=%d", x, len(x.returned), len(t.events), x.notice, t.limits.Events)
	}
	if x.notice == noticeUnreachable {
		return
	}
	r.counters.ReadsChecked++
	countIf(&r.counters.ReadsInFaultsChecked, x.mayBeIncomplete)
	for _, e := range t.events {
		switch {
		case !e.isGuaranteed || e.ackedAt >= x.sentAt:
		case isReturned[e]:
			countIf(&r.counters.EventsChecked, t.isSynced)
			countIf(&r.counters.OrdinaryEventsChecked, !t.isSynced)
		case len(x.returned) == t.limits.Events && !slices.ContainsFunc(x.returned, func(other returnedEvent) bool { return other.precedes(e) }):
			// the returned events have displaced e
		case x.notice == noticeEvicted && e.mayBeDisplaced():
			r.counters.ExcusedDisplacements++
			return
		case r.mayNotKnowHolders(x, e):
			r.counters.ExcusedUnknownNodes++
			return
		default:
			w.reportViolation("%v lacks %v, with %d events and the notice %q (records by node: %v)", x, e, len(x.returned), x.notice, e.recordCounts[:len(r.hosts)])
			return
		}
	}
}

// mayNotKnowHolders reports whether the node of a read during faults may not have met any node whose disk has e. If e was
// displaced from all disks, that must hold for one of the later events, which the read also lacks.
func (r *diskScenario) mayNotKnowHolders(x *historyRead, e *historyEvent) bool {
	isOnlyOnUnknownNodes := func(e *historyEvent) bool {
		return r.zoneCountOf(e) > 0 && !slices.ContainsFunc(r.hosts, func(h *diskHost) bool {
			return e.recordCounts[h.index] > 0 && (h == r.hostAt(x.site) || !r.hostAt(x.site).hasBlankDisk && !h.hasRejoined)
		})
	}
	switch {
	case !x.mayBeIncomplete:
		return false
	case r.zoneCountOf(e) > 0:
		return isOnlyOnUnknownNodes(e)
	}
	return e.mayBeDisplaced() && slices.ContainsFunc(e.topic.events, func(later *historyEvent) bool {
		return later.mayArriveAfter(e) && !x.contains(later) && isOnlyOnUnknownNodes(later)
	})
}

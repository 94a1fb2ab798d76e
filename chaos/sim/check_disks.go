package sim

import (
	"slices"
	"time"

	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/wamp"
)

// The checks of a run with --disks use what the clients saw, the injected faults, and the records
// that the disks have synced.

const (
	// maxAckWait bounds the wait for an acknowledgement while the faults allow one.
	maxAckWait = 3 * time.Second
	// maxOrdinaryAckWait bounds that wait for a session without disks topics, while the only faults
	// are those of disks.
	maxOrdinaryAckWait = 200 * time.Millisecond
	// maxWaitBeforeGoodbye bounds the time for which a node withholds an acknowledgement from a
	// client that can move.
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
	wasAckedEarlier := e.ackedAt != 0 && e.ackedAt < other.firstSentAt
	isEarlierInSequence := e.sequence == other.sequence && e.number < other.number
	return wasAckedEarlier || isEarlierInSequence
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
func (d *diskScenario) observeEffect(e *historyEvent, effect string) {
	e.effect = effect
	if e.isRefused || e.requiredError != "" {
		d.world.reportViolation("%v was %s, although it is refused", e, effect)
	}
}

// observeSync tracks the events on the disk of h, and checks that those which it has deleted are
// still in two zones.
func (d *diskScenario) observeSync(h *diskHost, changes []durable.Record) {
	var deleted []*historyEvent
	for _, c := range changes {
		kind, _, _ := durable.ParseKey(c.Key)
		switch e := h.eventsByKey[c.Key]; {
		case kind != durable.KindTopicEvent:
		case e == nil && c.Value != "":
			e = d.eventIn(c.Value)
			d.world.logf("%s syncs %v", h.name, e)
			d.observeEffect(e, "stored")
			h.eventsByKey[c.Key] = e
			e.recordCounts[h.index]++
		case e != nil && c.Value == "":
			d.world.logf("%s deletes %v", h.name, e)
			delete(h.eventsByKey, c.Key)
			e.recordCounts[h.index]--
			deleted = append(deleted, e)
		}
	}

	for _, e := range deleted {
		countIf(&d.counters.DeletionsChecked, d.checkZones(e, "after a deletion on "+h.name))
	}
}

// discardDisk gives a stopped host a blank disk. Unless that is a fault, the other disks must still
// have each event in two zones.
func (d *diskScenario) discardDisk(h *diskHost, isFault bool) {
	d.installBlankDisk(h)

	for _, e := range d.events {
		if e.recordCounts[h.index] > 0 {
			e.recordCounts[h.index] = 0
			e.hasLostCopy = e.hasLostCopy || isFault
			countIf(&d.counters.LostCopiesChecked, d.checkZones(e, "without the disk of "+h.name))
		}
	}
}

func (d *diskScenario) zoneCountOf(e *historyEvent) int {
	return d.zonesWhere(func(h *diskHost) bool { return e.recordCounts[h.index] > 0 }).count()
}

// checkZones checks that an acknowledged event of a synced topic is on disks in two zones, or in
// one after a fault has destroyed a copy. It reports whether the event has passed because of its
// copies.
func (d *diskScenario) checkZones(e *historyEvent, when string) bool {
	if !e.topic.isSynced || !e.isGuaranteed {
		return false
	}

	zoneCount := d.zoneCountOf(e)
	if zoneCount >= 2 || (zoneCount == 1 && e.hasLostCopy) {
		return true
	}

	if !e.mayBeDisplaced() {
		d.world.reportViolation("%v is synced in %d zones %s (records by node: %v)",
			e, zoneCount, when, e.recordCounts[:len(d.hosts)])
	}
	return false
}

// checkRepair checks that each event returns to two zones, after which disks in any zone may be
// destroyed again.
func (d *diskScenario) checkRepair(hasCapacity bool) {
	limit := replicaRepairTime
	if d.hadDiskFault {
		limit = spareCopyRepairTime
	}

	lacking := slices.Clone(d.events)
	isRepaired := d.world.waitFor(limit, func() bool {
		lacking = slices.DeleteFunc(lacking, func(e *historyEvent) bool {
			needsNoRepair := !e.isGuaranteed || (e.topic.isSynced && !hasCapacity)
			return needsNoRepair || d.zoneCountOf(e) >= 2 || e.mayBeDisplaced()
		})
		return len(lacking) == 0
	})
	if !isRepaired && !d.world.isAborted() {
		e := lacking[0]
		d.world.reportViolation("%v is not in two zones %v after all faults were repaired (records by node: %v)",
			e, limit, e.recordCounts[:len(d.hosts)])
	}
	if !isRepaired || !hasCapacity {
		return
	}

	for _, e := range d.events {
		if e.hasLostCopy && e.isGuaranteed && d.zoneCountOf(e) >= 2 {
			countIf(&d.counters.RepairsChecked, e.topic.isSynced)
			countIf(&d.counters.OrdinaryRepairsChecked, !e.topic.isSynced)
		}
		e.hasLostCopy = false
	}
	d.destroyedZone = 0
}

func (d *diskScenario) onPublished(a *historyAttempt, _ map[string]any) {
	w := d.world
	e := a.event
	publisher := d.diskPublishers[a.publisher.index]

	e.isGuaranteed = e.topic.isSynced || d.outageCount <= 1
	d.observeEffect(e, "acknowledged")
	countIf(&d.counters.AcksChecked, d.checkZones(e, "at its PUBLISHED"))
	countIf(&d.counters.WaitsInFaultsChecked,
		e.topic.isSynced && publisher.lastUnableAt < e.lastSentAt && (d.outageCount > 0 || d.hadDiskFault))

	// A faulty disk must not delay a session that does not use disks.
	if publisher.usesDisks() || d.outageCount > 0 || !d.isLoaded {
		return
	}
	countIf(&d.counters.OrdinaryWaitsChecked, d.hadDiskFault)
	if wait := time.Duration(w.now - e.lastSentAt); wait > maxOrdinaryAckWait {
		w.reportViolation("%v has waited %v, although its session does not use disks and no node is unreachable",
			e, wait)
	}
}

// onRefused checks that an ERROR has a cause, and that its publication has had no effect.
func (d *diskScenario) onRefused(a *historyAttempt, uri any) {
	e := a.event
	h := d.hostAt(a.site)
	isOverBudget := uri == wamp.ErrUnavailable && e.topic.isSynced && h.hasSmallBudget()
	if uri != e.requiredError && !isOverBudget {
		d.world.reportViolation("%s refuses %v with %v", h.name, e, uri)
	}
	countIf(&d.counters.BudgetRefusals, isOverBudget)

	if e.attemptCount > 1 { // an earlier attempt may have been accepted
		return
	}
	d.counters.RefusalsChecked++
	e.isRefused = true
	if e.effect != "" {
		d.observeEffect(e, e.effect)
	}
}

// mustAcknowledge reports whether the node of a publisher serves clients and, if the publisher
// needs them, is connected to healthy disks in two zones.
func (d *diskScenario) mustAcknowledge(x *diskPublisher) bool {
	if !x.isConnected() || !d.hostAt(x.site).acceptsClients() {
		return false
	}

	if !x.usesDisks() {
		return true
	}

	usableZones := d.zonesWhere(func(h *diskHost) bool {
		canStore := h.acceptsClients() && !h.hasSmallBudget() && d.world.now >= h.diskHealthyAt
		return canStore && d.areConnected(d.hostAt(x.site), h)
	})
	return usableZones.count() >= 2
}

// checkWaitsRepeatedly checks how long each publisher's oldest publication has waited.
func (d *diskScenario) checkWaitsRepeatedly() {
	w := d.world
	w.scheduleAfter(clusterPollInterval, d.checkWaitsRepeatedly)

	for _, x := range d.diskPublishers {
		if len(x.unackedEvents) == 0 {
			continue
		}
		if !d.mustAcknowledge(x) {
			x.lastUnableAt = w.now
		}

		e := x.unackedEvents[0]
		dueSince := max(e.lastSentAt, x.lastUnableAt, d.lastChangeAt)
		canBeSentAway := x.canMove && x.isConnected() && d.hostAt(x.site).acceptsClients()
		switch {
		case w.now-dueSince > int64(maxAckWait):
			w.reportViolation("%s has not acknowledged %v within %v, although it reaches enough healthy nodes",
				x.site.name, e, maxAckWait)
			x.reconnect()
		case canBeSentAway && e.topic.isSynced && w.now-e.lastSentAt > int64(maxWaitBeforeGoodbye):
			w.reportViolation("%s has sent neither PUBLISHED nor GOODBYE within %v for %v",
				x.site.name, maxWaitBeforeGoodbye, e)
			x.reconnect()
		}
	}
}

func (d *diskScenario) onReadResult(read *historyRead) {
	w := d.world
	topic := read.topic

	// Every result must have each event once, in its sequence's order and within the limit.
	isReturned := make(map[*historyEvent]bool, len(read.returned))
	latest := map[*eventSequence]*historyEvent{}
	for _, returned := range read.returned {
		e := returned.historyEvent
		d.observeEffect(e, "returned")
		if previous := latest[e.sequence]; isReturned[e] || e.topic != topic {
			w.reportViolation("%v has %v twice, or in the wrong topic", read, e)
		} else if previous != nil && previous.number > e.number {
			w.reportViolation("%v has %v after %v", read, e, previous)
		}

		isReturned[e] = true
		latest[e.sequence] = e
	}

	isEvictedTooEarly := read.notice == noticeEvicted && len(topic.events) <= topic.limits.Events
	if len(read.returned) > topic.limits.Events || isEvictedTooEarly {
		w.reportViolation("%v has %d of %d events and the notice %q, with per_topic=%d",
			read, len(read.returned), len(topic.events), read.notice, topic.limits.Events)
	}

	// Unless a node was unreachable, it must also have the events acknowledged before the read.
	if read.notice == noticeUnreachable {
		return
	}
	d.counters.ReadsChecked++
	countIf(&d.counters.ReadsInFaultsChecked, read.mayBeIncomplete)

	isFull := len(read.returned) == topic.limits.Events
	for _, e := range topic.events {
		switch {
		case !e.isGuaranteed || e.ackedAt >= read.sentAt:
		case isReturned[e]:
			countIf(&d.counters.EventsChecked, topic.isSynced)
			countIf(&d.counters.OrdinaryEventsChecked, !topic.isSynced)
		case isFull && !slices.ContainsFunc(read.returned, func(other returnedEvent) bool { return other.precedes(e) }):
			// the returned events have displaced e
		case read.notice == noticeEvicted && e.mayBeDisplaced():
			d.counters.ExcusedDisplacements++
			return
		case d.mayNotKnowHolders(read, e):
			d.counters.ExcusedUnknownNodes++
			return
		default:
			w.reportViolation("%v lacks %v, with %d events and the notice %q (records by node: %v)",
				read, e, len(read.returned), read.notice, e.recordCounts[:len(d.hosts)])
			return
		}
	}
}

// mayNotKnowHolders reports whether the node of a read during faults may not have met any node
// whose disk has e. If e was displaced from all disks, that must hold for one of the later events,
// which the read also lacks.
func (d *diskScenario) mayNotKnowHolders(x *historyRead, e *historyEvent) bool {
	isOnlyOnUnknownNodes := func(e *historyEvent) bool {
		return d.zoneCountOf(e) > 0 && !slices.ContainsFunc(d.hosts, func(h *diskHost) bool {
			if e.recordCounts[h.index] <= 0 {
				return false
			}

			reader := d.hostAt(x.site)
			return h == reader || (!reader.hasBlankDisk && !h.hasRejoined)
		})
	}

	switch {
	case !x.mayBeIncomplete:
		return false
	case d.zoneCountOf(e) > 0:
		return isOnlyOnUnknownNodes(e)
	}

	return e.mayBeDisplaced() && slices.ContainsFunc(e.topic.events, func(later *historyEvent) bool {
		return later.mayArriveAfter(e) && !x.contains(later) && isOnlyOnUnknownNodes(later)
	})
}

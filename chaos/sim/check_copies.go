package sim

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/store/durable"
)

// This file checks that an event has its promised copies when the publisher receives PUBLISHED.
// Clients would notice a missing copy only if the right node failed within a round trip, so these
// checks look into the stores and disks. What they find there excuses nothing in another check.

const rulePromisedCopies = "PUBLISHED has the promised copies"

// zone returns the zone of the site's latest process. A node without one is a zone of its own.
func (s *site) zone() string { return cmp.Or(s.configuredZone, s.addr) }

// hasExitedSince reports whether a process has ended at the site, and may have taken a confirmed
// copy with it.
func (s *site) hasExitedSince(at int64) bool {
	return anyTimeWithinPeriod(s.exitTimes, at, s.world.now)
}

// steadyPeers returns the peers to which the site has had an undisturbed link since well before a
// time.
func (s *site) steadyPeers(since int64) []*site {
	w := s.world
	from := since - defaultTolerances.faultRecovery
	return slices.DeleteFunc(slices.Clone(w.sites), func(peer *site) bool {
		return peer == s || !w.wasUndisturbed(s, peer, from, w.now)
	})
}

// wasUndisturbed reports whether two nodes were serving and linked throughout a period, without a
// fault between them.
func (w *World) wasUndisturbed(a, b *site, from, until int64) bool {
	if a.isDuplicateNode || b.isDuplicateNode ||
		w.faultJournal.faultLevel(a.index, b.index, from, until) != faultLevelHealthy {
		return false
	}

	return a == b || w.scenario != nil ||
		w.healthHistory.worstFaultLevel(a.index, b.index, from, until) == faultLevelHealthy
}

// copySet is the sites that have a copy of an event.
type copySet []*site

func (w *World) sitesWith(hasCopy func(*site) bool) copySet {
	return slices.DeleteFunc(slices.Clone(w.sites), func(s *site) bool { return !hasCopy(s) })
}

func (c copySet) String() string { return "[" + joinSiteNames(c) + "]" }

func (c copySet) spansZones() bool {
	return slices.ContainsFunc(c, func(s *site) bool { return s.zone() != c[0].zone() })
}

// sufficesInMemory reports whether the copies of an event that was sent to origin are on two nodes
// if that had a peer, and in two zones if it had a peer in another zone.
func (c copySet) sufficesInMemory(origin *site, sentAt int64) bool {
	return c.spansZones() || !slices.ContainsFunc(origin.steadyPeers(sentAt), func(peer *site) bool {
		return len(c) < 2 || peer.zone() != origin.zone()
	})
}

// checkReplayCopies checks that a replica has an acknowledged publication, if its topic is kept.
func (c *clientConn) checkReplayCopies(publicationID uint64, sentAt int64) {
	w := c.world
	store := c.nodeEnd.loop.eventStore()
	number := store.BufferedNumber(publicationID, sentAt-c.process.clockOrigin())
	if number == 0 {
		return
	}

	isReplica := func(l *loop) bool { return l.eventStore().HasCopy(store.Source(), number) }
	copies := w.sitesWith(func(s *site) bool {
		return s == c.site || s.hasExitedSince(sentAt) ||
			(s.process != nil && slices.ContainsFunc(s.process.loops, isReplica))
	})

	w.counters.strictness.ReplayCopiesChecked++
	if !copies.sufficesInMemory(c.site, sentAt) {
		w.reportViolation("%s: %v has acknowledged the publication %d, which only %v can replay",
			rulePromisedCopies, c.process, publicationID, copies)
	}
}

func (l *loop) eventStore() *eventstore.Store {
	return l.process.simNode.Worker(l.index).EventStore()
}

// checkHistoryCopies checks the copies of an event whose attempt has just been acknowledged.
func (r *storageRun) checkHistoryCopies(a *historyAttempt) {
	w := r.world
	e := a.event
	copies := w.sitesWith(func(s *site) bool { return s.hasExitedSince(e.firstSentAt) || r.hasCopy(s, e) })
	countIf(&w.counters.strictness.DiskCopiesChecked, e.topic.isSynced)
	countIf(&w.counters.strictness.HistoryCopiesChecked, !e.topic.isSynced)

	switch {
	case copies.spansZones() || r.mayBeRemoved(e):
	case e.topic.isSynced:
		w.reportViolation("%s: %s has acknowledged %v, which is only on the disks of %v",
			rulePromisedCopies, a.site.name, e, copies)
	case !copies.sufficesInMemory(a.site, a.sentAt):
		w.reportViolation("%s: %s has acknowledged %v, which only %v have recorded",
			rulePromisedCopies, a.site.name, e, copies)
	}
}

// checkCopiesRepaired checks that the events which were acknowledged before a time are in two zones
// again.
func (r *storageRun) checkCopiesRepaired(before int64) {
	for _, e := range r.events {
		if !e.wasAckedBefore(before) || r.mayBeRemoved(e) {
			continue
		}
		if copies := r.world.sitesWith(func(s *site) bool { return s.hasInMemory(e) }); !copies.spansZones() {
			r.reportUnrepaired("%v is only on %v", e, copies)
			return
		}
	}
}

// mayBeRemoved reports whether a limit, max_age, a clear or a reload without the histories may have
// removed a copy of an event.
func (r *storageRun) mayBeRemoved(e *historyEvent) bool {
	mayBeEvicted := r.hasTightBudgets && !e.topic.isSynced
	mayBeDiscarded := r.copiesDiscardedUntil >= e.firstSentAt
	if mayBeEvicted || mayBeDiscarded || e.mayBeCleared() {
		return true
	}

	return r.checker.mayHaveExpired(e, r.world.now) || r.checker.mayBeDisplaced(e, eventOrder{}, true)
}

// hasCopy reports whether a site has an event in the place that its history promises.
func (r *storageRun) hasCopy(s *site, e *historyEvent) bool {
	if !e.topic.isSynced {
		return s.hasInMemory(e)
	}

	marker := e.marker()
	return slices.ContainsFunc(r.hostAt(s).disk.synced.Records(), func(x durable.Record) bool {
		return strings.Contains(x.Value, marker)
	})
}

func (s *site) hasInMemory(e *historyEvent) bool {
	if s.process == nil {
		return false
	}

	marker := e.marker()
	for key, stored := range s.process.simNode.Cluster().TopicHistoryCopies {
		if key.Topic == e.topic.name {
			return slices.ContainsFunc(stored.Records, func(x wire.HistoryRecord) bool {
				return strings.Contains(x.Frame, marker)
			})
		}
	}
	return false
}

// marker returns the text by which a stored record of the event can be recognized.
func (e *historyEvent) marker() string { return "[" + strconv.Itoa(e.payloadIndex) + eventMarker }

package eventstore

import (
	"slices"

	"kleeblatt/internal/route/wire"
)

// A reader discards a publication if the client has a later one of the same publisher sequence from
// an earlier session. A subscription is exposed to that loss, and gets a notice, unless it began
// after the client had received the later event: the publication is then older than the
// subscription.
//
// A position carries that order to the next session as markers among its seen events:
//
//	Subscription   the subscription id
//	Publication    orderMarker and the id of the issuing node
//	reportedAt     that of the latest seen event that precedes the subscription
//
// Releases before 0.9 pass a marker on without updating it. It then has the wrong issuer, and no
// longer counts. A missing marker can cause a needless notice, but never a silent loss.

// orderMarker is set in no publication id.
const orderMarker = 1 << 63

// mayLackPredecessorOfSeenEvent reports whether a subscription needs a notice about f, which
// precedes, in its sequence, an event of the client's earlier sessions.
func (r *SessionReader) mayLackPredecessorOfSeenEvent(id uint64, f *wire.Frame) bool {
	seen := &r.receivedEvents
	if i, ok := r.subscriptionIndexByID[id]; ok && r.subscriptions[i].addedAtVersion > seen.exposedUpToVersion {
		return false
	}

	precededUpTo, ok := seen.precededUpTo[id]
	if !ok {
		return true
	}

	ids := r.store.idGeneratorOf(f.Once.Sequence)
	for i, e := range seen.entries {
		if e.reportedAt > precededUpTo {
			continue
		}

		one := seenEventSet{entries: seen.entries[i : i+1]}
		if e.Publication == f.ID || one.highestSeenOfSequence(ids, f.Once.N) > f.Once.N {
			return false
		}
	}
	return true
}

// exposeAllSubscriptions makes every subscription get such notices, also after a resume.
func (r *SessionReader) exposeAllSubscriptions() {
	seen := &r.receivedEvents
	hasUnexposed := seen.exposedUpToVersion < r.subscriptionsVersion || len(seen.precededUpTo) > 0
	if hasUnexposed && seen.areMarkersInPosition {
		r.requirePositionBeforeResult()
	}

	seen.exposedUpToVersion = r.subscriptionsVersion
	seen.precededUpTo = nil
}

// seenEventsForPosition returns the unmatched seen events, and the markers that fit beside them.
func (r *SessionReader) seenEventsForPosition() []seenEventEntry {
	s := r.store
	seen := &r.receivedEvents
	entries := seen.newestUnmatched()
	if len(entries) == 0 {
		return nil
	}

	for _, sub := range r.subscriptions {
		at, isPreceded := seen.precededUpTo[sub.id]
		if sub.addedAtVersion > seen.exposedUpToVersion {
			at = entries[0].reportedAt
			isPreceded = true
		}

		// Ages are in milliseconds, and one of 0 would also cover the events that the client
		// reports with this position.
		if isPreceded && s.now-at >= millisecond && len(entries) < maxSeenEntriesInPosition {
			marker := SeenEvent{sub.id, orderMarker | s.ownLog.source.Node}
			entries = append(entries, seenEventEntry{SeenEvent: marker, reportedAt: at})
			seen.areMarkersInPosition = true
		}
	}
	return entries
}

// takeOrderMarkers moves the markers out of a position's seen events.
func (s *seenEventSet) takeOrderMarkers(p *Position) {
	for _, e := range p.seenEvents {
		if e.Publication != orderMarker|p.issuerNodeID {
			continue
		}

		if s.precededUpTo == nil {
			s.precededUpTo = map[uint64]int64{}
		}
		s.precededUpTo[e.Subscription] = e.reportedAt
		s.areMarkersInPosition = true
	}

	p.seenEvents = slices.DeleteFunc(p.seenEvents, func(e seenEventEntry) bool {
		return e.Publication&orderMarker != 0
	})
}

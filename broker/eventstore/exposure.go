package eventstore

import "kleeblatt/internal/route/wire"

// A reader discards a publication if the client has a later one of the same publisher sequence from
// an earlier session. A subscription is exposed to that loss, and gets a notice, unless it began
// after the client had received the later event: the publication is then older than the
// subscription. For the same reason, such a subscription does not get a retry of the event itself.
//
// A position carries that order to the next session as markers. A missing marker can cause a
// needless notice or let that retry pass, but never causes a silent loss.

// orderMarker records which seen events precede a subscription.
type orderMarker struct {
	subscription uint64
	precededUpTo int64 // the reportedAt of the latest of them
}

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

// wasSeenBeforeSubscription reports whether f is the retry of an event that the client had for
// another subscription before this one began.
func (r *SessionReader) wasSeenBeforeSubscription(id uint64, f *wire.Frame) bool {
	return f.Flags&wire.FlagOnceSequence != 0 && r.receivedEvents.hasPublication(f.ID) &&
		!r.mayLackPredecessorOfSeenEvent(id, f)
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

// orderMarkersForPosition returns up to limit markers for a position with these seen events, which
// are the newest first.
func (r *SessionReader) orderMarkersForPosition(entries []seenEventEntry, limit int) (markers []orderMarker) {
	seen := &r.receivedEvents
	if len(entries) == 0 {
		return nil
	}

	for _, sub := range r.subscriptions {
		if len(markers) == limit {
			break
		}

		at, isPreceded := seen.precededUpTo[sub.id]
		if sub.addedAtVersion > seen.exposedUpToVersion {
			at = entries[0].reportedAt
			isPreceded = true
		}

		if isPreceded {
			markers = append(markers, orderMarker{sub.id, at})
			seen.areMarkersInPosition = true
		}
	}
	return markers
}

func (e *messageEncoder) writeOrderMarkers(markers []orderMarker, now int64) {
	e.writeCount(len(markers))
	for _, m := range markers {
		e.writeID(m.subscription)
		e.writeReportAge(m.precededUpTo, now)
	}
}

// writeReportAge appends the age of a seen event or a marker. It adds one unit, because a marker of
// age 0 would also cover the events that the client reports with this position.
func (e *messageEncoder) writeReportAge(reportedAt, now int64) {
	e.writeAge(reportedAt-millisecond, now)
}

func (d *messageDecoder) readOrderMarkers(now int64) (markers []orderMarker) {
	for range d.readUintUpTo(maxOrderMarkersInPosition) {
		markers = append(markers, orderMarker{d.readID(), d.readTime(now)})
	}
	return markers
}

func (s *seenEventSet) restoreOrderMarkers(markers []orderMarker) {
	for _, m := range markers {
		if s.precededUpTo == nil {
			s.precededUpTo = map[uint64]int64{}
		}
		s.precededUpTo[m.subscription] = m.precededUpTo
		s.areMarkersInPosition = true
	}
}

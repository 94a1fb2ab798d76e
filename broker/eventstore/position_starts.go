package eventstore

import "slices"

// A position carries the recent starts of subscriptions (repeats_start.go) among its order markers.
// Their ids have a bit that no subscription id has, so release 0.14 reads and ignores them.
//
// Usually a client has made all its subscriptions at once, and the marker for the earliest start
// serves them all. A subscription without any marker gets all repeats after a resume.

const (
	// markerOfStart is combined with the id of a subscription, or with allSubscriptions.
	markerOfStart = 1 << 62
	// markerOfPastReader carries readerStarts.pastReaderAt.
	markerOfPastReader = 1 << 63

	// maxListedStarts is how many of the latest subscriptions can have a marker of their own while a
	// node is lost. At other times, usualListedStarts covers a loss that is not noticed yet.
	maxListedStarts   = 16
	usualListedStarts = 2
	maxStartMarkers   = maxListedStarts + 2
	// startPrecision is by how much a start must follow the earliest one to get its own marker.
	startPrecision = 100 * millisecond
	// maxStatusTransit is how long the fastest status message of a peer may have taken.
	maxStatusTransit = second
)

// appendStartMarkers adds up to maxStartMarkers to the markers of a position.
func (r *SessionReader) appendStartMarkers(markers []orderMarker) []orderMarker {
	s := r.store
	isRecent := func(at int64) bool { return at != 0 && s.now-at <= maxRepeatAge }
	starts := &r.starts
	starts.isEarliestListed = false
	if !s.hasHadPeers() || r.startedSubscriptionCount() == 0 {
		return markers
	}

	if isRecent(starts.pastReaderAt) {
		markers = append(markers, orderMarker{markerOfPastReader, starts.pastReaderAt})
	}
	if isRecent(starts.earliestAt) {
		markers = append(markers, orderMarker{markerOfStart | allSubscriptions, starts.earliestAt})
		starts.isEarliestListed = true
	}

	count := usualListedStarts
	if len(r.subscriptions) > count && s.expectsRepeats() {
		count = maxListedStarts
	}

	for i := max(len(r.subscriptions)-count, 0); i < len(r.subscriptions); i++ {
		sub := &r.subscriptions[i]
		isCovered := starts.isEarliestListed && sub.startedAt-starts.earliestAt < startPrecision
		sub.isStartListed = isRecent(sub.startedAt) && !isCovered && !sub.isEarly
		if sub.isStartListed {
			markers = append(markers, orderMarker{markerOfStart | sub.id, sub.startedAt})
		}
	}
	return markers
}

// expectsRepeats reports whether the publishers of some node would have to repeat on this one.
func (s *Store) expectsRepeats() bool {
	return slices.ContainsFunc(s.nodeList, func(o *sourceNode) bool { return o.mayHaveOnlyCopies(s.now) })
}

// separateStartMarkers moves the markers of starts out of the order markers. now is the time to
// which their ages were related.
func (p *Position) separateStartMarkers(now int64) {
	others := p.orderMarkers[:0]
	for _, m := range p.orderMarkers {
		switch {
		case m.subscription == markerOfPastReader:
			p.pastReaderAt = m.precededUpTo
		case m.subscription&markerOfStart != 0:
			if p.startAges == nil {
				p.startAges = map[uint64]int64{}
			}
			p.startAges[m.subscription&^markerOfStart] = now - m.precededUpTo
		default:
			others = append(others, m)
		}
	}
	p.orderMarkers = others
}

// restoreStarts gives the resumed subscriptions the starts that a position has.
func (r *SessionReader) restoreStarts(p *Position) {
	r.starts.pastReaderAt = p.pastReaderAt
	issuedAt, isKnown := r.store.earliestIssueTime(p)
	if !isKnown {
		return
	}

	earliestAge, hasEarliest := p.startAges[allSubscriptions]
	if hasEarliest {
		r.starts.earliestAt = issuedAt - earliestAge
		r.starts.isEarliestListed = true
	}

	for i := range r.subscriptions {
		sub := &r.subscriptions[i]
		sub.startedAt = r.starts.earliestAt
		if age, ok := p.startAges[sub.id]; ok {
			sub.startedAt = issuedAt - age
			sub.isStartListed = true
		}
	}
}

// earliestIssueTime returns a time on this node's clock that is not after the issue of a position.
func (s *Store) earliestIssueTime(p *Position) (at int64, isKnown bool) {
	o := s.nodesByID[p.issuerNodeID]
	switch {
	case o == nil:
		return 0, false
	case o == s.nodeList[0]:
		return o.Started + p.issuerUptime - millisecond, true
	case o.StartReportedAt == 0:
		return 0, false
	}

	drift := (s.now - o.StartReportedAt) / clockDriftDivisor
	return min(o.Started+p.issuerUptime, s.now) - maxStatusTransit - drift, true
}

package eventstore

// A repeat (unconfirmed.go) can be minutes younger than its original, so a subscription that has
// started in between would get an outdated event. Each subscription therefore has a start time, and
// gets no repeat whose original was sent before that. A subscriber that reads a history or retained
// values gives up its start, because those may lack the original.
//
// No two clocks are compared. The publisher states the age of the original, and each transit on the
// way to the subscriber makes the original appear later than it was. A start is never later than the
// true one (position_starts.go). Both errors let a repeat pass, and neither withholds one.

// publisherDriftDivisor is the inverse of the assumed difference between the rates of a publisher's
// clock and a node's.
const publisherDriftDivisor = 1000

// subscriptionStart is the time from which a subscription gets repeated events.
type subscriptionStart struct {
	startedAt     int64 // 0 if the subscription gets all repeats
	isStartListed bool  // the client may hold a position with startedAt
}

// readerStarts summarizes the starts of a reader's subscriptions.
type readerStarts struct {
	// earliestAt is not after the start of any subscription. It is 0 once one has had no start.
	earliestAt       int64
	isEarliestListed bool // the client may hold a position with earliestAt
	// pastReaderAt is the latest start that a subscription has given up, or 0.
	pastReaderAt int64
}

// isOriginalBefore reports whether the original of a repeat was sent before a time, which may be 0
// for none. repeatedAt must not be earlier than the repeat's publication.
func isOriginalBefore(at, repeatedAt int64, ageMillis uint32) bool {
	age := int64(ageMillis) * millisecond
	return at != 0 && age != 0 && repeatedAt-age+age/publisherDriftDivisor+millisecond < at
}

// startNow sets the start of the subscription that was added last.
func (r *SessionReader) startNow() {
	now := r.store.now
	r.subscriptions[len(r.subscriptions)-1].startedAt = now
	if len(r.subscriptions) == 1 {
		r.starts.earliestAt = now
	}
}

// InheritStart gives a subscription that has just become kept the start that it had as an ordinary
// one. The host calls it before it announces the subscription.
func (r *SessionReader) InheritStart(id uint64) {
	i, ok := r.subscriptionIndexByID[id]
	if !ok {
		return
	}

	at, _ := r.store.ordinaryStarts.get(r.subscriber(id))
	if at == 0 {
		r.RecordPastRead(r.store.now, id)
		return
	}

	r.subscriptions[i].startedAt = at
	if r.starts.earliestAt != 0 {
		r.starts.earliestAt = min(r.starts.earliestAt, at)
	}
}

// RecordPastRead lets a subscription get the repeats of events from before its start. It sends a
// position if the client's last one would withhold them after a resume.
func (r *SessionReader) RecordPastRead(now int64, id uint64) {
	i, ok := r.subscriptionIndexByID[id]
	if !ok || r.subscriptions[i].startedAt == 0 {
		return
	}

	r.store.now = now
	r.undoSilentStarts(id)

	sub := &r.subscriptions[i]
	isInPosition := sub.isStartListed || (r.starts.isEarliestListed && !sub.isEarly)
	r.starts.pastReaderAt = laterOf(r.starts.pastReaderAt, sub.startedAt)
	r.starts.earliestAt = 0
	sub.subscriptionStart = subscriptionStart{}

	// Otherwise the host is about to announce new subscriptions, with a position of their own.
	if isInPosition && !r.uncovered.hasSubscriptions {
		r.sendPosition()
		r.chargePositionAllowance()
	}
}

// laterOf returns the later of two times, of which the first may be 0 for none. Times from a
// position can be negative.
func laterOf(optional, at int64) int64 {
	if optional == 0 {
		return at
	}
	return max(optional, at)
}

// RecordOrdinaryStart records that a subscription that is not kept has started.
func (s *Store) RecordOrdinaryStart(now int64, to Subscriber) {
	if s.hasHadPeers() {
		s.ordinaryStarts.put(now, to, now)
	}
}

// RecordOrdinaryPastRead is SessionReader.RecordPastRead for a subscription that is not kept.
func (s *Store) RecordOrdinaryPastRead(now int64, to Subscriber) {
	if at, _ := s.ordinaryStarts.get(to); at != 0 {
		s.ordinaryStarts.put(now, to, 0)
	}
}

// PrecedesOrdinaryStart reports whether a live publication repeats an event from before a
// subscription that is not kept.
func (s *Store) PrecedesOrdinaryStart(now int64, to Subscriber, a Arrival) bool {
	if a.originalAgeMillis == 0 {
		return false
	}

	at, _ := s.ordinaryStarts.get(to)
	return isOriginalBefore(at, now, a.originalAgeMillis)
}

// hasHadPeers reports whether this node knows another one, without which no publisher repeats.
func (s *Store) hasHadPeers() bool { return len(s.nodeList) > 1 }

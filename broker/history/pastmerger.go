package history

import (
	"slices"

	"kleeblatt/internal/route/wire"
)

// pastMerger is the state of one call of LiveEventBuffer.MergeWithStored.
type pastMerger struct {
	buffer     *LiveEventBuffer
	subscriber Subscriber
	stored     []parsedRecord
	truncation wire.HistoryTruncation
	arrivals   map[publishAttempt]liveArrival // all that the buffer remembers

	past []parsedRecord
	// the publications that need no live copy in past; empty without live events
	isHandled   map[wire.PublicationKey]bool
	omitsStored bool // a stored event precedes the gap
	omitsLive   bool // a live event is older than past

	// the highest stored number of each sequence that is not in transit; nil until needed
	pastUpToBySequence map[uint64]uint64

	omitsDelayed bool // see PastEvents.AwaitsDelayedSource
}

func newPastMerger(
	t *LiveEventBuffer,
	stored []parsedRecord,
	truncation wire.HistoryTruncation,
	s Subscriber,
) *pastMerger {
	m := &pastMerger{
		buffer:     t,
		subscriber: s,
		stored:     stored,
		truncation: truncation,
		past:       make([]parsedRecord, 0, len(stored)+len(t.records)),
		arrivals:   map[publishAttempt]liveArrival{},
		isHandled:  map[wire.PublicationKey]bool{},
	}

	for _, a := range slices.Concat(t.droppedArrivals, t.arrivals) {
		m.arrivals[a.publishAttempt] = a
	}
	return m
}

// precedesFetch reports whether a publication arrived before its source had confirmed the
// subscription. After a partition or on a slow link, it can be older than the stored events.
func (m *pastMerger) precedesFetch(a liveArrival) bool {
	return a.firstUnconfirmedSerial <= m.subscriber.ConfirmationSerial()
}

// willBeReplayed reports whether the subscriber will get a publication from a replay buffer, even
// if it has reached the worker.
func (m *pastMerger) willBeReplayed(a publishAttempt) bool {
	x := m.subscriber.ProgressOf(a.source)
	return x.CatchingUp && a.publicationNumber > x.ProcessedUpTo
}

// isInTransit reports whether the subscriber will still get a stored event as a live one.
func (m *pastMerger) isInTransit(e parsedRecord) bool {
	x := m.subscriber.ProgressOf(e.source)
	deliveredUpTo := x.ProcessedUpTo
	if !x.CatchingUp { // the event store does not follow the events of a topic that nobody keeps
		deliveredUpTo = max(deliveredUpTo, m.buffer.arrivedUpTo[e.source])
	}
	return x.WillDeliverLaterEvents && e.publicationNumber > deliveredUpTo && !m.subscriber.HasSeen(e.event.ID)
}

// isOvertaken reports whether an x_once event in transit belongs in the past, because it could not
// follow the past in its sequence's order. Its successor has come through a faster node, or the
// history stores a retry that a slow clock has stamped.
func (m *pastMerger) isOvertaken(e parsedRecord) bool {
	k := e.publicationKey
	switch {
	case k.Sequence == 0:
		return false
	case m.subscriber.HasPassed(k):
		return true
	case m.pastUpToBySequence == nil:
		_, m.pastUpToBySequence = highestNumbers(slices.DeleteFunc(slices.Clone(m.stored), m.isInTransit))
	}
	return k.N < m.pastUpToBySequence[k.Sequence]
}

// findGap returns the result of LiveEventBuffer.attemptsAfterGap. A gap is a publication that is
// missing between the stored and the buffered events, because it came too late for the fetch and
// the buffer has dropped it.
func (m *pastMerger) findGap(startIndex int) map[publishAttempt]bool {
	if m.buffer.droppedCount <= startIndex {
		return nil
	}

	isStored := make(map[wire.PublicationKey]bool, len(m.stored))
	for _, e := range m.stored {
		isStored[e.publicationKey] = true
	}

	return m.buffer.attemptsAfterGap(startIndex, func(a liveArrival) bool {
		return m.precedesFetch(a) || isStored[a.publicationKey] || m.truncation.HasDropped(a.publicationKey) ||
			m.willBeReplayed(a.publishAttempt)
	})
}

// highestNumbers returns the highest number of each source and of each publisher sequence.
func highestNumbers(records []parsedRecord) (bySource map[wire.Source]uint64, bySequence map[uint64]uint64) {
	bySource = map[wire.Source]uint64{}
	bySequence = map[uint64]uint64{}
	for _, e := range records {
		bySource[e.source] = max(bySource[e.source], e.publicationNumber)
		if k := e.publicationKey; k.Sequence != 0 {
			bySequence[k.Sequence] = max(bySequence[k.Sequence], k.N)
		}
	}
	return bySource, bySequence
}

// addStored adds the stored events that will not arrive live and that follow the gap, if there is
// one.
func (m *pastMerger) addStored(live []parsedRecord, afterGap map[publishAttempt]bool) {
	hasArrived := make(map[wire.PublicationKey]bool, len(live))
	for _, e := range live {
		hasArrived[e.publicationKey] = true
	}

	for _, e := range m.stored {
		isInTransit := m.isInTransit(e)
		switch {
		case isInTransit && !hasArrived[e.publicationKey] && !m.isOvertaken(e):
			m.omitsDelayed = m.omitsDelayed || m.subscriber.ProgressOf(e.source).IsDelayed
			continue
		case !isInTransit && afterGap != nil && !afterGap[e.publishAttempt]:
			m.omitsStored = true
			m.omitsLive = m.omitsLive || hasArrived[e.publicationKey]
		default:
			m.past = append(m.past, e)
		}

		if len(live) > 0 {
			m.isHandled[e.publicationKey] = true
		}
	}
}

// addLive adds the live events that the history does not have, unless they are older than its
// events. Such an event can also precede stored ones, because a fetch may find only some of the
// events that are published while it runs.
func (m *pastMerger) addLive(live []parsedRecord) {
	if len(live) == 0 {
		return
	}

	storedUpTo, storedUpToBySequence := highestNumbers(m.past)
	// A publication that the history has dropped is usually a late retry. But if the stored events
	// are all in transit, it may be an original that they have just displaced, and omitting it
	// would leave a gap after the preceding live events.
	storedAreInTransit := len(m.stored) > 0 && len(m.isHandled) == 0
	// A retry through another node can overtake the earlier events of its sequence.
	liveUpToBySequence := map[uint64]uint64{}
	displacedCount := m.countDisplacedDuringRead(live)

	for i, e := range live {
		k := e.publicationKey
		precedesStored := e.publicationNumber < storedUpTo[e.source] || k.N < storedUpToBySequence[k.Sequence]
		mayLeaveGap := storedAreInTransit && len(m.past) > 0
		switch {
		case m.isHandled[k] || m.buffer.hasDropped(k):
			continue
		case (m.truncation.HasDropped(k) && !mayLeaveGap) || (precedesStored && m.mayBeDisplaced(e)):
			m.omitsLive = true
			continue
		case i < displacedCount && !slices.ContainsFunc(m.past, e.follows):
			m.omitsLive = true
			continue
		case precedesStored || k.N < liveUpToBySequence[k.Sequence]:
			m.past = slices.Insert(m.past, m.indexFor(e), e)
		default:
			m.past = append(m.past, e)
		}

		m.isHandled[k] = true
		if k.Sequence != 0 {
			liveUpToBySequence[k.Sequence] = max(liveUpToBySequence[k.Sequence], k.N)
		}
	}
}

// countDisplacedDuringRead returns how many of the first live events are older than the whole
// history, which has thus been replaced during the read. Publication numbers cannot show that for a
// source without stored events. The order of arrival alone would mislead on a slow link, and the
// time alone with a wrong clock, so both have to agree.
func (m *pastMerger) countDisplacedDuringRead(live []parsedRecord) int {
	if !m.truncation.Truncated || len(m.stored) == 0 {
		return 0
	}

	oldest := m.stored[0]
	oldestIndex := slices.IndexFunc(live, func(e parsedRecord) bool {
		return e.publishAttempt == oldest.publishAttempt
	})

	count := 0
	for count < oldestIndex && live[count].event.At < oldest.event.At {
		count++
	}
	return count
}

// mayBeDisplaced reports whether the history's limits may have dropped a live event that precedes a
// stored one.
func (m *pastMerger) mayBeDisplaced(e parsedRecord) bool {
	if !m.truncation.Truncated {
		return false
	}
	if m.precedesFetch(m.arrivals[e.publishAttempt]) { // the fetch would have found it
		return true
	}

	oldest, hasArrived := m.arrivals[m.stored[0].publishAttempt]
	hasEventFromBeforeCall := (hasArrived && m.precedesFetch(oldest)) || (!hasArrived && !m.isInTransit(m.stored[0]))
	return !hasEventFromBeforeCall && !slices.ContainsFunc(m.past, e.follows)
}

// indexFor returns the place in m.past of an event that precedes one of its events. The order of
// publisher sequences takes priority over that of sources.
func (m *pastMerger) indexFor(e parsedRecord) int {
	index := slices.IndexFunc(m.past, func(other parsedRecord) bool { return other.follows(e) })
	for i := index; i < len(m.past); i++ {
		if e.followsInSequence(m.past[i]) {
			index = i + 1
		}
	}
	return index
}

func (r parsedRecord) follows(other parsedRecord) bool {
	return (r.source == other.source && r.publicationNumber > other.publicationNumber) || r.followsInSequence(other)
}

func (r parsedRecord) followsInSequence(other parsedRecord) bool {
	return r.publicationKey.Sequence != 0 && r.publicationKey.Sequence == other.publicationKey.Sequence &&
		r.publicationKey.N > other.publicationKey.N
}

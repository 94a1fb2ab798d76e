package traffic

import (
	"slices"
	"time"
)

const (
	// A session's counter holds the number of bytes in its low byteCountBits bits and the number of
	// messages in the remaining bits, so that counting a message takes one addition.
	byteCountBits         = 37
	messageCountIncrement = 1 << byteCountBits

	spareSessionCapacity = 4096 // the unused capacity that sessionTable.activeSessions may have without being shrunk

	// Every event is counted for its receiving sessions until a measurement period reaches
	// maxUnsampledEvents events or maxUnsampledDeliveries deliveries. Above that, only every nth
	// event is counted, where n grows with the load up to maxSampleInterval.
	maxUnsampledEvents     = 128
	maxUnsampledDeliveries = 1 << 16
	maxSampleInterval      = 64

	// A session that ends after it was slow or had a request denied is listed for
	// ClosedSessionListedFor, so that an operator can still find it. A worker stores at most
	// maxClosedSessions such sessions.
	ClosedSessionListedFor = 5 * time.Minute
	maxClosedSessions      = 32
)

// sessionCounts holds the message counts of one active session. To save memory, it has only two
// counters per direction, each of which covers two measurement periods.
type sessionCounts struct {
	slot          uint32
	droppedEvents uint32
	// the packed message and byte counts of the current pair of periods, and of the pair before
	packedReceivedCounts, packedSentCounts [2]uint64
}

// sessionTable holds the counts of the sessions that have been active recently, or have lost
// events. An idle session thus takes four bytes at most.
type sessionTable struct {
	cachedReceivedCounter, cachedSentCounter cachedCounter
	activeIndexBySlot                        []int32 // each session slot's index in activeSessions, or -1
	activeSessions                           []sessionCounts
}

// cachedCounter caches a pointer to the session counter that the last message in one direction has
// used. It points into sessionTable.activeSessions.
type cachedCounter struct {
	slot  uint64 // the session's slot plus 1, so that the zero value matches no session
	count *uint64
}

// clearCachedCounters clears the cached pointers into t.activeSessions. It must be called whenever
// its entries move.
func (t *sessionTable) clearCachedCounters() {
	t.cachedReceivedCounter = cachedCounter{}
	t.cachedSentCounter = cachedCounter{}
}

func (t *sessionTable) get(slot uint32) *sessionCounts {
	if int(slot) < len(t.activeIndexBySlot) {
		if i := uint(t.activeIndexBySlot[slot]); i < uint(len(t.activeSessions)) {
			return &t.activeSessions[i]
		}
	}
	return nil
}

func (t *sessionTable) remove(slot uint32) {
	i := t.activeIndexBySlot[slot]
	last := len(t.activeSessions) - 1
	t.activeSessions[i] = t.activeSessions[last]
	t.activeIndexBySlot[t.activeSessions[i].slot] = i
	t.activeIndexBySlot[slot] = -1
	t.activeSessions = t.activeSessions[:last]
	t.clearCachedCounters()
}

func (t *sessionTable) startNewPeriodPair() {
	for i := len(t.activeSessions) - 1; i >= 0; i-- {
		s := &t.activeSessions[i]
		if s.packedReceivedCounts[0] == 0 && s.packedSentCounts[0] == 0 && s.droppedEvents == 0 {
			t.remove(s.slot)
		} else {
			s.packedReceivedCounts = [2]uint64{1: s.packedReceivedCounts[0]}
			s.packedSentCounts = [2]uint64{1: s.packedSentCounts[0]}
		}
	}

	if cap(t.activeSessions) > 4*len(t.activeSessions)+spareSessionCapacity {
		t.activeSessions = slices.Clone(t.activeSessions)
		t.clearCachedCounters()
	}
}

// getOrActivate returns a session's counts. If it has none, they are created if activate is set,
// and nil is returned otherwise.
func (t *sessionTable) getOrActivate(slot uint32, activate bool) *sessionCounts {
	if s := t.get(slot); s != nil || !activate {
		return s
	}

	for int(slot) >= len(t.activeIndexBySlot) {
		t.activeIndexBySlot = append(t.activeIndexBySlot, -1)
	}
	t.activeIndexBySlot[slot] = int32(len(t.activeSessions))
	t.activeSessions = append(t.activeSessions, sessionCounts{slot: slot})
	t.clearCachedCounters()
	return &t.activeSessions[len(t.activeSessions)-1]
}

// ForgetSession drops the counts of a session that has ended.
func (m *Meter) ForgetSession(slot uint32) {
	if m.sessions.get(slot) != nil {
		m.sessions.remove(slot)
	}
}

// IsLastSender reports whether the last counted incoming message came from the session in this
// slot. If so, the faster CountFromLastSender may be used instead of CountReceived.
func (m *Meter) IsLastSender(slot uint32) bool {
	return m.sessions.cachedReceivedCounter.slot == uint64(slot)+1
}

// CountFromLastSender counts another message from the session of the last CountReceived call.
func (m *Meter) CountFromLastSender(bytes int) {
	*m.sessions.cachedReceivedCounter.count += messageCountIncrement + uint64(bytes)
}

// CountReceived counts a message from a session's client. The message of an idle session counts
// only if activate is set.
func (m *Meter) CountReceived(slot uint32, bytes int, activate bool) {
	if s := m.sessions.getOrActivate(slot, activate); s != nil {
		m.sessions.cachedReceivedCounter = cachedCounter{uint64(slot) + 1, &s.packedReceivedCounts[0]}
		m.CountFromLastSender(bytes)
	}
}

// IsLastReceiver reports whether the last counted outgoing message went to the session in this
// slot. If so, the faster CountToLastReceiver may be used instead of CountSent.
func (m *Meter) IsLastReceiver(slot uint32) bool {
	return m.sessions.cachedSentCounter.slot == uint64(slot)+1
}

// CountToLastReceiver counts another message to the session of the last CountSent call.
func (m *Meter) CountToLastReceiver(bytes int) {
	*m.sessions.cachedSentCounter.count += messageCountIncrement + uint64(bytes)
}

// CountSent counts a message to a session's client. The message to an idle session counts only if
// activate is set.
func (m *Meter) CountSent(slot uint32, bytes int, activate bool) {
	if s := m.sessions.getOrActivate(slot, activate); s != nil {
		m.sessions.cachedSentCounter = cachedCounter{uint64(slot) + 1, &s.packedSentCounts[0]}
		m.CountToLastReceiver(bytes)
	}
}

// CountSentEvents counts n events of the same size to a session's client.
func (m *Meter) CountSentEvents(slot uint32, n uint64, bytes int) {
	s := m.sessions.get(slot)
	if s == nil {
		s = m.sessions.getOrActivate(slot, true)
	}
	s.packedSentCounts[0] += n * (messageCountIncrement + uint64(bytes))
}

// CountDroppedEvent counts an event that did not fit a session's queue.
func (m *Meter) CountDroppedEvent(slot uint32) {
	m.droppedEventCounts[0]++
	s := m.sessions.getOrActivate(slot, true)
	s.droppedEvents = max(s.droppedEvents, s.droppedEvents+1)
}

// eventSampler selects the sample of events that are counted for each receiving session.
type eventSampler struct {
	eventsLeftToSkip        int
	nextSampleExtraWeight   uint64 // how many events the next sample represents, minus 1
	events, deliveries      uint64 // the estimated numbers of events and deliveries in this period
	previousPeriodSkipCount uint64 // the sampling interval that the previous period's load required, minus 1
	samplingUsed            inexactFlag
}

func (s *eventSampler) skipCountForLoad() uint64 {
	return min(max(s.events/maxUnsampledEvents, s.deliveries/maxUnsampledDeliveries), maxSampleInterval-1)
}

func (s *eventSampler) startNewPeriod() {
	s.previousPeriodSkipCount = s.skipCountForLoad()
	s.events = 0
	s.deliveries = 0
	if s.previousPeriodSkipCount == 0 {
		s.eventsLeftToSkip = 0
		s.nextSampleExtraWeight = 0
	}
}

// SkipsEvent reports whether the next event is left out of the sample. If not, the caller must use
// SampleEvent.
func (m *Meter) SkipsEvent() bool {
	m.eventSampler.eventsLeftToSkip--
	return m.eventSampler.eventsLeftToSkip >= 0
}

// SampleEvent records a sampled event, and returns the number of events that the sample stands for.
// The caller passes that number to CountSentEvents for each receiver.
func (m *Meter) SampleEvent(receivers int) (n uint64) {
	s := &m.eventSampler
	n = s.nextSampleExtraWeight + 1
	s.events += n
	s.deliveries += n * uint64(receivers)

	s.eventsLeftToSkip = 0
	s.nextSampleExtraWeight = max(s.skipCountForLoad(), s.previousPeriodSkipCount)
	if s.nextSampleExtraWeight > 0 {
		// Randomize the interval, so that a publisher that cycles through topics is not always
		// sampled at the same topic.
		maxJitter := (s.nextSampleExtraWeight + 1) / 2
		s.eventsLeftToSkip = int(s.nextSampleExtraWeight - maxJitter + m.randomBelow(2*maxJitter+1))
		s.samplingUsed.markInexact(&m.clock)
	}
	return n
}

// SessionRates fills in the message and byte rates of a session's row. openedAt is the time at
// which the session opened, and subscribes is true if the session may receive events.
func (m *Meter) SessionRates(row *SessionRow, slot uint32, subscribes bool, openedAt, now int64) {
	row.Estimated = subscribes && m.eventSampler.samplingUsed.affectsRecentPeriods(&m.clock)
	s := m.sessions.get(slot)
	if s == nil {
		return
	}

	seconds := secondsSince(max(m.clock.periodStartTimes[2+m.clock.periodNumber%2], openedAt), now)
	rates := func(counts [2]uint64) (messages, bytes float64) {
		return float64(counts[0]/messageCountIncrement+counts[1]/messageCountIncrement) / seconds,
			float64(counts[0]%messageCountIncrement+counts[1]%messageCountIncrement) / seconds
	}
	row.MessagesIn, row.BytesIn = rates(s.packedReceivedCounts)
	row.MessagesOut, row.BytesOut = rates(s.packedSentCounts)
	row.Dropped = uint64(s.droppedEvents)
}

type closedSession struct {
	row      SessionRow
	closedAt int64
}

// RecordClosedSession records a session that has ended, if it was slow or had a request denied. It
// replaces an earlier session of the same user with the same problem, so that a client that keeps
// reconnecting does not displace the others.
func (m *Meter) RecordClosedSession(row SessionRow, now int64) {
	if !row.Slow && row.Denials == 0 {
		return
	}

	row.MessagesIn = 0
	row.MessagesOut = 0
	row.BytesIn = 0
	row.BytesOut = 0
	row.Estimated = false

	m.closedSessions = slices.DeleteFunc(m.closedSessions, func(c closedSession) bool {
		return c.row.Realm == row.Realm && c.row.AuthID == row.AuthID && c.row.Agent == row.Agent &&
			c.row.Slow == row.Slow
	})
	// Evict a session with denied requests before a slow consumer, because slow consumers are
	// rarer.
	if len(m.closedSessions) == maxClosedSessions {
		i := max(slices.IndexFunc(m.closedSessions, func(c closedSession) bool { return !c.row.Slow }), 0)
		m.closedSessions = slices.Delete(m.closedSessions, i, i+1)
	}
	m.closedSessions = append(m.closedSessions, closedSession{row, now})
}

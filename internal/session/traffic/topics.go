package traffic

import "kleeblatt/internal/session/traffic/sketch"

const (
	// maxEvictionsBeforeSampling is how many topics may be evicted from the table in one
	// measurement period before sampling starts. From then on, CountEvent attributes only one in
	// sampleIntervalUnderFlood events to its topic.
	maxEvictionsBeforeSampling = 2 * MaxTrackedTopics
	sampleIntervalUnderFlood   = 16
)

// TopicCounts are the counts of a topic.
type TopicCounts struct{ Publications, Deliveries, Bytes uint64 }

// Published counts a publication by a session of this worker.
func (c *TopicCounts) Published(payloadBytes int) {
	c.Publications++
	c.Bytes += uint64(payloadBytes)
}

func (c *TopicCounts) add(x TopicCounts, times uint64) {
	c.Publications += times * x.Publications
	c.Deliveries += times * x.Deliveries
	c.Bytes += times * x.Bytes
}

type topic struct {
	unflushedCounts      TopicCounts // the counts since the last flushPending; an event updates only this field
	lastPublisherSession uint64      // the last session of this worker that published, or 0
	counts               recentPeriods[TopicCounts]
	realm                *recentRealmCounts
	series               *TopicSeries
	isEstimated          inexactFlag
}

// flushPending adds unflushedCounts to the counters of the topic, its realm and its metric series.
func (t *topic) flushPending() {
	if t.unflushedCounts == (TopicCounts{}) {
		return
	}

	t.counts[0].add(t.unflushedCounts, 1)
	t.realm.addEvents(t.unflushedCounts)
	if t.series != nil {
		t.series.add(t.unflushedCounts, 1)
	}
	t.unflushedCounts = TopicCounts{}
}

// TopicRef caches the lookup of a topic's counters. It is safe to hold a zero or outdated TopicRef;
// see IsValid.
type TopicRef struct {
	entry  *sketch.Entry[topic]
	handle sketch.Handle
}

// IsValid reports whether the reference is still valid, so that CountsForNewEvent may be used.
// Otherwise the caller must use Meter.CountEvent.
func (r *TopicRef) IsValid() bool { return r.entry != nil && r.entry.Handle() == r.handle }

// CountsForNewEvent returns the counts to which the caller adds an event.
func (r *TopicRef) CountsForNewEvent() *TopicCounts {
	e := r.entry
	e.Weight++
	return &e.Value.unflushedCounts
}

// SetLastPublisher records the session that last published to the topic. The reference must be
// valid (IsValid).
func (r *TopicRef) SetLastPublisher(session uint64) { r.entry.Value.lastPublisherSession = session }

// CountEvent counts one event of a topic, and returns a reference to the topic's counters that the
// caller can cache for the next event.
func (m *Meter) CountEvent(r Realm, uri []byte, event TopicCounts) TopicRef {
	realm := m.countsOfRealm(r)

	scale := uint64(1)
	if m.topics.EvictionCount > maxEvictionsBeforeSampling && !m.metricSeries.hasConfiguredPrefix(uri) {
		scale = sampleIntervalUnderFlood
		if m.randomBelow(sampleIntervalUnderFlood) != 0 {
			realm.addEvents(event)
			return TopicRef{}
		}
	}

	evictionsBefore := m.topics.EvictionCount
	e, inserted := m.topics.FindOrInsert(r.Name, uint64(r.Index), uri)
	t := &e.Value
	if m.topics.EvictionCount != evictionsBefore {
		m.topicsEvictedRecently.markInexact(&m.clock)
	}

	if inserted {
		t.flushPending() // the entry may still hold the counts of an evicted topic
		*t = topic{series: m.metricSeries.topicSeriesFor(r.Name, uri)}
	}
	t.realm = realm
	if scale > 1 || (inserted && m.topicsEvictedRecently.affectsRecentPeriods(&m.clock)) {
		t.isEstimated.markInexact(&m.clock)
	}

	e.Weight += scale
	t.unflushedCounts.add(event, 1)
	// Add an estimate for the events that sampling skipped; the realm's counts already include
	// them.
	t.counts[0].add(event, scale-1)
	return TopicRef{e, e.Handle()}
}

func (m *Meter) topicRow(e *sketch.Entry[topic], seconds float64) TopicRow {
	var sum TopicCounts
	for _, c := range e.Value.counts {
		sum.add(c, 1)
	}

	var last Publisher
	if sum.Publications > 0 {
		last.ID = e.Value.lastPublisherSession
	}
	return TopicRow{
		Publisher:    last,
		Key:          keyOf(e.Scope(), e.Name()),
		Estimated:    e.Value.isEstimated.affectsRecentPeriods(&m.clock),
		Publications: float64(sum.Publications) / seconds,
		Deliveries:   float64(sum.Deliveries) / seconds,
		Bytes:        float64(sum.Bytes) / seconds,
	}
}

package traffic

import "kleeblatt/internal/traffic/sketch"

const (
	// floodReplacements is how many topics may be replaced in a period before those without a handle are sampled.
	floodReplacements = 2 * MaxTopics
	floodStride       = 16
)

type topicCounts struct{ publications, deliveries, bytes uint64 }

type topic struct {
	counts    window[topicCounts]
	realm     *realmWindow
	series    *TopicSeries
	estimated losses
}

// Event is a publication as one worker handles it.
type Event struct {
	Published  bool // by a session of this worker
	Bytes      int  // of the payload
	Deliveries uint64
}

// CountEvent counts an event if the topic's handle is current. Otherwise the caller must use FindAndCountEvent.
func (m *Meter) CountEvent(h Handle, x Event) (counted bool) {
	e := m.topics.Get(h)
	if e == nil {
		return false
	}
	e.Weight++
	t := &e.Value
	realm := &t.realm.counts[0]
	t.counts[0].deliveries += x.Deliveries
	realm.deliveries += x.Deliveries
	if x.Published {
		t.counts[0].publications++
		t.counts[0].bytes += uint64(x.Bytes)
		realm.publications++
	}
	if t.series != nil {
		t.series.add(x)
	}
	return true
}

// FindAndCountEvent counts an event, and returns the handle for the next one.
func (m *Meter) FindAndCountEvent(r Realm, uri []byte, x Event) Handle {
	realm, scale := m.realm(r), uint64(1)
	if m.topics.Replaced > floodReplacements && !m.series.selects(uri) {
		if scale = floodStride; m.draw(floodStride) != 0 {
			if realm.counts[0].deliveries += x.Deliveries; x.Published {
				realm.counts[0].publications++
			}
			return 0
		}
	}
	replaced := m.topics.Replaced
	e, admitted := m.topics.Find(r.Name, uint64(r.Index), uri)
	t := &e.Value
	if m.topics.Replaced != replaced {
		m.lostTopics.note(&m.clock)
	}
	if admitted {
		*t = topic{series: m.series.topic(r.Name, uri)}
	}
	if t.realm = realm; scale > 1 || admitted && m.lostTopics.recent(&m.clock) {
		t.estimated.note(&m.clock)
	}
	m.CountEvent(e.Handle(), x)
	if skipped := scale - 1; skipped > 0 {
		e.Weight += skipped
		if t.counts[0].deliveries += skipped * x.Deliveries; x.Published {
			t.counts[0].publications += skipped
			t.counts[0].bytes += skipped * uint64(x.Bytes)
		}
	}
	return e.Handle()
}

func (m *Meter) topicRow(e *sketch.Entry[topic], seconds float64) TopicRow {
	row := TopicRow{Key: keyOf(e.Scope(), e.Name()), Estimated: e.Value.estimated.recent(&m.clock)}
	for _, c := range e.Value.counts {
		row.Publications += float64(c.publications) / seconds
		row.Deliveries += float64(c.deliveries) / seconds
		row.Bytes += float64(c.bytes) / seconds
	}
	return row
}

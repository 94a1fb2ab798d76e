package traffic

import (
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/session/traffic/sketch"
	"kleeblatt/internal/wamp"
)

// MaxMetricSeries is how many procedures, and how many topics, get a metric series of their own on
// a worker.
const MaxMetricSeries = 250

// OverflowSeriesKey is the key of the catch-all metric series, which counts all further URIs once
// MaxMetricSeries series exist. It cannot clash with a real key, because no URI or realm contains a
// space.
var OverflowSeriesKey = Key{Realm: "all others", URI: "all others"}

// SeriesDurationBounds are the upper bounds of ProcedureSeries.Durations.
var SeriesDurationBounds = [...]time.Duration{
	time.Millisecond, 5 * time.Millisecond, 25 * time.Millisecond, 100 * time.Millisecond, 250 * time.Millisecond,
	time.Second, 2500 * time.Millisecond, 10 * time.Second,
}

// ProcedureSeries are the exact counts of a procedure since the worker started.
type ProcedureSeries struct {
	Key
	Calls, Errors uint64
	// the number of calls in each bucket of SeriesDurationBounds; the last counts those above all
	// bounds
	Durations [len(SeriesDurationBounds) + 1]uint64
	Seconds   float64 // the sum of all call durations
}

func (s *ProcedureSeries) observeDuration(durationNanos int64) {
	i, _ := slices.BinarySearch(SeriesDurationBounds[:], time.Duration(durationNanos))
	s.Durations[i]++
	s.Seconds += float64(durationNanos) / float64(time.Second)
}

// TopicSeries are the exact counts of a topic since the worker started.
type TopicSeries struct {
	Key
	TopicCounts
}

// seriesTable holds the metric series of the URIs that have a configured prefix. Series are never
// removed, so their counters only grow.
type seriesTable struct {
	uriPrefixes []string
	// the metric series of the procedures; a CallHandle stores an index into this slice plus 1
	procedures []ProcedureSeries
	topics     []*TopicSeries

	procedureIndex, topicIndex seriesIndex
}

type seriesIndex map[Key]int

// findOrAssign returns the index of a URI's metric series, and assigns one if necessary. If the
// series is new, find also returns its key.
func (s *seriesIndex) findOrAssign(realm string, uri []byte) (i int, added Key) {
	k := Key{realm, wamp.UnsafeString(uri[:min(len(uri), sketch.MaxNameBytes)])}
	i, known := (*s)[k]
	if !known && len(*s) >= MaxMetricSeries {
		k = OverflowSeriesKey
		i, known = (*s)[k]
	}
	if known {
		return i, Key{}
	}

	if *s == nil {
		*s = seriesIndex{}
	}
	added = Key{k.Realm, strings.Clone(k.URI)}
	i = len(*s)
	(*s)[added] = i
	return i, added
}

func (t *seriesTable) hasConfiguredPrefix(uri []byte) bool {
	for _, p := range t.uriPrefixes {
		if strings.HasPrefix(wamp.UnsafeString(uri), p) {
			return true
		}
	}
	return false
}

func (t *seriesTable) procedureSeriesNumber(realm string, uri []byte) uint16 {
	if !t.hasConfiguredPrefix(uri) {
		return 0
	}
	i, added := t.procedureIndex.findOrAssign(realm, uri)
	if i == len(t.procedures) {
		t.procedures = append(t.procedures, ProcedureSeries{Key: added})
	}
	return uint16(i + 1)
}

func (t *seriesTable) topicSeriesFor(realm string, uri []byte) *TopicSeries {
	if !t.hasConfiguredPrefix(uri) {
		return nil
	}
	i, added := t.topicIndex.findOrAssign(realm, uri)
	if i == len(t.topics) {
		t.topics = append(t.topics, &TopicSeries{Key: added})
	}
	return t.topics[i]
}

// Series returns a copy of all series.
func (m *Meter) Series() (procedures []ProcedureSeries, topics []TopicSeries) {
	m.flushAllPendingCounts()
	for _, t := range m.metricSeries.topics {
		topics = append(topics, *t)
	}
	return slices.Clone(m.metricSeries.procedures), topics
}

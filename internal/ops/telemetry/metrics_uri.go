package telemetry

import "kleeblatt/internal/session/traffic"

// procedureCounts holds the metrics of a procedure whose URI matches the setting metrics_prefixes.
type procedureCounts struct {
	traffic.Key
	calls, errors uint64
	times         histogram // the durations of the calls, from CALL to RESULT or ERROR
}

// topicCounts holds the metrics of a topic whose URI matches the setting metrics_prefixes.
type topicCounts struct {
	traffic.Key
	published, events, bytes uint64 // the publications, the events sent to subscribers, and the published payload bytes
}

// selectedURIsHelp is the last sentence in the help text of each per-URI metric. These metrics have
// the labels realm and uri.
const selectedURIsHelp = " Only for URIs that match metrics_prefixes."

var procedureHistograms = []struct {
	name, help string
	read       func(*procedureCounts) *histogram
}{
	{"kleeblatt_procedure_call_duration_seconds",
		"Time from a CALL by a client of this node to its RESULT or ERROR, by procedure." + selectedURIsHelp,
		func(p *procedureCounts) *histogram { return &p.times }},
}

var procedureMetrics = []struct {
	name, help string
	read       func(*procedureCounts) uint64
}{
	{"kleeblatt_procedure_calls_total", "Calls made by sessions on this node, by procedure." + selectedURIsHelp,
		func(p *procedureCounts) uint64 { return p.calls }},
	{"kleeblatt_procedure_errors_total",
		"Calls by sessions on this node that ended in an error, by procedure." + selectedURIsHelp,
		func(p *procedureCounts) uint64 { return p.errors }},
}

var topicMetrics = []struct {
	name, help string
	read       func(*topicCounts) uint64
}{
	{"kleeblatt_topic_published_total", "Events published by sessions on this node, by topic." + selectedURIsHelp,
		func(t *topicCounts) uint64 { return t.published }},
	{"kleeblatt_topic_published_bytes_total",
		"Payload bytes published by sessions on this node, by topic." + selectedURIsHelp,
		func(t *topicCounts) uint64 { return t.bytes }},
	{"kleeblatt_topic_events_total", "Events sent to subscribers on this node, by topic." + selectedURIsHelp,
		func(t *topicCounts) uint64 { return t.events }},
}

func uriLabels(realm, uri string) []string { return []string{"realm", realm, "uri", uri} }

// appendPerURIMetrics appends the per-procedure and per-topic metrics to dst.
func (s *Sample) appendPerURIMetrics(dst []byte) []byte {
	procedures := s.sumByProcedure()
	topics := s.sumByTopic()

	for _, m := range procedureMetrics {
		dst = appendHelpAndType(dst, m.name, metricTypeCounter, m.help)
		for _, p := range procedures {
			dst = appendSample(dst, m.name, float64(m.read(p)), uriLabels(p.Realm, p.URI)...)
		}
	}

	for _, m := range procedureHistograms {
		dst = appendHelpAndType(dst, m.name, "histogram", m.help)
		for _, p := range procedures {
			dst = appendHistogram(dst, m.name, m.read(p), uriLabels(p.Realm, p.URI)...)
		}
	}

	for _, m := range topicMetrics {
		dst = appendHelpAndType(dst, m.name, metricTypeCounter, m.help)
		for _, t := range topics {
			dst = appendSample(dst, m.name, float64(m.read(t)), uriLabels(t.Realm, t.URI)...)
		}
	}
	return dst
}

func (s *Sample) sumByProcedure() (all []*procedureCounts) {
	byKey := map[traffic.Key]*procedureCounts{}
	for i := range s.Workers {
		for _, x := range s.Workers[i].Traffic.Procedures {
			p := byKey[x.Key]
			if p == nil {
				times := histogram{bounds: traffic.SeriesDurationBounds[:], counts: make([]uint64, len(x.Durations))}
				p = &procedureCounts{Key: x.Key, times: times}
				byKey[x.Key] = p
				all = append(all, p)
			}

			p.calls += x.Calls
			p.errors += x.Errors
			p.times.seconds += x.Seconds
			for bucket, n := range x.Durations {
				p.times.counts[bucket] += n
			}
		}
	}
	return all
}

func (s *Sample) sumByTopic() (all []*topicCounts) {
	byKey := map[traffic.Key]*topicCounts{}
	for i := range s.Workers {
		for _, x := range s.Workers[i].Traffic.Topics {
			t := byKey[x.Key]
			if t == nil {
				t = &topicCounts{Key: x.Key}
				byKey[x.Key] = t
				all = append(all, t)
			}

			t.published += x.Publications
			t.events += x.Deliveries
			t.bytes += x.Bytes
		}
	}
	return all
}

package telemetry

import (
	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/session/traffic"
)

// addPerURIMetrics adds up the workers' per-procedure and per-topic metrics.
func (s *Sample) addPerURIMetrics(c *admin.Counters) {
	procedures := map[traffic.Key]int{}
	topics := map[traffic.Key]int{}
	for i := range s.Workers {
		for _, x := range s.Workers[i].Traffic.Procedures {
			at, known := procedures[x.Key]
			if !known {
				at = len(c.Procedures)
				procedures[x.Key] = len(c.Procedures)
				times := admin.Histogram{
					Bounds: traffic.SeriesDurationBounds[:],
					Counts: make([]uint64, len(x.Durations)),
				}
				c.Procedures = append(c.Procedures, admin.ProcedureCounters{Realm: x.Realm, URI: x.URI, Times: times})
			}

			p := &c.Procedures[at]
			p.Calls = p.Calls + x.Calls
			p.Errors = p.Errors + x.Errors
			p.Times.Seconds = p.Times.Seconds + x.Seconds
			for bucket, n := range x.Durations {
				p.Times.Counts[bucket] += n
			}
		}

		for _, x := range s.Workers[i].Traffic.Topics {
			at, known := topics[x.Key]
			if !known {
				at = len(c.Topics)
				topics[x.Key] = len(c.Topics)
				c.Topics = append(c.Topics, admin.TopicCounters{Realm: x.Realm, URI: x.URI})
			}

			t := &c.Topics[at]
			t.Published = t.Published + x.Publications
			t.Events = t.Events + x.Deliveries
			t.Bytes = t.Bytes + x.Bytes
		}
	}
}

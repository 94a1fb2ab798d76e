package telemetry

import (
	"slices"
	"time"

	"kleeblatt/internal/session"
)

// histogram is a distribution of durations.
type histogram struct {
	bounds []time.Duration // the buckets' inclusive upper bounds, ascending
	// counts has one entry per bucket, and a last one for durations above all bounds. It is not
	// cumulative.
	counts  []uint64
	seconds float64 // the sum of all durations
}

// histograms lists the histograms, which /metrics writes after the counters and gauges.
var histograms = []struct {
	name, help string
	read       func(*WorkerSample) *session.DurationHistogram
}{
	{"kleeblatt_call_duration_seconds",
		"Time from a CALL by a client of this node to its RESULT or ERROR, for callees on any node.",
		func(w *WorkerSample) *session.DurationHistogram { return &w.CallTimes }},
	{"kleeblatt_join_duration_seconds",
		"Time from HELLO to WELCOME, including the time that clients and authenticators spend on authentication.",
		func(w *WorkerSample) *session.DurationHistogram { return &w.JoinTimes }},
}

func (s *Sample) sumHistogram(read func(*WorkerSample) *session.DurationHistogram) *histogram {
	h := &histogram{bounds: session.DurationBucketBounds[:]}
	h.counts = make([]uint64, len(h.bounds)+1)

	for i := range s.Workers {
		d := read(&s.Workers[i])
		for bucket, n := range d.Counts {
			h.counts[bucket] += n
		}
		h.seconds += float64(d.Total) / float64(time.Second)
	}
	return h
}

// appendHistogram writes a histogram's cumulative buckets, its sum and its count.
func appendHistogram(dst []byte, name string, h *histogram, labels ...string) []byte {
	n := uint64(0)
	for i, count := range h.counts {
		n += count
		bound := "+Inf"
		if i < len(h.bounds) {
			bound = string(appendSampleValue(nil, h.bounds[i].Seconds()))
		}
		dst = appendSample(dst, name+"_bucket", float64(n), append(slices.Clip(labels), "le", bound)...)
	}

	dst = appendSample(dst, name+"_sum", h.seconds, labels...)
	return appendSample(dst, name+"_count", float64(n), labels...)
}

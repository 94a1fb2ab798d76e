package bench

import (
	"fmt"
	"runtime"
	"time"

	"kleeblatt/internal/ops/bench/histogram"
)

// Report is the result of a run. Counts cover the whole run, and rates and latencies its measured
// period. Times are in microseconds.
type Report struct {
	Flow       string   `json:"flow"` // the kind of test: PubSub, RPC, Connect or Idle
	URLs       []string `json:"urls"`
	Serializer string   `json:"serializer"`
	Payload    int      `json:"payload_bytes,omitempty"`
	Senders    int      `json:"senders,omitempty"`   // the number of publishers or callers
	Receivers  int      `json:"receivers,omitempty"` // the number of subscribers or callees
	// the messages in flight per sender, in a test without a fixed rate (closed loop)
	InFlight int `json:"in_flight,omitempty"`
	// the requested messages per second, in a test with a fixed rate (open loop)
	Rate float64 `json:"rate,omitempty"`
	// Seconds is the length of the measured period.
	Seconds float64 `json:"seconds"`

	Sessions     uint64 `json:"sessions"` // the number of sessions that were opened
	Sent         uint64 `json:"sent"`
	Received     uint64 `json:"received"` // the number of events, results or, in the Connect test, opened sessions
	Lost         uint64 `json:"lost"`     // how far Received falls short of the expected number
	OutOfOrder   uint64 `json:"out_of_order"`
	Duplicates   uint64 `json:"duplicates"`
	Failed       uint64 `json:"failed"` // the number of requests that got an ERROR, and of failed attempts to connect
	LostSessions uint64 `json:"lost_sessions"`
	Unanswered   uint64 `json:"unanswered"` // the number of publications whose acknowledgement never arrived
	// Problem is the text of the run's first error, or "".
	Problem string `json:"problem,omitempty"`

	SentRate     float64 `json:"sent_per_second"`
	ReceivedRate float64 `json:"received_per_second"`

	Latency Latency `json:"latency_us"`
	// the latency of acknowledgements, or of the final events in the Idle test
	Second *Latency `json:"second_latency_us,omitempty"`

	Routers   *RouterUsage `json:"routers,omitempty"`
	Generator Generator    `json:"generator"`
	// explains why the load generator, and not the router, limited the result
	Bottleneck string `json:"bottleneck,omitempty"`
}

// Latency is a distribution in microseconds.
type Latency struct {
	Count uint64  `json:"count"`
	P50   float64 `json:"p50"`
	P90   float64 `json:"p90"`
	P99   float64 `json:"p99"`
	P999  float64 `json:"p999"`
	Max   float64 `json:"max"`
}

// Generator describes the load on this process during the measured period.
type Generator struct {
	Processors int `json:"processors"` // the value of GOMAXPROCS
	// the fraction of the available CPUs that the process used, from 0 to 1, or -1 if unknown
	Busy    float64 `json:"busy"`
	Waiting float64 `json:"waiting_us"` // the 99th percentile of the time that runnable goroutines waited for a CPU
	// the 99th percentile of the delay from a message's scheduled time to its sending, with
	// Config.Rate
	Late float64 `json:"late_us"`
}

// Clean reports whether everything arrived once and in order.
func (r *Report) Clean() bool {
	return r.Lost+r.OutOfOrder+r.Duplicates+r.Failed+r.LostSessions+r.Unanswered == 0
}

func (r *run) buildReport() *Report {
	cfg := &r.cfg
	took := r.loadMonitor.Elapsed.Seconds()
	rep := &Report{
		Flow:       cfg.Flow,
		URLs:       cfg.Client.URLs,
		Serializer: cfg.Client.Serializer.String(),
		Rate:       cfg.Rate,
		Seconds:    took,

		Sessions:   r.openedSessionCount.Load(),
		Sent:       r.sentCount.Load(),
		Received:   r.receivedCount.Load(),
		OutOfOrder: r.outOfOrderCount.Load(),
		Duplicates: r.duplicateCount.Load(),
		Failed:     r.failedCount.Load(),

		Latency: summarizeLatencies(r.latency.copyHistogram()),
		Generator: Generator{
			Processors: runtime.GOMAXPROCS(0),
			Busy:       r.loadMonitor.CPUUtilization,
			Waiting:    nanosToMicros(int64(r.loadMonitor.SchedulerWaitP99)),
			Late:       nanosToMicros(r.sendDelay.copyHistogram().Quantile(0.99)),
		},
	}
	if took > 0 {
		rep.SentRate = float64(r.sentInMeasuredPeriod.Load()) / took
		rep.ReceivedRate = float64(r.receivedInMeasuredPeriod.Load()) / took
	}
	if cfg.Dial != nil {
		rep.Serializer = "" // unknown for another protocol
	}

	expectedCount := rep.Sent
	switch cfg.Flow {
	case PubSub, RPC:
		rep.Payload = cfg.PayloadBytes
		rep.Senders = cfg.Senders
		rep.Receivers = cfg.Receivers
		if cfg.Rate == 0 {
			rep.InFlight = cfg.InFlight
		}
		if cfg.Flow == PubSub {
			expectedCount = r.totalExpectedEvents
		} else {
			expectedCount -= rep.Failed
		}
	case Connect:
		expectedCount -= rep.Failed
	case Idle:
		if took > 0 {
			rep.ReceivedRate = float64(cfg.Sessions) / took
		}
	}
	if arrived := rep.Received; expectedCount > arrived {
		rep.Lost = expectedCount - arrived
	}

	arrived := rep.ReceivedRate
	if cfg.Flow == PubSub && cfg.Receivers == 0 && took > 0 {
		// Without subscribers, count the acknowledgements.
		arrived = float64(r.ackLatency.copyHistogram().Count()) / took
	}
	rep.Routers = r.routerUsageReport(arrived, took)
	if acks := r.ackLatency.copyHistogram(); acks.Count() > 0 {
		s := summarizeLatencies(acks)
		rep.Second = &s
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	rep.LostSessions = r.lostSessionCount
	rep.Unanswered = r.missingAcknowledgements
	if r.firstError != nil {
		rep.Problem = r.firstError.Error()
	}
	rep.Bottleneck = describeGeneratorBottleneck(rep)
	return rep
}

func summarizeLatencies(h *histogram.Histogram) Latency {
	return Latency{
		Count: h.Count(),
		P50:   nanosToMicros(h.Quantile(0.5)),
		P90:   nanosToMicros(h.Quantile(0.9)),
		P99:   nanosToMicros(h.Quantile(0.99)),
		P999:  nanosToMicros(h.Quantile(0.999)),
		Max:   nanosToMicros(h.Max()),
	}
}

func nanosToMicros(ns int64) float64 { return float64(ns) / 1e3 }

const (
	// maxGeneratorCPUShare is the load generator's CPU utilization at or above which the report
	// names the generator as the bottleneck.
	maxGeneratorCPUShare = 0.85
	// maxSchedulerWait is the goroutine scheduling delay at or above which the report warns that
	// the load generator distorts the latencies.
	maxSchedulerWait = 2 * time.Millisecond
	// maxSendDelay is the delay in sending at or above which the report warns that a test with a
	// fixed rate fell behind its schedule.
	maxSendDelay = 2 * time.Millisecond
)

// describeGeneratorBottleneck returns a sentence that explains why the generator was the limit, or
// "" if it was not.
func describeGeneratorBottleneck(r *Report) string {
	g := &r.Generator
	switch {
	case g.Busy >= maxGeneratorCPUShare:
		return fmt.Sprintf("the load generator was the bottleneck: it used %.0f %% of its %d CPUs, "+
			"so the router may be faster than measured", 100*g.Busy, g.Processors)
	case g.Waiting >= nanosToMicros(int64(maxSchedulerWait)):
		return fmt.Sprintf("the load generator was short of CPU: 1 %% of its goroutines waited longer than %s to run. "+
			"The measured latency includes this delay", FormatMicros(g.Waiting))
	case g.Late >= nanosToMicros(int64(maxSendDelay)):
		return fmt.Sprintf("the load generator fell behind: 1 %% of the messages were sent more than %s late. The "+
			"measured latency includes this delay", FormatMicros(g.Late))
	}
	return ""
}

// FormatMicros formats a time in microseconds for display.
func FormatMicros(us float64) string { return FormatDuration(time.Duration(us * 1e3)) }

// FormatDuration formats a duration for display, with three or four digits.
func FormatDuration(d time.Duration) string {
	for unit := 10 * time.Second; unit >= 10*time.Microsecond; unit /= 10 {
		if d >= unit {
			return d.Round(unit / 1000).String()
		}
	}
	return d.Round(10 * time.Nanosecond).String()
}

package ledger

import (
	"slices"
	"time"

	"kleeblatt/internal/testing/stats"
)

// TimelineStep is the width of an interval in [Timing.Timeline].
const TimelineStep = 500 * time.Millisecond

// Latency summarizes the times from when events were due. It is open-loop: the wait behind a
// stalled publication counts.
type Latency struct {
	Median time.Duration `json:"p50_ns"`
	P99    time.Duration `json:"p99_ns"`
	Max    time.Duration `json:"max_ns"`
}

// Timing holds the throughput, stalls and latencies of a group of clients
// during a period.
type Timing struct {
	Subscribers int `json:"subscribers"`
	// Acknowledgements and Deliveries count those that arrived during the period.
	Acknowledgements int `json:"acknowledgements"`
	Deliveries       int `json:"deliveries"`
	// AcknowledgementStall is the longest time for which one of the publishers got no
	// acknowledgement.
	AcknowledgementStall time.Duration `json:"acknowledgement_stall_ns"`
	// DeliveryStall is the longest time for which one of the subscribers got no event.
	DeliveryStall time.Duration `json:"delivery_stall_ns"`
	// The latencies are those of the events that were due during the period, and were acknowledged
	// or delivered.
	AcknowledgementLatency Latency `json:"acknowledgement_latency"`
	DeliveryLatency        Latency `json:"delivery_latency"`
	// Timeline counts the deliveries in each TimelineStep of the period.
	Timeline []int `json:"timeline"`
}

// Timing measures the clients that were first connected to one of nodes.
func (l *Ledger) Timing(period Period, nodes ...int) Timing {
	t := Timing{Timeline: make([]int, (period.End-period.Start+TimelineStep-1)/TimelineStep)}
	publications := make([][]Publication, len(l.publishers))
	var latencies []time.Duration
	for i, p := range l.publishers {
		publications[i] = p.snapshot()
		if !slices.Contains(nodes, p.node) {
			continue
		}
		stall := stallMeter{period: period, previous: period.Start}
		for _, publication := range publications[i] {
			if publication.Outcome != Acknowledged {
				continue
			}
			stall.observe(publication.Done)
			if period.contains(publication.Done) {
				t.Acknowledgements++
			}
			if period.contains(publication.Due) {
				latencies = append(latencies, publication.Done-publication.Due)
			}
		}
		t.AcknowledgementStall = max(t.AcknowledgementStall, stall.result())
	}
	t.AcknowledgementLatency = summarize(latencies)

	latencies = latencies[:0]
	for _, s := range l.subscribers {
		if !slices.Contains(nodes, s.node) {
			continue
		}
		t.Subscribers++
		stall := stallMeter{period: period, previous: period.Start}
		deliveries, _ := s.snapshot()
		for _, d := range deliveries {
			stall.observe(d.at)
			if period.contains(d.at) {
				t.Deliveries++
				t.Timeline[(d.at-period.Start)/TimelineStep]++
			}
			publication, known := find(publications, d.id)
			if known && period.contains(publication.Due) {
				latencies = append(latencies, d.at-publication.Due)
			}
		}
		t.DeliveryStall = max(t.DeliveryStall, stall.result())
	}
	t.DeliveryLatency = summarize(latencies)
	return t
}

func find(publications [][]Publication, id ID) (Publication, bool) {
	if uint(id.Publisher) >= uint(len(publications)) || uint(id.Sequence) >= uint(len(publications[id.Publisher])) {
		return Publication{}, false
	}
	return publications[id.Publisher][id.Sequence], true
}

// stallMeter finds the longest interval between ascending times that begins within a period. An
// interval that never ends counts until the end of the period.
type stallMeter struct {
	period   Period
	previous time.Duration
	longest  time.Duration
}

func (m *stallMeter) observe(at time.Duration) {
	if at < m.period.Start || m.previous >= m.period.End {
		return
	}
	m.longest = max(m.longest, at-m.previous)
	m.previous = at
}

func (m *stallMeter) result() time.Duration { return max(m.longest, m.period.End-m.previous) }

func summarize(latencies []time.Duration) Latency {
	return Latency{
		Median: stats.Quantile(latencies, 0.5),
		P99:    stats.Quantile(latencies, 0.99),
		Max:    stats.Quantile(latencies, 1),
	}
}

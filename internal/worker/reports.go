package worker

import (
	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/tail"
)

// Stats are a worker's metrics.
type Stats struct {
	session.Counters
	Store eventstore.Stats
}

// LimitsReached returns how often the worker has reached each limit.
func (s *Stats) LimitsReached() route.LimitCounts {
	counts := s.Limited

	// These limits share their counters with other metrics.
	counts[route.LimitRate] += s.Throttled + s.RateClosed
	counts[route.LimitMessage] += s.Oversized
	counts[route.LimitKeptBytes] += s.Store.Trimmed
	counts[route.LimitHistoryEventSize] += s.HistoryTooLarge
	return counts
}

// Stats returns the metrics.
func (w *Worker) Stats() Stats {
	s := Stats{Counters: w.core.Stats}
	s.Subscriptions, s.Store = w.broker.Stats()
	w.dealer.SetGauges(&s.Counters)
	return s
}

// Sessions returns the number of open sessions.
func (w *Worker) Sessions() int { return w.core.Stats.Sessions }

// PollTail passes a viewer's request to the taps of a worker.
func (w *Worker) PollTail(now int64, q tail.Request) tail.Section {
	section, wantsMore := w.core.Tail.Poll(now, q, w.core.Config.Count)
	if wantsMore {
		w.broker.ForgetTopicCounters()
		w.dealer.ForgetProcedureCounters()
	}
	return section
}

// OpenInvocations returns the number of invocations to which the worker's callees have not
// responded yet.
func (w *Worker) OpenInvocations() int {
	return w.dealer.RunningInvocations()
}

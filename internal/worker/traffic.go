package worker

import (
	"strings"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/traffic"
	"kleeblatt/internal/wamp"
)

// A traffic report marks a session as slow if the session is congested, or if its outbox holds both
// at least slowSessionQueueBytes and at least one second's worth of its outgoing traffic.
const slowSessionQueueBytes = 64 << 10

// recordClosedSessionTraffic adds a session that is ending to the traffic reports, if it was slow
// or had a request denied.
func (w *Worker) recordClosedSessionTraffic(slot uint32) {
	isSlow := w.core.Sessions.PendingEndReason.Cause == session.EndSlowConsumer
	if w.core.Sessions.BySlot[slot].State == session.StateOpen && (isSlow || w.core.Diagnostics.DenialCount(slot) > 0) {
		row := w.sessionTrafficRow(slot, 0, w.core.Now)
		row.Slow = isSlow
		w.core.TrafficMeter.RecordClosedSession(row, w.core.Now)
	}
}

func (w *Worker) sessionTrafficRow(slot uint32, queued int, now int64) traffic.SessionRow {
	s := &w.core.Sessions.BySlot[slot]
	row := traffic.SessionRow{
		ID:       s.ID,
		Node:     w.core.Config.Node,
		Realm:    s.Realm.Name,
		AuthID:   traffic.TruncateName(s.AuthID),
		AuthRole: traffic.TruncateName(s.AuthRole),
		Agent:    w.core.Sessions.Notes.Agent(slot),
		Queue:    queued,
		Denials:  w.core.Diagnostics.DenialCount(slot),
	}

	w.core.TrafficMeter.SessionRates(&row, slot, w.broker.HeldCount(slot) > 0,
		int64(s.OpenedAtSeconds)*int64(time.Second), now)
	row.Slow = w.core.Sessions.Receivers[slot].Flags&(session.OutboxCongestedFlag|session.SlowReceiverFlag) != 0 ||
		(queued >= slowSessionQueueBytes && float64(queued) >= row.BytesOut)
	if w.core.Pauses.PausedSessions.Describe(&row, slot, now) {
		row.PausedProcedures = strings.Join(w.dealer.DelayedProcedures(slot), " ")
	}

	if row.Denials > 0 {
		d := w.core.Diagnostics.LastDenial(slot)
		row.DeniedAction = auth.ActionNames[d.Action]
		row.DeniedURI = traffic.TruncateName(d.URI)
		row.AuthorizerFailed = d.IsAuthorizerFailure()
	}
	return row
}

// TrafficSample holds a worker's traffic for metrics and alarms.
type TrafficSample struct {
	Procedures []traffic.ProcedureSeries // the exact counts of the procedures under session.Config.MetricsPrefixes
	Topics     []traffic.TopicSeries     // the exact counts of the topics under session.Config.MetricsPrefixes
	Outcomes   []traffic.CallOutcomes    // the recent calls and errors of each procedure
	Latency    traffic.Latency           // the durations of the recent calls to all tracked procedures

	SkippedCallees []uint64 // the sessions that calls are skipping because they fail
}

// SampleTraffic returns the worker's traffic. It also starts a new measuring period for the rates
// when one is due, so the worker's owner should call it about once a second.
func (w *Worker) SampleTraffic(now int64) (s TrafficSample) {
	w.core.TrafficMeter.StartPeriodIfDue(now)
	s.Procedures, s.Topics = w.core.TrafficMeter.Series()
	s.Outcomes = w.core.TrafficMeter.RecentCallOutcomes()
	s.Latency = w.core.TrafficMeter.Latency()
	s.SkippedCallees = w.dealer.RecentlySkippedCallees(now)
	return s
}

// TrafficReport returns the worker's traffic without the open sessions, which AppendSessionTraffic
// adds.
func (w *Worker) TrafficReport(q *traffic.Query, now int64) traffic.Report {
	// StartPeriodIfDue drops the callees without a recent response, so it must run before
	// CountCallsInFlight adds them.
	w.core.TrafficMeter.StartPeriodIfDue(now)
	if q.Limit > 0 {
		w.dealer.CountCallsInFlight(now)
	}

	r := w.core.TrafficMeter.Report(q, now)
	r.Totals.Sessions = w.core.Stats.Sessions
	r.Select(q)
	r.Trim(q.Limit)

	for i := range r.Procedures {
		p := &r.Procedures[i]
		if realm := w.core.Config.Realms.Get(p.Realm); realm != nil {
			if x := realm.Cell.Load().Dealer.Match(wamp.UnsafeBytes(p.URI)); x != nil {
				p.Callees = len(x.Called())
			}
		}
	}

	var entries []*topics.Entry
	for i := range r.Topics {
		t := &r.Topics[i]
		if p := &t.Publisher; p.ID != 0 {
			p.Node = w.core.Config.Node
			if slot, ok := w.core.SessionByID(p.ID); ok {
				p.AuthID = traffic.TruncateName(w.core.Sessions.BySlot[slot].AuthID)
			}
		}
		if realm := w.core.Config.Realms.Get(t.Realm); realm != nil {
			entries = realm.Cell.Load().Broker.Match(wamp.UnsafeBytes(t.URI), entries[:0])
			for _, e := range entries {
				t.Subscribers += w.broker.CountSubscribers(e.ID)
			}
		}
	}
	return r
}

// AppendSessionTraffic appends a row for each session that q selects, among the n slots that start
// at the slot from. The function queued returns the number of bytes in a connection's outbox. The
// second result is the slot at which to continue, or 0 after the last slot.
func (w *Worker) AppendSessionTraffic(
	dst []traffic.SessionRow,
	q *traffic.Query,
	from, n int,
	now int64,
	queued func(session.Conn) int,
) (_ []traffic.SessionRow, next int) {
	end := min(from+n, len(w.core.Sessions.BySlot))
	next = end
	if end == len(w.core.Sessions.BySlot) {
		next = 0
	}

	if q.Session != 0 {
		slot, ok := w.core.SessionByID(q.Session)
		if !ok {
			return dst, 0
		}
		from = int(slot)
		end = int(slot) + 1
		next = 0
	}

	for slot := from; slot < end; slot++ {
		if s := &w.core.Sessions.BySlot[slot]; s.State == session.StateOpen && q.Wants(s.Realm.Name) {
			dst = append(dst, w.sessionTrafficRow(uint32(slot), queued(w.core.Sessions.Receivers[slot].Conn), now))
		}
	}
	return dst, next
}

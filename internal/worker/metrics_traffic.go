package worker

import (
	"time"

	"kleeblatt/broker"
	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session/crossing"
	"kleeblatt/internal/session/traffic"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A traffic report marks a session as slow if the session is congested, or if its outbox holds both
// at least slowSessionQueueBytes and at least one second's worth of its outgoing traffic.
const slowSessionQueueBytes = 64 << 10

// maxCallsExaminedPerReport is how many calls in flight a traffic report examines for callees that
// do not respond.
const maxCallsExaminedPerReport = 1 << 15

// ErrorSource distinguishes the errors that a callee has returned from those that the router has
// generated.
type ErrorSource uint8

const (
	FromCallee ErrorSource = iota
	FromRouter
	numErrorSources
)

// ErrorSourceNames holds the name of each ErrorSource in metrics.
var ErrorSourceNames = [numErrorSources]string{"callee", "router"}

// operatorMetrics holds the counters and records that a worker maintains for operators.
type operatorMetrics struct {
	tail               tailRecorder
	trafficMeter       traffic.Meter
	stats              Stats
	errorTextExtractor *errorTextExtractor // nil until a callee returns an error

	diagnostics // embedded, so that its exported reports are methods of Worker
	crossings   crossing.Counts
}

// errorTextExtractor holds the buffer into which the text of a callee's error is extracted for
// traffic reports. Extraction allocates only for a text that contains escape sequences and does not
// fit in the buffer.
type errorTextExtractor struct {
	codec.Transcoder
	buf [8 << 10]byte
}

func trafficRealmOf(r *route.Realm) traffic.Realm { return traffic.Realm{Index: r.Index, Name: r.Name} }

// countCall counts a call in the traffic meter when no valid reference to its procedure's counters
// is cached. It stores the new reference in p, the procedure's cache entry, unless p is nil or a
// tap watches it. A call of a private procedure counts under the public one, and is not timed,
// because a read waits for items by design.
func (w *Worker) countCall(c *dealer.Call, realm *route.Realm, m *codec.Message, p *cachedProcedure) {
	public := wamp.PublicProcedure(wamp.UnsafeString(m.URI))
	isWatched := w.tail.IsActive() && w.tail.onCall(c, realm, public, m.Payload)
	ref := w.trafficMeter.FindProcedure(trafficRealmOf(realm), wamp.UnsafeBytes(public))

	if len(public) != len(m.URI) {
		c.Since = 0
		c.Tag = ref.BeginUntimedCall()
		return
	}

	if p != nil && !isWatched {
		p.trafficCounters = ref
	}
	c.Tag = ref.BeginCall()
}

// countEventTraffic counts an event in the traffic meter when no valid reference to its topic's
// counters is cached. It returns a new reference, unless a tap watches the topic. to is nil for the
// delayed events of a publication that was counted before.
func (w *Worker) countEventTraffic(
	f *wire.Frame,
	realm *route.Realm,
	to *topicMatches,
	published bool,
	deliveries uint64,
) traffic.TopicRef {
	event := traffic.TopicCounts{Deliveries: deliveries}
	if published {
		event.Published(len(f.Payload.Raw))
	}

	ref := w.trafficMeter.CountEvent(trafficRealmOf(realm), f.URI, event)
	if published && ref.IsValid() {
		ref.SetLastPublisher(f.From.Session)
	}

	if w.tail.IsActive() && to != nil && w.tail.onPublication(f, realm, to, published, deliveries) {
		return traffic.TopicRef{}
	}
	return ref
}

// countFailedCall counts a call that is about to end in an error. A cancellation by the caller is
// not a failure.
func (w *Worker) countFailedCall(c *dealer.Call, source ErrorSource, uri, text string) {
	if source == FromRouter {
		w.tail.onCallEnd(c, uri, text)
	}
	if c.Tag == 0 || c.State == dealer.Killing {
		return
	}

	s := &w.sessions.sessions[c.Caller]
	f := traffic.CallFailure{At: w.now, URI: uri, Text: text, Caller: s.id, CallerAuthID: s.authID}
	// These errors mean that the router has found no callee. The call still names the last callee
	// that was tried, but the failure must not be attributed to that callee.
	noCallee := source == FromRouter &&
		(uri == wamp.ErrUnavailable || uri == wamp.ErrNoAvailableCallee || uri == wamp.ErrNoSuchProcedure)
	if !noCallee {
		f.Callee = calleeOf(c)
	}

	w.stats.CallErrors[source]++
	w.trafficMeter.FailCall(c.Tag, trafficRealmOf(s.realm), &f)
	c.Tag &^= traffic.SharedRegistrationFlag
}

// describeCalleeError returns the URI and text under which a callee's ERROR is counted. For a
// resumable call, these are the handler's, and a canceled run is not a failure. The text is valid
// until the next call.
func (m *operatorMetrics) describeCalleeError(c *dealer.Call, f *wire.Frame) (uri, text string, isFailure bool) {
	if c.Tag&traffic.UntimedFlag != 0 {
		if uri, text, ok := handlerErrorOf(f); ok {
			return uri, text, uri != wamp.ErrCanceled
		}
	}

	if m.errorTextExtractor == nil {
		m.errorTextExtractor = new(errorTextExtractor)
	}
	preview := m.errorTextExtractor.PreviewPayload(m.errorTextExtractor.buf[:], f.Serializer, f.Payload)
	return wamp.UnsafeString(f.URI), wamp.UnsafeString(preview), true
}

// markForPerCalleeMetrics marks a call to be counted per callee in the traffic meter, if its
// registration has several callees.
func markForPerCalleeMetrics(c *dealer.Call, r *procedures.Registration) {
	if len(r.Callees) > 1 && c.Tag != 0 && c.Tag&traffic.UntimedFlag == 0 {
		c.Tag |= traffic.SharedRegistrationFlag
	}
}

func calleeOf(c *dealer.Call) traffic.Callee { return traffic.Callee{Session: c.Callee, Node: c.Node} }

// countCallsInFlight adds the calls in flight to the next traffic report. It skips progressive
// calls and calls with progressive results, which are expected to take long.
func (w *Worker) countCallsInFlight(now int64) {
	callsLeftToExamine := min(w.outgoingCalls.Len(), maxCallsExaminedPerReport)
	for slot := 0; slot < len(w.sessions.sessions) && callsLeftToExamine > 0; slot++ {
		w.outgoingCalls.EachOfSession(dealer.Slot(slot), func(c *dealer.Call) bool {
			if c.Tag&traffic.SharedRegistrationFlag != 0 && !c.ReceiveProgress && !c.Progressive {
				w.trafficMeter.RecordCalleeStillBusy(c.Tag, calleeOf(c), now-c.Since)
			}
			callsLeftToExamine--
			return callsLeftToExamine > 0
		})
	}
}

// countReceived counts a message from a session in the traffic meter. A SUBSCRIBE or REGISTER does
// not allocate the session's counters, so clients that connect and then stay idle need no memory
// for them.
//
//go:noinline
func (w *Worker) countReceived(slot uint32, t wamp.MessageType, bytes int) {
	w.trafficMeter.CountReceived(slot, bytes, t != wamp.Subscribe && t != wamp.Register)
}

// countSent counts a message to a session in the traffic meter. It allocates the session's counters
// only if the session takes part in a call.
func (w *Worker) countSent(slot uint32, bytes int) {
	w.trafficMeter.CountSent(slot, bytes,
		w.openInvocations.Pending(dealer.Slot(slot)) > 0 || w.outgoingCalls.Pending(dealer.Slot(slot)) > 0)
}

// countSampledEvent adds an event that the traffic meter has chosen as a sample to the counters of
// its receivers. The conns slice is usually in the same order as the subscribers slice, so most
// slots can be found without a map lookup.
func (w *Worker) countSampledEvent(conns []Conn, subscribers []broker.Slot, bytes int) {
	n := w.trafficMeter.SampleEvent(len(conns))
	next := 0
	for _, slot := range subscribers {
		if next < len(conns) && uint(slot) < uint(len(w.sessions.receivers)) &&
			w.sessions.receivers[slot].conn == conns[next] {
			w.trafficMeter.CountSentEvents(uint32(slot), n, bytes)
			next++
		}
	}

	for _, c := range conns[next:] {
		if slot, ok := w.sessions.byConn.get(uint64(c)); ok {
			w.trafficMeter.CountSentEvents(slot, n, bytes)
		}
	}
}

// recordClosedSessionTraffic adds a session that is ending to the traffic reports, if it was slow
// or had a request denied.
func (w *Worker) recordClosedSessionTraffic(slot uint32) {
	isSlow := w.sessions.pendingEndReason.Cause == EndSlowConsumer
	if w.sessions.sessions[slot].state == stateOpen && (isSlow || w.diagnostics.denialCount(slot) > 0) {
		row := w.sessionTrafficRow(slot, 0, w.now)
		row.Slow = isSlow
		w.trafficMeter.RecordClosedSession(row, w.now)
	}
}

func (w *Worker) sessionTrafficRow(slot uint32, queued int, now int64) traffic.SessionRow {
	s := &w.sessions.sessions[slot]
	row := traffic.SessionRow{
		ID:       s.id,
		Node:     w.config.Node,
		Realm:    s.realm.Name,
		AuthID:   traffic.TruncateName(s.authID),
		AuthRole: traffic.TruncateName(s.authRole),
		Queue:    queued,
		Denials:  w.diagnostics.denialCount(slot),
	}

	w.trafficMeter.SessionRates(&row, slot, w.subscribers.Held(broker.Slot(slot)) > 0,
		int64(s.openedAtSeconds)*int64(time.Second), now)
	row.Slow = w.sessions.receivers[slot].flags&(outboxCongestedFlag|slowReceiverFlag) != 0 ||
		(queued >= slowSessionQueueBytes && float64(queued) >= row.BytesOut)
	w.pauses.pausedSessions.describe(&row, slot, now)

	if row.Denials > 0 {
		d := w.diagnostics.lastDenial(slot)
		row.DeniedAction = auth.ActionNames[d.Action]
		row.DeniedURI = traffic.TruncateName(d.URI)
		row.AuthorizerFailed = d.cause.kind == deniedByAuthorizerFailure
	}
	return row
}

// TrafficSample holds a worker's traffic for metrics and alarms.
type TrafficSample struct {
	Procedures []traffic.ProcedureSeries // the exact counts of the procedures under WorkerConfig.MetricsPrefixes
	Topics     []traffic.TopicSeries     // the exact counts of the topics under WorkerConfig.MetricsPrefixes
	Outcomes   []traffic.CallOutcomes    // the recent calls and errors of each procedure
	Latency    traffic.Latency           // the durations of the recent calls to all tracked procedures

	SkippedCallees []uint64 // the sessions that calls are skipping because they fail
}

// SampleTraffic returns the worker's traffic. It also starts a new measuring period for the rates
// when one is due, so the worker's owner should call it about once a second.
func (w *Worker) SampleTraffic(now int64) (s TrafficSample) {
	w.trafficMeter.StartPeriodIfDue(now)
	s.Procedures, s.Topics = w.trafficMeter.Series()
	s.Outcomes = w.trafficMeter.RecentCallOutcomes()
	s.Latency = w.trafficMeter.Latency()
	s.SkippedCallees = w.registrations.failing.recentlySkipped(now)
	return s
}

// TrafficReport returns the worker's traffic without the open sessions, which AppendSessionTraffic
// adds.
func (w *Worker) TrafficReport(q *traffic.Query, now int64) traffic.Report {
	// StartPeriodIfDue drops the callees without a recent response, so it must run before
	// countCallsInFlight adds them.
	w.trafficMeter.StartPeriodIfDue(now)
	if q.Limit > 0 {
		w.countCallsInFlight(now)
	}

	r := w.trafficMeter.Report(q, now)
	r.Totals.Sessions = w.stats.Sessions
	r.Select(q)
	r.Trim(q.Limit)

	for i := range r.Procedures {
		p := &r.Procedures[i]
		if realm := w.config.Realms.Get(p.Realm); realm != nil {
			if x := realm.Cell.Load().Dealer.Match(wamp.UnsafeBytes(p.URI)); x != nil {
				p.Callees = len(x.Called())
			}
		}
	}

	var entries []*topics.Entry
	for i := range r.Topics {
		t := &r.Topics[i]
		if p := &t.Publisher; p.ID != 0 {
			p.Node = w.config.Node
			if slot, ok := w.sessionByID(p.ID); ok {
				p.AuthID = traffic.TruncateName(w.sessions.sessions[slot].authID)
			}
		}
		if realm := w.config.Realms.Get(t.Realm); realm != nil {
			entries = realm.Cell.Load().Broker.Match(wamp.UnsafeBytes(t.URI), entries[:0])
			for _, e := range entries {
				t.Subscribers += w.subscribers.Count(e.ID)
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
	queued func(Conn) int,
) (_ []traffic.SessionRow, next int) {
	end := min(from+n, len(w.sessions.sessions))
	next = end
	if end == len(w.sessions.sessions) {
		next = 0
	}

	if q.Session != 0 {
		slot, ok := w.sessionByID(q.Session)
		if !ok {
			return dst, 0
		}
		from = int(slot)
		end = int(slot) + 1
		next = 0
	}

	for slot := from; slot < end; slot++ {
		if s := &w.sessions.sessions[slot]; s.state == stateOpen && q.Wants(s.realm.Name) {
			dst = append(dst, w.sessionTrafficRow(uint32(slot), queued(w.sessions.receivers[slot].conn), now))
		}
	}
	return dst, next
}

package traffic

import (
	"slices"
	"time"

	"kleeblatt/internal/session/traffic/sketch"
	"kleeblatt/internal/wamp"
)

const (
	// MaxErrorURIs is how many different errors a worker tracks for a procedure.
	MaxErrorURIs = 6
	// A call that fails, or lasts longer than longCallThreshold, counts as slowOrFailedCallWeight
	// calls when the table decides which procedures to evict.
	slowOrFailedCallWeight = 64
	longCallThreshold      = 100 * time.Millisecond

	// A procedure counts as failing if at least one in failureThresholdOneIn of its recent calls
	// has failed, and at least minFailedCalls calls in total.
	failureThresholdOneIn = 10
	minFailedCalls        = 3
)

type callCounts struct {
	calls, errors, timeouts uint64
	ignoredErrors           uint64 // the number of errors with a URI in Config.IgnoredErrors
	untimedCalls            uint64 // the number of ended calls with UntimedFlag
	longestNanos            int64  // the duration of the longest call in nanoseconds, if it exceeds longCallThreshold
	countsByErrorURI        [MaxErrorURIs]uint32
	latencyHistogram        [numLatencyBuckets]uint32
}

type procedure struct {
	unflushedCalls uint64 // calls that have begun but are not in counts yet; see flushPendingCalls
	callHandle     CallHandle
	// inFlight is the number of calls in flight, not counting unflushedCalls. It can be negative if
	// some unflushed calls have already ended.
	inFlight    int
	counts      recentPeriods[callCounts]
	realmCounts *recentRealmCounts
	isEstimated inexactFlag
	errorURIs   [MaxErrorURIs][]byte // the error URI for each index of callCounts.countsByErrorURI
	lastFailure latestFailure
}

func (p *procedure) startNewPeriod() bool { return p.counts.startNewPeriod() || p.inFlight > 0 }

// flushPendingCalls adds p.unflushedCalls to the counters of the procedure, its realm and its
// metric series.
func (m *Meter) flushPendingCalls(p *procedure) {
	if p.unflushedCalls == 0 {
		return
	}

	p.inFlight += int(p.unflushedCalls)
	p.counts[0].calls += p.unflushedCalls
	p.realmCounts.counts[0].calls += p.unflushedCalls
	if s := m.seriesOf(p.callHandle); s != nil {
		s.Calls += p.unflushedCalls
	}
	p.unflushedCalls = 0
}

// CallHandle is a handle to the counters of a call in flight. Its low bits are the sketch.Handle of
// the procedure's table entry. The next bits hold the index of the procedure's metric series plus
// 1, or 0 if it has none. The top two bits are SharedRegistrationFlag and UntimedFlag. The zero
// CallHandle means that the call is not measured.
type CallHandle = uint64

// UntimedFlag is set in the CallHandle of a call that waits by design. Such a call counts towards
// the rates of calls and errors, but not towards the latency or the calls in flight.
const UntimedFlag CallHandle = 1 << 62

func procedureHandleOf(t CallHandle) sketch.Handle {
	return sketch.Handle(t % (1 << sketch.HandleBits))
}

func (m *Meter) entryOf(t CallHandle) *sketch.Entry[procedure] {
	return m.procedures.Get(procedureHandleOf(t))
}

func (m *Meter) seriesOf(t CallHandle) *ProcedureSeries {
	if n := t &^ (SharedRegistrationFlag | UntimedFlag) >> sketch.HandleBits; n != 0 {
		return &m.metricSeries.procedures[n-1]
	}
	return nil
}

// ProcedureRef caches the lookup of a procedure's counters. It is safe to hold a zero or outdated
// ProcedureRef; see IsValid.
type ProcedureRef struct {
	entry  *sketch.Entry[procedure]
	handle sketch.Handle
}

// IsValid reports whether the reference is still valid, so that BeginCall may be used. Otherwise
// the caller must get a new one from Meter.FindProcedure.
func (r *ProcedureRef) IsValid() bool { return r.entry != nil && r.entry.Handle() == r.handle }

// BeginCall counts a call.
func (r *ProcedureRef) BeginCall() CallHandle {
	e := r.entry
	e.Weight++
	e.Value.unflushedCalls++
	return e.Value.callHandle
}

// BeginUntimedCall counts a call that waits by design, so it affects neither the latency nor the
// calls in flight.
func (r *ProcedureRef) BeginUntimedCall() CallHandle {
	r.entry.Value.inFlight-- // flushPendingCalls adds every call that has begun
	return r.BeginCall() | UntimedFlag
}

// FindProcedure returns a valid reference to a procedure's counters, and creates them if necessary.
func (m *Meter) FindProcedure(r Realm, uri []byte) ProcedureRef {
	evictionsBefore := m.procedures.EvictionCount
	e, inserted := m.procedures.FindOrInsert(r.Name, uint64(r.Index), uri)
	if m.procedures.EvictionCount != evictionsBefore {
		m.proceduresEvictedRecently.markInexact(&m.clock)
	}

	p := &e.Value
	if inserted {
		m.flushPendingCalls(p) // the entry may still hold the counts of an evicted procedure
		p.callHandle = CallHandle(e.Handle()) |
			CallHandle(m.metricSeries.procedureSeriesNumber(r.Name, uri))<<sketch.HandleBits
		p.inFlight = 0
		p.isEstimated = inexactFlag{}
		p.lastFailure.caller = 0
		clear(p.counts[:])
		if m.proceduresEvictedRecently.affectsRecentPeriods(&m.clock) {
			p.isEstimated.markInexact(&m.clock)
		}
	}

	p.realmCounts = m.countsOfRealm(r)
	return ProcedureRef{e, e.Handle()}
}

// EndCall records that a call has received its final response after durationNanos.
func (m *Meter) EndCall(t CallHandle, durationNanos int64) {
	// This fast path handles short calls. If the procedure has a metric series or several callees,
	// t has extra high bits set, so the lookup fails and the slow path handles the call.
	if e := m.procedures.Get(sketch.Handle(t)); e != nil && uint64(durationNanos) <= uint64(longCallThreshold) {
		e.Value.inFlight--
		e.Value.counts[0].latencyHistogram[latencyBucketOf(durationNanos)%numShortCallBuckets]++
		return
	}
	m.endCallSlowPath(t, max(durationNanos, 0))
}

func (m *Meter) endCallSlowPath(t CallHandle, durationNanos int64) {
	if t&UntimedFlag != 0 {
		if e := m.entryOf(t); e != nil {
			e.Value.counts[0].untimedCalls++
		}
		return
	}

	if e := m.entryOf(t); e != nil {
		c := &e.Value.counts[0]
		e.Value.inFlight--
		c.latencyHistogram[min(latencyBucketOf(durationNanos), numLatencyBuckets-1)]++
		if durationNanos > int64(longCallThreshold) {
			e.Weight = e.Weight + slowOrFailedCallWeight
			c.longestNanos = max(c.longestNanos, durationNanos)
		}
	}
	if s := m.seriesOf(t); s != nil {
		s.observeDuration(durationNanos)
	}
}

// AbandonCall records that a call's caller has left.
func (m *Meter) AbandonCall(t CallHandle) {
	if e := m.entryOf(t); e != nil && t&UntimedFlag == 0 {
		e.Value.inFlight--
	}
}

// FailCall records that a call's final response is an error. The caller must also call EndCall, and
// must not call RecordCalleeSuccess.
func (m *Meter) FailCall(t CallHandle, r Realm, f *CallFailure) {
	uri := f.URI
	realm := &m.countsOfRealm(r).counts[0]
	isIgnored := slices.Contains(m.ignoredErrors, uri)

	realm.errors++
	if isIgnored {
		realm.ignoredErrors++
	}
	if s := m.seriesOf(t); s != nil {
		s.Errors++
	}

	e := m.entryOf(t)
	if e == nil {
		return
	}

	// Calls to nonexistent procedures get no extra weight, so they do not evict real procedures
	// from the table.
	if uri != wamp.ErrNoSuchProcedure {
		e.Weight += slowOrFailedCallWeight
	}
	if t&SharedRegistrationFlag != 0 && f.Callee.Session != 0 {
		m.callees.findOrInsert(t, f.Callee).counts[0].failedCalls++
	}
	e.Value.lastFailure.set(f)

	c := &e.Value.counts[0]
	if isIgnored {
		c.ignoredErrors++
	}
	c.errors++
	if uri == wamp.ErrTimeout {
		c.timeouts++
	}
	if i := e.Value.errorURIIndex(uri[:min(len(uri), sketch.MaxNameBytes)]); i >= 0 {
		c.countsByErrorURI[i]++
	}
}

// errorURIIndex returns the index in errorURIs under which the procedure counts an error URI, or -1
// if other recent errors use all indexes.
func (p *procedure) errorURIIndex(uri string) int {
	freeIndex := -1
	for i := MaxErrorURIs - 1; i >= 0; i-- {
		if string(p.errorURIs[i]) == uri {
			return i
		}
		if p.errorCount(i) == 0 {
			freeIndex = i
		}
	}

	if freeIndex >= 0 {
		p.errorURIs[freeIndex] = append(p.errorURIs[freeIndex][:0], uri...)
	}
	return freeIndex
}

func (p *procedure) errorCount(i int) uint64 {
	return uint64(p.counts[0].countsByErrorURI[i]) + uint64(p.counts[1].countsByErrorURI[i]) +
		uint64(p.counts[2].countsByErrorURI[i])
}

func (m *Meter) procedureRow(e *sketch.Entry[procedure], seconds float64) ProcedureRow {
	p := &e.Value
	row := ProcedureRow{
		Key:       keyOf(e.Scope(), e.Name()),
		InFlight:  p.inFlight,
		Estimated: p.isEstimated.affectsRecentPeriods(&m.clock),
	}
	for i := range p.counts {
		c := &p.counts[i]
		row.Calls += float64(c.calls) / seconds
		row.Errors += float64(c.errors) / seconds
		row.Timeouts += float64(c.timeouts) / seconds
		row.Failed += c.errors
		row.Untimed += c.untimedCalls
	}

	p.addLatencyTo(&row.Latency)
	for i := range MaxErrorURIs {
		if n := p.errorCount(i); n > 0 {
			row.ByError = append(row.ByError, ErrorRate{URI: displayName(p.errorURIs[i]), Rate: float64(n) / seconds})
		}
	}
	return row
}

func (p *procedure) addLatencyTo(l *Latency) {
	c := &p.counts
	l.Longest = max(l.Longest,
		min(time.Duration(max(c[0].longestNanos, c[1].longestNanos, c[2].longestNanos)), maxReportedValue))
	for b := range numLatencyBuckets {
		l.addBucket(b,
			uint64(c[0].latencyHistogram[b])+uint64(c[1].latencyHistogram[b])+uint64(c[2].latencyHistogram[b]))
	}
}

// TracksProcedure reports whether a procedure has been called recently, so that it is in the
// meter's table. It visits the whole table.
func (m *Meter) TracksProcedure(realm, uri string) bool {
	for e := range m.procedures.All {
		if e.Scope() == realm && string(e.Name()) == uri {
			return true
		}
	}
	return false
}

// Latency returns the durations of the recent calls to all tracked procedures.
func (m *Meter) Latency() (l Latency) {
	for e := range m.procedures.All {
		e.Value.addLatencyTo(&l)
	}
	return l
}

// CallOutcomes counts the recent calls and errors of one procedure. Errors excludes those of
// Config.IgnoredErrors.
type CallOutcomes struct {
	// a hash of the realm and URI, which is the same on all workers; 0 for the sum of all
	// procedures
	ID            uint64
	Calls, Errors uint64
}

// RecentCallOutcomes returns the recent call and error counts of each tracked procedure, followed
// by the total for all procedures, tracked or not.
func (m *Meter) RecentCallOutcomes() (all []CallOutcomes) {
	m.flushAllPendingCounts()

	var sum CallOutcomes
	for _, r := range m.countsByRealm {
		if r != nil {
			c := r.total()
			sum.Calls += c.calls
			sum.Errors += c.errors - c.ignoredErrors
		}
	}

	for e := range m.procedures.All {
		c := &e.Value.counts
		id := sketch.Hash(sketch.Hash(0, wamp.UnsafeBytes(e.Scope())), e.Name()) | 1
		x := CallOutcomes{ID: id}
		for i := range c {
			x.Calls += c[i].calls
			x.Errors += c[i].errors - c[i].ignoredErrors
		}
		all = append(all, x)
	}
	return append(all, sum)
}

// WorstOutcomes adds up the call counts of several workers. Among the procedures of which at least
// a tenth of the calls have failed, it returns the one with the most errors. If there is no such
// procedure, it applies the same test to the total of all procedures.
func WorstOutcomes(outcomes []CallOutcomes) CallOutcomes {
	return worstOutcomesAboveThreshold(outcomes, minFailedCalls, failureThresholdOneIn)
}

// AnyProcedureFailing reports whether some procedure has had errors in at least a twentieth of its
// calls. This threshold is lower than that of WorstOutcomes.
func AnyProcedureFailing(outcomes []CallOutcomes) bool {
	return worstOutcomesAboveThreshold(outcomes, 1, 2*failureThresholdOneIn).Errors > 0
}

func worstOutcomesAboveThreshold(outcomes []CallOutcomes, minErrors, oneIn uint64) (worst CallOutcomes) {
	sums := map[uint64]CallOutcomes{}
	for _, x := range outcomes {
		if x.Errors > 0 {
			sums[x.ID] = CallOutcomes{ID: x.ID}
		}
	}
	for _, x := range outcomes {
		if s, failed := sums[x.ID]; failed {
			sums[x.ID] = CallOutcomes{x.ID, s.Calls + x.Calls, s.Errors + x.Errors}
		}
	}

	failing := func(s CallOutcomes) bool { return s.Errors >= minErrors && s.Errors*oneIn >= s.Calls }
	for _, x := range outcomes {
		if s := sums[x.ID]; s.ID != 0 && failing(s) && s.Errors > worst.Errors {
			worst = s
		}
	}
	if worst.Errors == 0 && failing(sums[0]) {
		return sums[0]
	}
	return worst
}

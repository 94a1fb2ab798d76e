package traffic

import (
	"time"

	"kleeblatt/internal/traffic/sketch"
	"kleeblatt/internal/wamp"
)

const (
	// MaxErrorURIs is how many different errors a worker tracks for a procedure.
	MaxErrorURIs = 6
	// A call that fails, or lasts longer than longCall, has the weight of problemWeight other calls.
	problemWeight = 64
	longCall      = 100 * time.Millisecond

	// A procedure is failing if at least 1 in failingShare of its calls end in an error.
	failingShare = 10
)

type callCounts struct {
	calls, errors, timeouts uint64
	longest                 int64
	byError                 [MaxErrorURIs]uint32
	durations               [latencyBuckets]uint32
}

type procedure struct {
	realm     *realmWindow
	inFlight  int
	series    uint16 // see seriesTable.procedures
	estimated losses
	counts    window[callCounts]
	errorURIs [MaxErrorURIs][]byte // of callCounts.byError
}

func (p *procedure) rotate() bool { return p.counts.rotate() || p.inFlight > 0 }

// Ticket identifies the counters of a call in flight. The zero Ticket is a call that is not measured.
type Ticket = uint64

// BeginCall counts a call if the procedure's handle is current. Otherwise it returns 0, and the caller must use FindProcedure first.
func (m *Meter) BeginCall(h Handle) Ticket {
	e := m.procedures.Get(h)
	if e == nil {
		return 0
	}
	e.Weight++
	p := &e.Value
	p.inFlight++
	p.counts[0].calls++
	p.realm.counts[0].calls++
	if p.series == 0 {
		return Ticket(h)
	}
	m.series.procedures[p.series-1].Calls++
	return Ticket(h) | Ticket(p.series)<<sketch.HandleBits
}

// FindProcedure returns the current handle of a procedure.
func (m *Meter) FindProcedure(r Realm, uri []byte) Handle {
	replaced := m.procedures.Replaced
	e, admitted := m.procedures.Find(r.Name, uint64(r.Index), uri)
	if m.procedures.Replaced != replaced {
		m.lostProcedures.note(&m.clock)
	}
	p := &e.Value
	if p.realm = m.realm(r); admitted {
		p.inFlight, p.series, p.estimated = 0, m.series.procedure(r.Name, uri), losses{}
		if clear(p.counts[:]); m.lostProcedures.recent(&m.clock) {
			p.estimated.note(&m.clock)
		}
	}
	return e.Handle()
}

func (m *Meter) entryOf(t Ticket) *sketch.Entry[procedure] {
	return m.procedures.Get(Handle(t % (1 << sketch.HandleBits)))
}

// EndCall records a call's final response, ns after it began.
func (m *Meter) EndCall(t Ticket, ns int64) {
	if e := m.entryOf(t); e != nil {
		c := &e.Value.counts[0]
		e.Value.inFlight--
		c.durations[bucketOf(ns)]++
		if c.longest = max(c.longest, ns); ns > int64(longCall) {
			e.Weight += problemWeight
		}
	}
	if series := t >> sketch.HandleBits; series != 0 {
		m.series.procedures[series-1].observe(ns)
	}
}

// AbandonCall records that a call's caller has left.
func (m *Meter) AbandonCall(t Ticket) {
	if e := m.entryOf(t); e != nil {
		e.Value.inFlight--
	}
}

// FailCall records that a call's final response is an error. The call still needs EndCall.
func (m *Meter) FailCall(t Ticket, r Realm, uri string) {
	m.realm(r).counts[0].errors++
	if series := t >> sketch.HandleBits; series != 0 {
		m.series.procedures[series-1].Errors++
	}
	e := m.entryOf(t)
	if e == nil {
		return
	}
	if uri != wamp.ErrNoSuchProcedure { // or calls of made-up URIs would displace real procedures
		e.Weight += problemWeight
	}
	c := &e.Value.counts[0]
	if c.errors++; uri == wamp.ErrTimeout {
		c.timeouts++
	}
	if i := e.Value.errorIndex(uri[:min(len(uri), sketch.MaxNameBytes)]); i >= 0 {
		c.byError[i]++
	}
}

// errorIndex returns where a procedure counts an error, or -1 if all places are taken by other errors of the window.
func (p *procedure) errorIndex(uri string) int {
	free := -1
	for i := MaxErrorURIs - 1; i >= 0; i-- {
		if string(p.errorURIs[i]) == uri {
			return i
		}
		if p.errorCount(i) == 0 {
			free = i
		}
	}
	if free >= 0 {
		p.errorURIs[free] = append(p.errorURIs[free][:0], uri...)
	}
	return free
}

func (p *procedure) errorCount(i int) uint64 {
	return uint64(p.counts[0].byError[i]) + uint64(p.counts[1].byError[i]) + uint64(p.counts[2].byError[i])
}

func (m *Meter) procedureRow(e *sketch.Entry[procedure], seconds float64) ProcedureRow {
	p := &e.Value
	row := ProcedureRow{Key: keyOf(e.Scope(), e.Name()), InFlight: p.inFlight, Estimated: p.estimated.recent(&m.clock)}
	for i := range p.counts {
		c := &p.counts[i]
		row.Calls += float64(c.calls) / seconds
		row.Errors += float64(c.errors) / seconds
		row.Timeouts += float64(c.timeouts) / seconds
		row.Failed += c.errors
		row.Latency.Longest = max(row.Latency.Longest, min(time.Duration(c.longest), maxFigure))
	}
	for b := range latencyBuckets {
		row.Latency.addBucket(b, uint64(p.counts[0].durations[b])+uint64(p.counts[1].durations[b])+uint64(p.counts[2].durations[b]))
	}
	for i := range MaxErrorURIs {
		if n := p.errorCount(i); n > 0 {
			row.ByError = append(row.ByError, ErrorRate{URI: textOf(p.errorURIs[i]), Rate: float64(n) / seconds})
		}
	}
	return row
}

// FailingCalls returns how many calls of the window have failed, out of how many. It considers all calls if a tenth of them
// fail, and otherwise those of the procedures for which that is true.
func (m *Meter) FailingCalls() (failed, of uint64) {
	for _, r := range m.realms {
		if r != nil {
			c := r.total()
			failed, of = failed+c.errors, of+c.calls
		}
	}
	if failed == 0 {
		return 0, 0
	}
	if failed*failingShare >= of {
		return failed, max(of, failed)
	}
	failed, of = 0, 0
	for e := range m.procedures.All {
		c := &e.Value.counts
		errors, calls := c[0].errors+c[1].errors+c[2].errors, c[0].calls+c[1].calls+c[2].calls
		if errors > 1 && errors*failingShare >= calls {
			failed, of = failed+errors, of+max(calls, errors)
		}
	}
	return failed, of
}

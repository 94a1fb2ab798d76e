package traffic

import (
	"cmp"
	"slices"
	"time"

	"kleeblatt/internal/session/traffic/sketch"
)

const (
	// MaxTrackedCallees is how many pairs of a procedure and a callee a worker tracks.
	MaxTrackedCallees = 1 << calleeBucketBits * calleesPerBucket
	// MaxListedCallees is the length of each of the two callee rankings that a report has for a
	// procedure: by share of failed calls, and by mean duration.
	MaxListedCallees = 16

	calleeBucketBits = 9
	calleesPerBucket = 4
)

// SharedRegistrationFlag is set in a CallHandle if the call's procedure has several callees. Only
// such calls are also counted per callee.
const SharedRegistrationFlag CallHandle = 1 << 63

// Callee identifies the session that has received a call.
type Callee struct {
	Session uint64
	Node    uint8 // the index of the callee's node in the caller's node's list of peers
}

type calleeCounts struct {
	succeededCalls, failedCalls uint32 // the numbers of successful and failed calls; only successful ones are timed
	slowCalls                   uint32 // the number of successful calls that exceeded longCallThreshold
	totalNanos                  int64  // the total duration of the successful calls, in nanoseconds
}

func (c *calleeCounts) addSuccess(durationNanos int64) {
	c.succeededCalls++
	c.totalNanos += durationNanos
	if durationNanos > int64(longCallThreshold) {
		c.slowCalls++
	}
}

type calleeEntry struct {
	procedure sketch.Handle // identifies the procedure's entry in Meter.procedures; 0 if this entry is free
	callee    Callee
	counts    recentPeriods[calleeCounts]
	// the slow calls that are still in flight; counted for the next report only, and then reset
	slowCallsInFlight calleeCounts
}

func (e *calleeEntry) evictionWeight() (sum uint64) {
	for _, c := range [...]calleeCounts{e.counts[0], e.counts[1], e.counts[2], e.slowCallsInFlight} {
		sum += uint64(c.succeededCalls) + slowOrFailedCallWeight*(uint64(c.failedCalls)+uint64(c.slowCalls))
	}
	return sum
}

// calleeTable is a fixed-size hash table of the call counts per callee. If a hash bucket is full, a
// new callee replaces the entry with the lowest evictionWeight.
type calleeTable struct {
	buckets *[1 << calleeBucketBits][calleesPerBucket]calleeEntry // nil until the first call of a shared registration
}

func (t *calleeTable) bucketFor(procedure sketch.Handle, session uint64) *[calleesPerBucket]calleeEntry {
	return &t.buckets[(uint64(procedure)^session)*0x9e3779b97f4a7c15>>(64-calleeBucketBits)]
}

// findOrInsert returns a callee's entry, and creates it if necessary.
func (t *calleeTable) findOrInsert(callHandle CallHandle, callee Callee) *calleeEntry {
	if t.buckets == nil {
		t.buckets = new([1 << calleeBucketBits][calleesPerBucket]calleeEntry)
	}

	procedure := procedureHandleOf(callHandle)
	set := t.bucketFor(procedure, callee.Session)
	for i := range set {
		if e := &set[i]; e.callee.Session == callee.Session && e.procedure == procedure {
			return e
		}
	}

	lightest := &set[0]
	for i := range set {
		if set[i].evictionWeight() < lightest.evictionWeight() {
			lightest = &set[i]
		}
	}
	*lightest = calleeEntry{procedure: procedure, callee: callee}
	return lightest
}

func (t *calleeTable) allEntries(yield func(*calleeEntry) bool) {
	if t.buckets == nil {
		return
	}
	for i := range t.buckets {
		for j := range t.buckets[i] {
			if e := &t.buckets[i][j]; e.procedure != 0 && !yield(e) {
				return
			}
		}
	}
}

func (t *calleeTable) startNewPeriod() {
	for e := range t.allEntries {
		if !e.counts.startNewPeriod() {
			e.procedure = 0
		}
	}
}

// takeRows returns the callees' rows by procedure, and resets the counts that RecordCalleeStillBusy
// has added.
func (t *calleeTable) takeRows() map[sketch.Handle][]CalleeRow {
	rows := map[sketch.Handle][]CalleeRow{}
	for e := range t.allEntries {
		row := CalleeRow{
			SessionRef:        SessionRef{ID: e.callee.Session, NodeSlot: e.callee.Node},
			SlowCallsInFlight: uint64(e.slowCallsInFlight.succeededCalls),
		}
		for _, c := range [...]calleeCounts{e.counts[0], e.counts[1], e.counts[2], e.slowCallsInFlight} {
			row.add(&CalleeRow{
				TimedCalls: uint64(c.succeededCalls),
				Failed:     uint64(c.failedCalls),
				SlowCalls:  uint64(c.slowCalls),
				Seconds:    max(time.Duration(c.totalNanos).Seconds(), 0),
			})
		}

		e.slowCallsInFlight = calleeCounts{}
		if row.Calls() > 0 {
			rows[e.procedure] = append(rows[e.procedure], row)
		}
	}
	return rows
}

// RecordCalleeSuccess records for one callee that a call has succeeded after durationNanos. It is
// used for procedures with several callees. The caller must also call EndCall.
func (m *Meter) RecordCalleeSuccess(t CallHandle, callee Callee, durationNanos int64) {
	if m.callees.buckets != nil { // fast path: most callees are the first entry of their hash bucket
		e := &m.callees.bucketFor(procedureHandleOf(t), callee.Session)[0]
		if e.callee.Session == callee.Session && e.procedure == procedureHandleOf(t) {
			e.counts[0].addSuccess(durationNanos)
			return
		}
	}
	m.callees.findOrInsert(t, callee).counts[0].addSuccess(durationNanos)
}

// RecordCalleeStillBusy adds a call that has been in flight for durationNanos to its callee's
// counts in the next report, so that a callee that never responds counts as slow. It is used for
// procedures with several callees.
func (m *Meter) RecordCalleeStillBusy(t CallHandle, callee Callee, durationNanos int64) {
	if durationNanos > int64(longCallThreshold) {
		m.callees.findOrInsert(t, callee).slowCallsInFlight.addSuccess(durationNanos)
	}
}

// SessionRef names a session.
type SessionRef struct {
	ID     uint64 `json:"id"`
	Node   string `json:"node,omitempty"`
	AuthID string `json:"authid,omitempty"` // the session's authid; "" if it is unknown
	Agent  string `json:"-"`                // set after the reports are merged
	// NodeSlot is the local index of the session's node. It is used until the cluster loop fills in
	// the node's name.
	NodeSlot uint8 `json:"-"`
}

// CalleeRow counts the recent calls that one callee of a procedure has received. The row with the
// ID 0 is the sum of the callees that are not listed.
type CalleeRow struct {
	SessionRef
	Failed uint64 `json:"failed,omitempty"`
	// the number of calls whose duration was measured, which are those that have not failed
	TimedCalls uint64 `json:"timed,omitempty"`
	SlowCalls  uint64 `json:"long,omitempty"` // the number of measured calls that took more than 100 ms
	// the number of calls that are still in flight after more than 100 ms
	SlowCallsInFlight uint64  `json:"waiting,omitempty"`
	Seconds           float64 `json:"seconds,omitempty"` // the total duration of the measured calls
}

// Calls returns the number of all calls.
func (c *CalleeRow) Calls() uint64 { return c.TimedCalls + c.Failed }

// FailedShare returns the fraction of the calls that have failed.
func (c *CalleeRow) FailedShare() float64 { return float64(c.Failed) / float64(max(c.Calls(), 1)) }

// MeanSeconds returns the average duration of the calls that have not failed, in seconds.
func (c *CalleeRow) MeanSeconds() float64 { return c.Seconds / float64(max(c.TimedCalls, 1)) }

func (c *CalleeRow) add(x *CalleeRow) {
	c.Failed += x.Failed
	c.TimedCalls += x.TimedCalls
	c.SlowCalls += x.SlowCalls
	c.SlowCallsInFlight += x.SlowCallsInFlight
	c.Seconds += x.Seconds
}

// Plus returns c with the counts of x added.
func (c CalleeRow) Plus(x *CalleeRow) CalleeRow {
	c.add(x)
	return c
}

// mergeCallees adds up the rows of the same callee, and sorts the result by ID.
func mergeCallees(rows []CalleeRow) []CalleeRow {
	slices.SortStableFunc(rows, func(a, b CalleeRow) int { return cmp.Compare(a.ID, b.ID) })
	merged := rows[:0]
	for _, row := range rows {
		if n := len(merged); n > 0 && merged[n-1].ID == row.ID {
			sum := &merged[n-1]
			sum.add(&row)
			sum.AuthID = cmp.Or(sum.AuthID, row.AuthID)
			sum.Node = cmp.Or(sum.Node, row.Node)
		} else {
			merged = append(merged, row)
		}
	}
	return merged
}

var calleeRankings = []func(*CalleeRow) float64{(*CalleeRow).MeanSeconds, (*CalleeRow).FailedShare}

// keepWorstCallees returns the slowest and the most failing callees, and sums up the others in the
// row with the ID 0.
func keepWorstCallees(rows []CalleeRow) []CalleeRow {
	if len(rows) <= 2*MaxListedCallees+1 {
		return rows
	}
	individualRows := slices.DeleteFunc(slices.Clone(rows), func(c CalleeRow) bool { return c.ID == 0 })
	selected := topRows(individualRows, MaxListedCallees, calleeRankings)

	var others CalleeRow
	for i := range rows {
		if !slices.ContainsFunc(selected, func(c CalleeRow) bool { return c.ID == rows[i].ID }) {
			others.add(&rows[i])
		}
	}
	return append(selected, others)
}

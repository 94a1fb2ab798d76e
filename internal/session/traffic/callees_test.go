package traffic

import (
	"testing"
	"time"
)

func TestCalleesAreBoundedAndKeepAFailingOne(t *testing.T) {
	m := NewMeter(Config{})
	session := uint64(1)
	ref := m.FindProcedure(shop, []byte("p"))
	fail := func() {
		callHandle := ref.BeginCall()
		m.FailCall(callHandle|SharedRegistrationFlag, shop,
			&CallFailure{URI: "app.error", Text: "no", Caller: 9, Callee: Callee{Session: 1}})
		m.EndCall(callHandle, 0)
	}
	flood := func() {
		fail()
		for range 10 * MaxTrackedCallees {
			session++
			callHandle := ref.BeginCall()
			m.RecordCalleeSuccess(callHandle|SharedRegistrationFlag, Callee{Session: session}, int64(time.Millisecond))
			m.EndCall(callHandle, int64(time.Millisecond))
		}
	}
	// The runtime occasionally allocates for itself during a run, so the lower of two measurements
	// counts.
	if n := min(testing.AllocsPerRun(1, flood), testing.AllocsPerRun(1, flood)); n > 0 {
		t.Errorf("%v allocations", n)
	}
	r := m.Report(everything, second)
	if n := len(r.Procedures[0].ByCallee); n > MaxTrackedCallees {
		t.Errorf("%d callees are tracked", n)
	}
	r.Trim(1)
	var failed uint64
	for _, c := range r.Procedures[0].ByCallee {
		if c.ID == 1 {
			failed = c.Failed
		}
	}
	if failed != 4 { // each measurement calls flood twice
		t.Errorf("after trimming, the callees are %+v, want callee 1 kept with its 4 failures",
			r.Procedures[0].ByCallee)
	}
	for s := range int64(21) {
		m.StartPeriodIfDue(s * second)
	}
	for e := range m.callees.allEntries {
		t.Fatalf("an idle callee remains: %+v", e)
	}
}

func TestLatestErrorEndsWithItsProcedure(t *testing.T) {
	m := NewMeter(Config{})
	q := &Query{Limit: 1, LatestErrors: true}
	call(&m, "p", 0, "app.error")
	if e := m.Report(q, second).Procedures[0].LatestError; e == nil || e.Age != time.Second {
		t.Fatalf("the latest error is %+v, want one that is a second old", e)
	}
	for s := range int64(21) {
		m.StartPeriodIfDue(s * second)
	}
	call(&m, "p", 0, "")
	if e := m.Report(q, 21*second).Procedures[0].LatestError; e != nil {
		t.Errorf("a reused entry has %+v", e)
	}
}

func TestIgnoredErrorsCountOnlyInReports(t *testing.T) {
	m := NewMeter(Config{IgnoredErrors: []string{"app.not_found"}})
	for range 10 {
		call(&m, "p", 0, "app.not_found")
	}
	if o := m.RecentCallOutcomes(); AnyProcedureFailing(o) || WorstOutcomes(o).Errors > 0 ||
		m.Report(everything, second).Procedures[0].Failed != 10 {
		t.Errorf("10 ignored errors gave the outcomes %+v, want them counted only in the report", o)
	}
	for range 5 {
		call(&m, "p", 0, "app.broken")
	}
	if o := WorstOutcomes(m.RecentCallOutcomes()); o.Errors != 5 || o.Calls != 15 {
		t.Errorf("after 5 real errors, the worst outcomes are %+v, want 5 errors in 15 calls", o)
	}
}

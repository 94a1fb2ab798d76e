package safety

import (
	"bytes"
	"slices"
	"testing"
)

func TestLateCallersShareTheNextRun(t *testing.T) {
	var runs []func([]Finding)
	var results []string
	task := SharedTask{Run: func(done func([]Finding)) { runs = append(runs, done) }, Overdue: Finding{Text: "overdue"}}
	await := func() { task.Await(1, func(f []Finding) { results = append(results, Describe(f)) }) }
	for range 3 {
		await()
	}
	runs[0]([]Finding{{Text: "first"}})
	await()
	runs[1]([]Finding{{Text: "second"}})
	task.Tick(task.WakeAt())
	runs[2](nil)
	if want := []string{"first", "second", "second", "overdue"}; !slices.Equal(results, want) || len(runs) != 3 {
		t.Errorf("%d runs had the results %q, want %q", len(runs), results, want)
	}
}

func TestSmallNodeThatEvictsDoesNotExemptALargerOne(t *testing.T) {
	for evictingLimit, wantSafe := range map[int64]bool{99: false, 100: true} {
		v := Evaluate([]Report{
			{
				Node: "a",
				Budgets: []Budget{
					{LimitBytes: evictingLimit, EvictsRoutinely: true, AddedBytes: map[string]int64{"b": 30}},
				},
			},
			{Node: "b", Budgets: []Budget{{LimitBytes: 100, UsedBytes: 80}}},
		}, Options{})
		if v.IsSafe() != wantSafe {
			t.Errorf("with a limit of %d, the obstacles are %q", evictingLimit, v)
		}
	}
}

func FuzzReport(f *testing.F) {
	f.Add([]byte(`{"findings":[{"kind":"of a later release","text":"x"}],"budgets":[{"limit":1,"added":{"a":2}}]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		r, ok := ParseReport("a", b)
		v := Evaluate([]Report{r}, Options{})
		if ok && v.IsSafe() && slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Kind != Note }) {
			t.Errorf("an obstacle of %+v is ignored", r)
		}
	})
}

func FuzzRequest(f *testing.F) {
	f.Add(Request{StepCommit, 1}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if q, ok := ParseRequest(b); ok && !bytes.HasPrefix(b, q.Encode()[:9]) {
			t.Errorf("%x is decoded as %+v", b, q)
		}
	})
}

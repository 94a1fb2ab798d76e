package integration

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/ops/telemetry"
	"kleeblatt/internal/session/traffic"
	"kleeblatt/internal/testing/simnode/simtest"
)

// sharedProcedure has a callee on each of three nodes, and a caller on the first two.
type sharedProcedure struct {
	*simtest.TenantWorld
	callers, callees []*simtest.Tenant
	requests         int
}

func newSharedProcedure(t *testing.T) *sharedProcedure {
	w := &sharedProcedure{TenantWorld: simtest.NewTenantWorld(t, nil, "a", "b", "c")}
	for node := range 3 {
		callee := w.Join(node, "realm1")
		callee.Must("[65,", `[64,1,{"invoke":"roundrobin"},"p"]`)
		w.callees = append(w.callees, callee)
	}
	w.callers = []*simtest.Tenant{w.Join(0, "realm1"), w.Join(1, "realm1")}
	return w
}

// play sends each callee eight calls. The first two respond at once, and last handles those of the
// callee on node c.
func (p *sharedProcedure) play(options string, last func(*simtest.Tenant)) admin.Traffic {
	for range 4 {
		for range 3 {
			p.requests++
			for _, c := range p.callers {
				c.Request(`[48,%d,%s,"p"]`, p.requests, options)
			}
		}
		respond(p.callees[0], yield)
		respond(p.callees[1], yield)
		last(p.callees[2])
	}
	v, _ := sampleTraffic(p.World, traffic.Query{Limit: 10, LatestErrors: true})
	return v
}

func TestFindingNamesTheCalleeOnAnotherNode(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		options, reply string
		delay          time.Duration
		want           string // behind the callee's name
	}{
		"failing":    {"{}", `[8,68,%d,{},"app.error"]`, 0, "fails 100 %, while the other callees fail 0 %"},
		"timing out": {`{"timeout":50}`, "", 100 * time.Millisecond, "fails 100 %, while"},
		"slow":       {"{}", yield, 300 * time.Millisecond, "averages 300 ms, while the other callees average 0.1 ms"},
		"stuck":      {"{}", "", time.Second, "averages at least 2.5 s, while"},
		"healthy":    {"{}", yield, 0, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := newSharedProcedure(t)
			v := w.play(c.options, func(callee *simtest.Tenant) {
				w.Advance(c.delay)
				if c.reply != "" {
					respond(callee, c.reply)
				}
			})
			callee := rowOf(t, v.Sessions, func(s admin.SessionTraffic) bool { return s.Node == "c" })
			var calls []uint64
			for _, row := range v.Procedures[0].ByCallee {
				calls = append(calls, uint64(row.Calls))
			}
			slices.Sort(calls)
			fewest := uint64(8)
			if name == "timing out" { // the last round skips that callee
				fewest = 6
			}
			if len(calls) != 3 || calls[0] != fewest || calls[0]+calls[1]+calls[2] != 24 {
				t.Errorf("the calls by callee are %+v, want 24 over 3 callees, with a minimum of %d",
					v.Procedures[0].ByCallee, fewest)
			}
			want := fmt.Sprintf("; callee %s (session %d on c) %s", callee.AuthID, callee.ID, c.want)
			if len(v.Findings) != min(len(c.want), 1) ||
				(c.want != "" &&
					(!strings.Contains(v.Findings[0].Text, want) || v.Findings[0].Session != fmt.Sprint(callee.ID))) {
				t.Errorf("%+v, want %q", v.Findings, want)
			}
		})
	}
}

func TestLatestErrorIsSentOnlyOnRequest(t *testing.T) {
	t.Parallel()
	w := newSharedProcedure(t)
	w.play("{}", func(callee *simtest.Tenant) { respond(callee, `[8,68,%d,{},"app.old",["earlier"]]`) })
	w.Advance(time.Second)
	for i := range 3 {
		w.callers[1].Request(`[48,%d,{},"p"]`, 100+i)
	}
	respond(w.callees[2], `[8,68,%d,{},"app.error",["secret `+strings.Repeat("é", 1000)+`"]]`)

	v, _ := sampleTraffic(w.World, traffic.Query{Limit: 10, LatestErrors: true})
	e := v.Findings[0].LatestError
	if e == nil || e != v.Procedures[0].LatestError || e.URI != "app.error" || e.Caller.Node != "b" ||
		e.Caller.AuthID == "" || e.Callee.Node != "c" {
		t.Fatalf("the finding's latest error is %+v, want the procedure's app.error, from c to a named caller on b", e)
	}
	if !strings.HasPrefix(e.Text, "secret é") || !strings.HasSuffix(e.Text, "é…") ||
		len(e.Text) > traffic.MaxErrorTextBytes {
		t.Errorf("%d bytes: %q", len(e.Text), e.Text)
	}
	v, _ = sampleTraffic(w.World, traffic.Query{Limit: 10})
	if b, _ := json.Marshal(v); strings.Contains(string(b), "secret") || strings.Contains(string(b), "latest_error") {
		t.Errorf("the view includes the latest error without a request for it: %s", b)
	}
}

func TestCalleeThresholds(t *testing.T) {
	failing := func(n int, calls, failed uint64) (rows []traffic.CalleeRow) {
		for range n {
			rows = append(rows, traffic.CalleeRow{TimedCalls: calls - failed, Failed: failed})
		}
		return rows
	}
	taking := func(n int, calls uint64, each time.Duration) (rows []traffic.CalleeRow) {
		for range n {
			row := traffic.CalleeRow{TimedCalls: calls, Seconds: float64(calls) * each.Seconds()}
			if each > 100*time.Millisecond {
				row.SlowCalls = calls
			}
			rows = append(rows, row)
		}
		return rows
	}
	for _, c := range []struct {
		name string
		a, b []traffic.CalleeRow
		want string // "" if no callee is named
	}{
		{
			"one of 200 fails", failing(199, 10, 0), failing(1, 10, 10),
			"callee session 200 fails 100 %, while the other callees fail 0 %",
		},
		{"two of three fail", failing(1, 10, 0), failing(2, 10, 10), "fails 100 %, callee session"},
		{"many fail", failing(5, 10, 0), failing(5, 10, 10), "2 more like them"},
		{"all fail", failing(1, 20, 9), failing(1, 20, 12), ""},
		{"an unlucky callee", append(failing(75, 10, 0), failing(24, 10, 1)...), failing(1, 10, 3), ""},
		{"a few errors", failing(1, 1000, 0), failing(1, 1000, 20), ""},
		{"the only callee with calls", nil, failing(1, 10, 10), ""},
		{
			"one of 200 is slow", taking(199, 10, time.Millisecond), taking(1, 10, time.Second),
			"callee session 200 averages 1.0 s",
		},
		{"all are slow", taking(1, 10, time.Second), taking(1, 10, 2*time.Second), ""},
		{"slower, but fast", taking(1, 10, time.Millisecond), taking(1, 10, 20*time.Millisecond), ""},
		{"one slow call", taking(1, 10, time.Millisecond), taking(1, 1, time.Second), ""},
		{"quick failures do not make others slow", failing(1, 1, 1), taking(1, 10, time.Second), ""},
	} {
		p := traffic.ProcedureRow{ByCallee: append(c.a, c.b...)}
		for i := range p.ByCallee {
			p.ByCallee[i].ID = uint64(i + 1)
		}
		encoded, _ := json.Marshal(traffic.Report{Procedures: []traffic.ProcedureRow{p}})
		v := telemetry.MergeTrafficReports([]telemetry.NodeReport{{EncodedReport: encoded}}, traffic.Query{Limit: 10},
			time.Time{})
		if len(v.Findings) != min(len(c.want), 1) || (c.want != "" && !strings.Contains(v.Findings[0].Text, c.want)) {
			t.Errorf("%s: %+v, want %q", c.name, v.Findings, c.want)
		}
		if n := len(v.Procedures[0].ByCallee); n > 2*traffic.MaxListedCallees+1 {
			t.Errorf("%s: %d rows", c.name, n)
		}
	}
}

func TestOverviewAndProcedureHaveTheSameLatency(t *testing.T) {
	t.Parallel()
	w := simtest.NewTenantWorld(t, nil, "a")
	caller := w.Join(0, "realm1")
	callee := w.Join(0, "realm1")
	callee.Must("[65,", `[64,1,{},"p"]`)
	for i := range 3 {
		caller.Request(`[48,%d,{},"p"]`, i+1)
		w.Advance(1100 * time.Millisecond) // in the Prometheus histogram, this is in the bucket up to 2.5 s
		respond(callee, yield)
	}
	var s telemetry.Sample
	for _, l := range w.Nodes[0].Loops {
		s.Workers = append(s.Workers, telemetry.WorkerSample{Traffic: l.Worker().SampleTraffic(w.Now)})
	}
	v, _ := sampleTraffic(w.World, traffic.Query{Limit: 5})
	if got := float64(s.CallP99()) / float64(time.Millisecond); got != v.Procedures[0].P99 {
		t.Errorf("the node has %v ms, and its only procedure %v ms", got, v.Procedures[0].P99)
	}
	wantNear(t, "p99", v.Procedures[0].P99, 1100)
}

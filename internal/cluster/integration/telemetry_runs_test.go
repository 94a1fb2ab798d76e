package integration

import (
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/session/traffic"
	"kleeblatt/internal/testing/simnode/simtest"
)

func TestReadsOfResumableCallsCountUnderThePublicProcedure(t *testing.T) {
	t.Parallel()
	runFailed := func(uri string) string {
		return `[8,68,%d,{},"kleeblatt.error.run_failed",[3,"` + uri + `",["out of tokens"],{}]]`
	}
	for name, c := range map[string]struct{ reply, wantFinding string }{
		"waiting":         {"", ""},
		"ended after 3 s": {`[70,%d,{},["more"]]`, ""},
		"canceled":        {runFailed("wamp.error.canceled"), ""},
		"failed":          {runFailed("ai.error.quota"), "ai.answer fails 100 % of its calls with ai.error.quota"},
		"malformed": {
			`[8,68,%d,{},"kleeblatt.error.run_failed",[3,4]]`,
			"ai.answer fails 100 % of its calls with kleeblatt.error.run_failed",
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := simtest.NewTenantWorld(t, nil, "a", "b")
			callee := w.Join(0, "realm1")
			caller := w.Join(1, "realm1")
			callee.Must("[65,", `[64,1,{},"kleeblatt.run.ai.answer.n1"]`)
			callee.Must("[65,", `[64,2,{},"ai.answer"]`)
			for i := range 10 {
				caller.Request(`[48,%d,{"receive_progress":true},"kleeblatt.run.ai.answer.n1",["read","id",0,1000]]`,
					i+1)
			}
			w.Advance(3 * time.Second)
			if c.reply != "" {
				respond(callee, c.reply)
			}
			v, _ := sampleTraffic(w.World, traffic.Query{Limit: 10, LatestErrors: true})
			if len(v.Procedures) != 1 || v.Procedures[0].URI != "ai.answer" || v.Procedures[0].Calls == 0 ||
				v.Procedures[0].InFlight != 0 {
				t.Fatalf("the procedures are %+v, want only ai.answer, with calls and none in flight", v.Procedures)
			}
			var findings []string
			for _, f := range v.Findings {
				findings = append(findings, f.Text)
			}
			if got := strings.Join(findings, "\n"); got != c.wantFinding {
				t.Errorf("the findings are %q, want %q", got, c.wantFinding)
			}
			if e := v.Procedures[0].LatestError; name == "failed" && (e == nil || e.Text != "out of tokens") {
				t.Errorf("the latest error is %+v", e)
			}
		})
	}
}

func TestFewFailedReadsAreNoFinding(t *testing.T) {
	t.Parallel()
	w := simtest.NewTenantWorld(t, nil, "a")
	callee := w.Join(0, "realm1")
	caller := w.Join(0, "realm1")
	callee.Must("[65,", `[64,1,{},"kleeblatt.run.ai.answer.n1"]`)
	for i := range 100 {
		caller.Request(`[48,%d,{},"kleeblatt.run.ai.answer.n1"]`, i+1)
		if i < 3 {
			respond(callee, `[8,68,%d,{},"kleeblatt.error.run_lost"]`)
		} else {
			respond(callee, yield)
		}
	}
	w.Advance(time.Second)
	if v, _ := sampleTraffic(w.World, traffic.Query{Limit: 10}); len(v.Findings) != 0 || v.Procedures[0].Errors == 0 {
		t.Errorf("3 failed reads of 100 gave the findings %+v and procedures %+v, want errors but no finding",
			v.Findings, v.Procedures)
	}
}

package worker_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// The levels of worker.InOutboxPressure.
const outboxDrained, outboxHalfFull, outboxFull, outboxDraining = 0, 1, 2, 3

// download is a call with progressive results whose caller's outbox is half full.
type download struct {
	*routertest.Cluster
	caller, callee, other *routertest.Client
}

// eachDownload runs a test with the callee on the caller's worker, on another worker and on another
// node.
func eachDownload(t *testing.T, test func(t *testing.T, d *download)) {
	for name, at := range map[string][2]int{"worker": {0, 0}, "node": {0, 1}, "cluster": {1, 1}} {
		t.Run(name, func(t *testing.T) {
			c := routertest.New(t, 2, 2, 0, session.Limits{})
			d := &download{
				c, c.Join("caller", 0, 0, wamp.JSON), c.Join("callee", at[0], at[1], wamp.JSON),
				c.Join("other", 0, 0, wamp.JSON),
			}
			c.SendAndSettle(d.callee, `[64,1,{},"a.b"]`)
			c.SendAndSettle(d.caller, `[48,1,{"receive_progress":true,"timeout":500},"a.b"]`)
			d.report(outboxHalfFull)
			d.yield()
			if !d.callee.Paused {
				t.Fatal("the callee is not paused")
			}
			test(t, d)
			if d.callee.Paused || d.callee.Closed || d.caller.Closed {
				t.Errorf("the callee got %q, and the caller %q", d.callee.Received, d.caller.Received)
			}
		})
	}
}

func (d *download) yield() { d.SendAndSettle(d.callee, `[70,1,{"progress":true},["part"]]`) }

func (d *download) report(level uint8) {
	d.caller.Node.Feed(0, worker.Input{Kind: worker.InOutboxPressure, Conn: d.caller.ID, Level: level})
	d.Settle()
}

// pass advances the time until the callee is resumed, and returns how long that took.
func (d *download) pass(limit time.Duration, reads bool) (passed time.Duration) {
	for ; passed < limit && d.callee.Paused; passed += 10 * time.Millisecond {
		d.Now += int64(10 * time.Millisecond)
		if reads {
			d.report(outboxDraining)
		}
		d.FeedAllWorkers(worker.Input{Kind: worker.InTick})
		d.Settle()
	}
	return passed
}

func (d *download) wantCanceled(t *testing.T, cause string) {
	t.Helper()
	if last := d.caller.Received[len(d.caller.Received)-1]; !strings.Contains(last, wamp.ErrCanceled) ||
		!strings.Contains(last, cause) {
		t.Errorf("the caller got %s", last)
	}
	if !slices.ContainsFunc(d.callee.Received, func(m string) bool { return strings.HasPrefix(m, "[69,1,") }) {
		t.Errorf("the callee was not interrupted: %q", d.callee.Received)
	}
}

func TestCalleeWaitsForItsOnlyCaller(t *testing.T) {
	eachDownload(t, func(t *testing.T, d *download) {
		d.SendAndSettle(d.caller, `[48,2,{},"a.b"]`)
		if passed := d.pass(5*time.Second, true); passed < 5*time.Second {
			t.Errorf("the pause ended after %v", passed)
		}
		d.report(outboxDrained)
		d.SendAndSettle(d.callee, `[70,1,{},["end"]]`)
		expectMessages(t, d.caller, "part", "end")
	})
}

func TestSlowCallerPausesSharedCalleeForOneSecond(t *testing.T) {
	eachDownload(t, func(t *testing.T, d *download) {
		d.pass(3*time.Second, true) // no other caller waits yet
		d.SendAndSettle(d.other, `[48,1,{},"a.b"]`)
		paused := d.pass(600*time.Millisecond, true)
		d.report(outboxDrained)
		d.report(outboxHalfFull)
		d.yield()
		paused += d.pass(5*time.Second, true)
		if paused < 900*time.Millisecond || paused > time.Second {
			t.Errorf("the other caller waited for %v", paused)
		}
		d.wantCanceled(t, "other callers")
		d.SendAndSettle(d.callee, `[70,2,{},["done"]]`)
		expectMessages(t, d.other, "done")
	})
}

func TestStuckCallerLosesItsCall(t *testing.T) {
	eachDownload(t, func(t *testing.T, d *download) {
		if passed := d.pass(5*time.Second, false); passed < 2*time.Second || passed > 2100*time.Millisecond {
			t.Errorf("the pause ended after %v", passed)
		}
		d.wantCanceled(t, "stopped reading")
	})
}

func TestCalleeResumesWhenPacedCallEnds(t *testing.T) {
	for _, mode := range []string{"kill", "killnowait", "skip"} {
		eachDownload(t, func(t *testing.T, d *download) {
			d.SendAndSettle(d.caller, fmt.Sprintf(`[49,1,{"mode":%q}]`, mode))
			d.pass(100*time.Millisecond, true)
		})
	}
}

func TestRejectedProgressiveResult(t *testing.T) {
	for _, overtaken := range []bool{false, true} {
		b := routertest.NewBench(t, 1)
		callee, _ := b.Join(wamp.JSON, `[64,1,{},"a.b"]`)
		caller, _ := b.Join(wamp.JSON, `[48,1,{"receive_progress":true},"a.b"]`)
		b.Step(worker.Input{Kind: worker.InOutboxPressure, Conn: caller, Level: outboxHalfFull})
		part := []byte(`[70,1,{"progress":true},["part"]]`)
		token := b.FeedMessage(callee, part)[0].Token
		if overtaken {
			b.FeedMessage(callee, part)
		}
		fx := b.Step(worker.Input{Kind: worker.InOutboxPressure, Conn: caller, Level: outboxFull, Token: token})
		reset := slices.ContainsFunc(fx, func(e session.Effect) bool { return e.Kind == session.FxResetConnection })
		if reset != overtaken || (!overtaken && !strings.Contains(string(fx[0].Bytes), "limits.outbox")) {
			t.Errorf("overtaken %v: reset %v, first message %s", overtaken, reset, fx[0].Bytes)
		}
	}
}

// lastSent returns the last message among the effects.
func lastSent(fx []session.Effect) (msg string) {
	for _, e := range fx {
		if e.Kind == session.FxSend {
			msg = string(e.Bytes)
		}
	}
	return msg
}

func TestStoredCallDataHasAReserve(t *testing.T) {
	t.Parallel()
	b := routertest.NewBench(t, 1)
	b.HelloDetails = `{"roles":{"caller":{},"callee":{"features":{"call_reroute":true}}}}`
	refusals := func() uint64 { return b.Worker.Stats().Limited[route.LimitCallData] }
	sink, _ := b.Join(wamp.JSON, `[64,1,{},"a.b"]`)
	eve, _ := b.Join(wamp.JSON)
	payload := strings.Repeat("x", 250<<10)
	fill := func() (calls int) {
		for before := refusals(); refusals() == before && calls < 200; calls++ {
			b.FeedMessage(eve, fmt.Appendf(nil, `[48,%d,{},"a.b",["%s"]]`, calls+1, payload))
		}
		return calls
	}
	calls := fill()
	if calls*len(payload) < 32<<20 || refusals() != 1 {
		t.Errorf("the only user stored %d calls", calls)
	}
	first, _ := b.JoinRealm("r2", wamp.JSON, `[64,1,{"invoke":"first"},"a.b"]`)
	b.JoinRealm("r2", wamp.JSON, `[64,1,{"invoke":"first"},"a.b"]`)
	b.JoinRealm("r2", wamp.JSON, `[48,1,{},"a.b",["`+payload+`"]]`)
	if got := lastSent(b.FeedMessage(first, []byte(`[8,68,1,{},"wamp.error.unavailable"]`))); !strings.HasPrefix(got,
		"[68,") {
		t.Errorf("the call of another realm was not rerouted: %.200s", got)
	}
	for i := range calls {
		b.FeedMessage(sink, fmt.Appendf(nil, `[70,%d,{}]`, i+1))
	}
	if again := fill(); again < calls-2 {
		t.Errorf("%d calls were stored at first, and %d after these had ended", calls, again)
	}
}

func TestProgressiveCallsHaveAReserve(t *testing.T) {
	t.Parallel()
	b := routertest.NewBench(t, 1)
	const features = `{"features":{"progressive_call_invocations":true,"call_canceling":true,"payload_passthru_mode":true}}`
	b.HelloDetails = `{"roles":{"caller":` + features + `,"callee":` + features + `}}`
	call := func(c session.Conn, id int) bool {
		return strings.HasPrefix(
			lastSent(b.FeedMessage(c, fmt.Appendf(nil, `[48,%d,{"progress":true,"x_long":"%s"},"a.b",["x"]]`,
				id, strings.Repeat("x", 8000)))), "[68,")
	}
	b.Join(wamp.JSON, `[64,1,{},"a.b"]`)
	b.JoinRealm("r2", wamp.JSON, `[64,1,{},"a.b"]`)
	var sessions []session.Conn
	for full := false; !full && len(sessions) < 200; {
		c, _ := b.Join(wamp.JSON)
		sessions = append(sessions, c)
		for id := 1; id <= 32; id++ {
			full = !call(c, id)
		}
	}
	if bob, _ := b.JoinRealm("r2", wamp.JSON); len(sessions) < 128 || len(sessions) == 200 || !call(bob, 1) {
		t.Errorf("after %d sessions of one realm, the call of another realm failed", len(sessions))
	}
	b.Step(worker.Input{Kind: worker.InClosed, Conn: sessions[0]})
	if c, _ := b.Join(wamp.JSON); !call(c, 1) {
		t.Error("the calls of a closed session are still charged")
	}
}

func TestTruncatedMessageIsRefused(t *testing.T) {
	b := routertest.NewBench(t, 1)
	c, _ := b.JoinRealm("small", wamp.JSON)
	if limit := b.Worker.MessageLimit(c); limit != 1000 {
		t.Errorf("the limit is %d", limit)
	}
	for _, x := range [][2]string{{`[48,7,{},"a.b",["xx`, `[8,48,7,`}, {`[48,8,{"a":"xx`, `[3,`}} {
		got := lastSent(b.Step(worker.Input{Kind: worker.InOversizedMessage, Conn: c, Bytes: []byte(x[0])}))
		if !strings.HasPrefix(got, x[1]) || !strings.Contains(got, wamp.ErrPayloadSizeExceeded) {
			t.Errorf("%s got %s", x[0], got)
		}
	}
}

func TestInflationCountsAgainstTheRate(t *testing.T) {
	b := routertest.NewBench(t, 1)
	c, _ := b.JoinRealm("rated", wamp.JSON)
	b.Step(worker.Input{Kind: worker.InMessageDecompressed, Conn: c, ID: 50})
	b.FeedMessage(c, []byte(`[16,1,{},"a.b"]`))
	if n := b.Worker.Stats().Throttled; n != 1 {
		t.Errorf("the session was throttled %d times", n)
	}
}

package worker_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// The ways in which a test's callee ends an invocation. %[1]d is the invocation, and %[2]d the
// call.
const (
	succeeds     = `[70,%[1]d,{}]`
	throws       = `[8,68,%[1]d,{},"wamp.error.runtime_error"]`
	declines     = `[8,68,%[1]d,{},"wamp.error.unavailable"]`
	callerQuits  = `[49,%[2]d,{}]`
	keepsRunning = ""
)

// replicas is a shared procedure whose callees are spread over two nodes of two workers.
type replicas struct {
	*routertest.Cluster
	caller      *routertest.Client
	callees     []*routertest.Client
	behaviors   []string
	invocations []int // by callee
	calls       int
}

func newReplicas(t *testing.T, options string, behaviors ...string) *replicas {
	r := &replicas{Cluster: routertest.New(t, 2, 2, 0, session.Limits{}), behaviors: behaviors}
	r.invocations = make([]int, len(behaviors))
	r.caller = r.Join("caller", 0, 0, wamp.JSON)
	for i := range behaviors {
		callee := r.Connect("callee", i%2, i/2%2, wamp.JSON, 0)
		hello := routertest.CancelAndProgressFeatures
		if behaviors[i] == declines {
			hello = routertest.EveryFeature // includes call_reroute
		}
		r.SendAndSettle(callee, `[1,"r",`+hello+`]`, `[64,1,`+options+`,"p.q"]`)
		callee.Received = nil
		r.callees = append(r.callees, callee)
	}

	t.Cleanup(func() {
		r.DisconnectAll()
		r.ExpectNoStateLeft()
	})
	return r
}

// call makes a call, and lets the callees act until nothing more happens. It returns the callees
// that were invoked, in order, and the caller's final response.
func (r *replicas) call(options string) (invoked []int, response string) {
	r.calls++
	r.caller.Received = nil
	r.SendAndSettle(r.caller, fmt.Sprintf(`[48,%d,%s,"p.q"]`, r.calls, options))

	for {
		i := slices.IndexFunc(r.callees, func(c *routertest.Client) bool {
			return len(c.Received) > 0 && strings.HasPrefix(c.Received[0], "[68,")
		})
		if i < 0 {
			return invoked, strings.Join(r.caller.Received, "\n")
		}

		invoked = append(invoked, i)
		r.invocations[i]++
		for message := range strings.Lines(r.behaviors[i]) {
			sender := r.callees[i]
			if strings.HasPrefix(message, "[49,") {
				sender = r.caller
			}
			r.SendAndSettle(sender, fmt.Sprintf(message, r.invocations[i], r.calls))
		}
		r.callees[i].Received = nil
	}
}

// share makes n calls, and returns how many of them each callee got. Each must run exactly once.
func (r *replicas) share(n int, options string) []int {
	r.T.Helper()
	got := make([]int, len(r.callees))
	for range n {
		invoked, response := r.call(options)
		if len(invoked) != 1 || strings.Contains(response, "\n") {
			r.T.Fatalf("call %d ran in the callees %v, and got %q", r.calls, invoked, response)
		}
		got[invoked[0]]++
	}
	return got
}

func TestWhichOutcomesMakeCallsSkipACallee(t *testing.T) {
	const roundRobin = `{"invoke":"roundrobin"}`
	const limited = `{"invoke":"roundrobin","concurrency":1,"x_late_response":true}`
	const progress = `[70,%[1]d,{"progress":true}]`
	const timeout = `[8,68,%[1]d,{},"wamp.error.timeout"]`
	for name, c := range map[string]struct {
		options, behavior string
		want              int // of 60 calls to two callees
	}{
		"runtime_error":           {roundRobin, throws, 5},
		"unavailable":             {roundRobin, declines + "\n", 5},
		"canceled":                {roundRobin, `[8,68,%[1]d,{},"wamp.error.canceled"]`, 5},
		"no response":             {roundRobin, callerQuits, 5},
		"late results":            {roundRobin, callerQuits + "\n" + succeeds, 5},
		"late results, held":      {limited, callerQuits + "\n" + succeeds, 5},
		"kill counts once":        {roundRobin, `[49,%[2]d,{"mode":"kill"}]` + "\n" + throws, 5},
		"random":                  {`{"invoke":"random"}`, throws, 5},
		"application error":       {roundRobin, `[8,68,%[1]d,{},"app.not_found"]`, 30},
		"timeout of another call": {roundRobin, timeout, 30},
		"canceled after progress": {roundRobin, progress + "\n" + callerQuits, 30},
		"first":                   {`{"invoke":"first"}`, throws, 60},
	} {
		t.Run(name, func(t *testing.T) {
			r := newReplicas(t, c.options, c.behavior, succeeds)
			if got := r.share(60, "{}"); got[0] != c.want {
				t.Errorf("the callees got %v calls, want %d for the first", got, c.want)
			}
		})
	}
}

// Healthy callees share the calls of failing ones evenly. If all fail, each still gets its share.
func TestSkippingSpreadsCallsEvenly(t *testing.T) {
	const calls = 600
	for _, c := range []struct{ callees, failing int }{{3, 1}, {4, 1}, {4, 3}, {2, 2}, {3, 3}, {4, 4}, {8, 8}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			behaviors := slices.Repeat([]string{succeeds}, c.callees)
			copy(behaviors, slices.Repeat([]string{throws}, c.failing))
			got := newReplicas(t, `{"invoke":"roundrobin"}`, behaviors...).share(calls, "{}")

			sharing := got
			if c.failing < c.callees {
				sharing = got[c.failing:]
				if slices.Max(got[:c.failing]) != 5 {
					t.Errorf("the callees got %v calls, want 5 for the failing ones", got)
				}
			}
			if even := calls / len(sharing); slices.Min(sharing) < even*2/3 || slices.Max(sharing) > even*4/3 {
				t.Errorf("the callees got %v calls", got)
			}
		})
	}
}

func TestSkippedCalleeIsProbedUntilItRecovers(t *testing.T) {
	r := newReplicas(t, `{"invoke":"roundrobin"}`, succeeds, throws)
	r.share(10, "{}")
	for _, step := range []struct {
		wait     time.Duration
		behavior string
		want     int // of 20 calls
	}{
		{4 * time.Second, throws, 0},
		{time.Second, throws, 1},
		{time.Minute, callerQuits, 1},
		{4 * time.Second, succeeds, 0},
		{time.Second, succeeds, 10},
		{0, throws, 5},
	} {
		r.Now += int64(step.wait)
		r.behaviors[1] = step.behavior
		if got := r.share(20, "{}"); got[1] != step.want {
			t.Fatalf("%+v: the callees got %v calls", step, got)
		}
	}
}

func TestCallThatCannotSkipACalleeCountsAsItsProbe(t *testing.T) {
	r := newReplicas(t, `{"invoke":"roundrobin"}`, succeeds, throws)
	r.share(10, "{}")

	r.Now += int64(4 * time.Second)
	for key := 0; r.share(1, fmt.Sprintf(`{"rkey":%d}`, key))[1] == 0; {
		key++
	}

	r.Now += int64(4 * time.Second)
	if got := r.share(20, "{}"); got[1] != 0 {
		t.Errorf("4 s after the callee has failed again, the callees got %v calls", got)
	}
	r.Now += int64(time.Second)
	if got := r.share(20, "{}"); got[1] != 1 {
		t.Errorf("after 5 s, the callees got %v calls", got)
	}
}

// A worker frees its table of registrations when a large one has become empty.
func TestFailuresCountAfterManyRegistrationsHaveGone(t *testing.T) {
	r := newReplicas(t, "")
	large := r.Join("large", 0, 0, wamp.JSON)
	for i := range 5000 {
		r.SendAndSettle(large, fmt.Sprintf(`[64,%d,{},"p.n%[1]d"]`, i+1))
	}
	r.Disconnect(large)
	for range 1000 { // the cleanup takes many steps
		r.Now += int64(time.Millisecond)
		r.FeedAllWorkers(worker.Input{Kind: worker.InTick})
		r.Settle()
	}

	for range 2 {
		callee := r.Join("callee", 0, 0, wamp.JSON)
		r.SendAndSettle(callee, `[64,1,{"invoke":"roundrobin"},"p.q"]`)
		callee.Received = nil
		r.callees = append(r.callees, callee)
	}
	r.behaviors = []string{throws, succeeds}
	r.invocations = make([]int, 2)
	if got := r.share(60, "{}"); got[0] != 5 {
		t.Errorf("the callees got %v calls, want 5 for the failing one", got)
	}
}

func TestSkippedCalleeGetsTheCallsThatNoOtherTakes(t *testing.T) {
	skipSecond := func(t *testing.T, options, first string) *replicas {
		r := newReplicas(t, options, first, throws)
		r.behaviors[0] = succeeds
		r.share(10, "{}")
		r.behaviors[0] = first
		return r
	}

	t.Run("the other is busy", func(t *testing.T) {
		r := skipSecond(t, `{"invoke":"roundrobin","concurrency":1}`, keepsRunning)
		if got := r.share(9, "{}"); got[1] != 8 {
			t.Errorf("the callees got %v calls", got)
		}

		r.behaviors[1] = keepsRunning
		r.share(1, "{}")
		for range 4 {
			invoked, response := r.call("{}")
			if invoked != nil || !strings.Contains(response, "all callees are busy") {
				t.Errorf("the call ran in %v, and got %q", invoked, response)
			}
		}
	})
	t.Run("the other declines, and is not invoked twice", func(t *testing.T) {
		r := skipSecond(t, `{"invoke":"roundrobin"}`, declines)
		r.behaviors[1] = declines
		for range 4 {
			if invoked, response := r.call("{}"); !slices.Equal(invoked, []int{0, 1}) || response == "" {
				t.Errorf("the call ran in %v, and got %q", invoked, response)
			}
		}
	})
	t.Run("the other has left", func(t *testing.T) {
		r := skipSecond(t, `{"invoke":"roundrobin"}`, succeeds)
		r.Disconnect(r.callees[0])
		if got := r.share(4, "{}"); got[1] != 4 {
			t.Errorf("the callees got %v calls", got)
		}
	})
	t.Run("the other is unreachable", func(t *testing.T) {
		r := newReplicas(t, `{"invoke":"roundrobin"}`, throws, succeeds)
		r.share(10, "{}")
		r.FeedPeerState(worker.InNodeLost)
		if got := r.share(4, "{}"); got[0] != 4 {
			t.Errorf("the callees got %v calls", got)
		}
	})
	t.Run("it owns the key", func(t *testing.T) {
		r := skipSecond(t, `{"invoke":"roundrobin"}`, succeeds)
		owned := 0
		for key := range 40 {
			owned += r.share(1, fmt.Sprintf(`{"rkey":%d}`, key))[1]
		}
		if owned < 10 {
			t.Errorf("the failing callee got %d of 40 keys", owned)
		}
	})
}

// One procedure of a process can be broken while its others work.
func TestFailuresCountPerRegistration(t *testing.T) {
	r := newReplicas(t, `{"invoke":"roundrobin"}`, succeeds, throws)
	r.share(10, "{}")
	for _, callee := range r.callees {
		r.SendAndSettle(callee, `[64,2,{"invoke":"roundrobin"},"p.other"]`)
		callee.Received = nil
	}

	r.SendAndSettle(r.caller, `[48,101,{},"p.other"]`, `[48,102,{},"p.other"]`)
	if got := r.callees[1].Received; len(got) != 1 {
		t.Errorf("the callee got %q", got)
	}
}

func TestSickCalleeAllocs(t *testing.T) {
	b := routertest.NewBench(t, 1)
	b.HelloDetails = routertest.EveryFeature
	const register = `[64,1,{"invoke":"roundrobin","concurrency":8,"x_late_response":true},"p.q"]`
	b.Join(wamp.MsgPack, register)
	healthy, _ := b.Join(wamp.MsgPack, register)
	caller, _ := b.Join(wamp.MsgPack)

	call := newNumbered(t, `[48,`+anyNumber+`,{},"p.q",`+routertest.SamplePayloadJSON+`]`)
	cancel := newNumbered(t, `[49,`+anyNumber+`,{"x_timeout":true}]`)
	yield := newNumbered(t, `[70,`+anyNumber+`,{},`+routertest.SamplePayloadJSON+`]`)
	var request, invocation uint64
	callAndTimeOut := func() {
		request++
		b.ExpectEffectKinds(b.FeedMessage(caller, call.at(request)), session.FxSend)
		b.ExpectEffectKinds(b.FeedMessage(caller, cancel.at(request)), session.FxSend, session.FxSend)
	}
	callHealthy := func() {
		request++
		invocation++
		b.ExpectEffectKinds(b.FeedMessage(caller, call.at(request)), session.FxSend)
		b.ExpectEffectKinds(b.FeedMessage(healthy, yield.at(invocation)), session.FxSend)
	}
	for range 5 {
		callAndTimeOut()
		callHealthy()
	}

	b.ExpectNoAllocs("skipping a callee", callHealthy)
	b.ExpectNoAllocs("a timeout and its late response", func() {
		callAndTimeOut()
		invocation++
		b.ExpectEffectKinds(b.FeedMessage(healthy, yield.at(invocation)))
		callHealthy()
	})
}

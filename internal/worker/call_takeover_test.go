package worker_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
)

const ownerOption = `"x_owner":"0123456789abcdef0123456789abcdef"`

// joinAt opens a session on one worker of one node.
func joinAt(c *routertest.Cluster, name string, node, index int) *routertest.Client {
	x := c.Connect(name, node, index, wamp.JSON, 1<<20)
	x.Send(`[1,"r",{"roles":{"caller":{"features":{"call_canceling":true,"progressive_call_invocations":true}},` +
		`"callee":{"features":{"call_canceling":true,"progressive_call_invocations":true}}}}]`)
	c.Settle()
	x.Received = nil
	return x
}

// movingCallee responds to invocations and leaves its session the way a client does in a planned
// move.
type movingCallee struct {
	*routertest.Client
	registered bool
}

func (c *movingCallee) serve(t *testing.T) {
	for len(c.Received) > 0 {
		var m []any
		if err := json.Unmarshal([]byte(c.Received[0]), &m); err != nil {
			t.Fatalf("%s received %s, want a JSON message: %v", c.Name, c.Received[0], err)
		}
		c.Received = c.Received[1:]
		switch kind := wamp.MessageType(m[0].(float64)); {
		case kind == wamp.Registered:
			c.registered = true
		case kind == wamp.Invocation && c.registered:
			c.Send(fmt.Sprintf(`[70,%v,{}]`, m[1]))
		default:
			t.Fatalf("%s got %v", c.Name, m)
		}
	}
}

// TestNoCallFailsInTakeover moves a callee while every worker calls it, with all queues of the
// cluster interleaved at random. The old session ends as soon as the new one is registered.
func TestNoCallFailsInTakeover(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for _, c := range []struct{ options, uri string }{
		{ownerOption, "org.a.b"},
		{ownerOption + `,"x_barrier":1000`, "org.a.b"},
		{ownerOption + `,"invoke":"roundrobin"`, "org.a.b"},
		{ownerOption + `,"invoke":"random"`, "org.a.b"},
		{ownerOption + `,"invoke":"first"`, "org.a.b"},
		{ownerOption + `,"invoke":"last"`, "org.a.b"},
		{ownerOption + `,"match":"prefix"`, "org.a"},
		{ownerOption + `,"match":"wildcard","invoke":"roundrobin"`, "org..b"},
		{`"force_reregister":true`, "org.a.b"},
	} {
		for seed := range uint64(60) {
			moveWhileCalled(t, seed+1, fmt.Sprintf(`[64,1,{%s},%q]`, c.options, c.uri))
		}
	}
}

func moveWhileCalled(t *testing.T, seed uint64, register string) {
	const nodes, workers = 3, 2
	c := routertest.New(t, nodes, workers, seed, session.Limits{})
	random := rand.New(rand.NewPCG(seed, 0))
	c.Now = int64(time.Second)
	var callers []*routertest.Client
	for i := range nodes * workers {
		callers = append(callers, joinAt(c, "caller", i/workers, i%workers))
	}
	old := &movingCallee{Client: joinAt(c, "old", 0, 0)}
	next := &movingCallee{Client: joinAt(c, "new", random.IntN(2), random.IntN(workers))}
	old.Send(register)
	c.Settle()
	calls := 0
	for step := 0; c.Step() || step < 200; step++ {
		if step == 20 {
			next.Send(register)
		}
		if step < 200 && random.IntN(4) == 0 {
			calls++
			callers[random.IntN(len(callers))].Send(fmt.Sprintf(`[48,%d,{},"org.a.b"]`, calls))
		}
		old.serve(t)
		next.serve(t)
		if next.registered {
			c.Disconnect(old.Client)
		}
	}
	for _, x := range callers {
		for _, m := range x.Received {
			calls--
			if !strings.HasPrefix(m, "[50,") {
				t.Fatalf("seed %d, %s: a caller got %s", seed, register, m)
			}
		}
	}
	if calls != 0 || !next.registered {
		t.Fatalf("seed %d, %s: %d calls have no response; registered: %v", seed, register, calls, next.registered)
	}
}

// startTakeover returns a one-node cluster in which calls go to next, which has not got REGISTERED
// yet.
func startTakeover(t *testing.T) (c *routertest.Cluster, old, next, caller *routertest.Client) {
	c = routertest.New(t, 1, 1, 0, session.Limits{})
	old, next, caller = joinAt(c, "old", 0, 0), joinAt(c, "new", 0, 0), joinAt(c, "caller", 0, 0)
	old.Send(`[64,1,{` + ownerOption + `},"org.a"]`)
	c.Settle()
	old.Received = nil
	next.Send(`[64,1,{` + ownerOption + `},"org.a"]`)
	c.Step()
	return c, old, next, caller
}

// expectMessages checks that a client got one message with each of these texts, in order.
func expectMessages(t *testing.T, x *routertest.Client, want ...string) {
	t.Helper()
	got := slices.DeleteFunc(x.Received, func(m string) bool { return m == "paused" || m == "resumed" })
	if !slices.EqualFunc(got, want, strings.Contains) {
		t.Errorf("%s got %.300q, want %q", x.Name, got, want)
	}
}

func TestEarlyCallsFollowRegistered(t *testing.T) {
	t.Parallel()
	c, old, next, caller := startTakeover(t)
	caller.Send(`[48,1,{},"org.a",["canceled"]]`)
	caller.Send(`[48,2,{},"org.a",["killed"]]`)
	caller.Send(`[48,3,{},"org.a",["plain"]]`)
	caller.Send(`[49,1,{"mode":"killnowait"}]`)
	caller.Send(`[49,2,{"mode":"kill"}]`)
	caller.Send(`[48,4,{"progress":true},"org.a",["part 1"]]`)
	caller.Send(`[48,4,{},"org.a",["part 2"]]`)
	c.Settle()
	expectMessages(t, old)
	expectMessages(t, next, "[65,", "plain", "part 1", "part 2")
	expectMessages(t, caller, `[8,48,1,{},"wamp.error.canceled"`, `[8,48,2,{},"wamp.error.canceled"`)
}

func TestAbandonedTakeoverLeavesOldSessionRegistered(t *testing.T) {
	t.Parallel()
	c, old, next, caller := startTakeover(t)
	caller.Send(`[48,1,{},"org.a",["early"]]`)
	c.Disconnect(next)
	c.Settle()
	caller.Send(`[48,2,{},"org.a",["later"]]`)
	c.Settle()
	expectMessages(t, old, "early", "later")
	expectMessages(t, caller)
}

func TestEarlyCallsAreBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	_, _, _, caller := startTakeover(t)
	payload := strings.Repeat("x", 1<<20)
	for i := range 32 {
		caller.Send(fmt.Sprintf(`[48,%d,{},"org.a",[%q]]`, i+1, payload))
	}
	expectMessages(t, caller, `[8,48,32,{},"wamp.error.unavailable"`)
}

package worker_test

import (
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/worker"
)

// The memory of progressive calls is bounded per session. Other sessions are unaffected, and
// finished calls free their share.
func TestProgressiveCallsAreBoundedPerSession(t *testing.T) {
	c := routertest.New(t, 2, 1, 0, session.Limits{})
	open := func(name string, node int) *routertest.Client {
		conn := c.Connect(name, node, 0, wamp.JSON, 0)
		conn.Send(`[1,"r",` + routertest.EveryFeature + `]`)
		c.Settle()
		conn.Received = nil
		return conn
	}
	callee := open("callee", 1)
	caller := open("caller", 0)
	other := open("other", 0)
	c.SendAndSettle(callee, `[64,1,{"match":"prefix"},"p."]`)
	long := strings.Repeat("x", codec.MaxPassthroughBytes-100) // stored, because it is sent with every part
	call := func(id int) string { return fmt.Sprintf(`[48,%d,{"progress":true,"x_long":%q},"p.q"]`, id, long) }
	refused := 0
	const calls = 2*worker.MaxProgressiveSession/codec.MaxPassthroughBytes + 10
	for i := range calls {
		c.SendAndSettle(caller, call(i+1))
	}
	for _, m := range caller.Received {
		if !strings.Contains(m, "wamp.error.unavailable") {
			t.Fatalf("the caller received %s, want only refusals with wamp.error.unavailable", m)
		}
		refused++
	}
	if accepted := len(callee.Received) - 1; accepted+refused != calls || refused < 10 ||
		accepted < worker.MaxProgressiveSession/worker.MaxProgressiveHead {
		t.Errorf("%d progressive calls were accepted, %d refused", accepted, refused)
	}
	c.SendAndSettle(other, call(1))
	if len(other.Received) != 0 {
		t.Errorf("another session's call got %q", other.Received)
	}
	accepted := len(callee.Received) - 2
	for i := range accepted {
		c.SendAndSettle(callee, fmt.Sprintf(`[70,%d,{}]`, i+1))
	}
	caller.Received = nil
	c.SendAndSettle(caller, call(calls+1))
	if len(caller.Received) != 0 {
		t.Errorf("a call after capacity was freed got %q", caller.Received)
	}
}

package worker_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
)

// Many pipelined REGISTERs all succeed in a cluster, and the session is paused while too many are
// pending.
func TestPipelinedRegistersSucceed(t *testing.T) {
	c := routertest.New(t, 2, 2, 0, session.Limits{Waiting: 10})
	a := c.Join("a", 0, 0, wamp.JSON)
	for i := range 100 {
		a.Send(fmt.Sprintf(`[64,%d,{},"p%d"]`, 2*i+1, i))
		a.Send(fmt.Sprintf(`[32,%d,{},"t%d"]`, 2*i+2, i))
	}
	if !a.Paused {
		t.Error("a session with too many pending requests was not paused")
	}
	c.Settle()
	answers := 0
	for _, m := range a.Received {
		if strings.HasPrefix(m, "[65,") || strings.HasPrefix(m, "[33,") {
			answers++
		}
	}
	if answers != 200 || a.Paused || !slices.Contains(a.Received, "resumed") {
		t.Errorf("%d of 200 requests succeed; paused: %v; %q",
			answers, a.Paused, a.Received[max(0, len(a.Received)-3):])
	}
	if n := a.Node.Workers[0].Waiting(); n != 0 {
		t.Errorf("%d sessions still wait", n)
	}
	c.DisconnectAll()
	c.ExpectNoStateLeft()
}

// Requests with x_barrier may wait for their full timeout. They do not pause the session, so their
// number is limited instead.
func TestBarriersDoNotPauseSession(t *testing.T) {
	c := routertest.New(t, 2, 1, 0, session.Limits{Waiting: 10})
	a := c.Join("a", 0, 0, wamp.JSON)
	for i := range 12 {
		a.Send(fmt.Sprintf(`[32,%d,{"x_barrier":1000},"t%d"]`, i+1, i))
	}
	if a.Paused {
		t.Error("a session waits because of its own barriers")
	}
	if len(a.Received) != 2 || !strings.Contains(a.Received[0], wamp.ErrUnavailable) {
		t.Errorf("past the bound: %q", a.Received)
	}
	a.Received = nil
	c.SendAndSettle(a, `[32,13,{"x_barrier":1000},"t"]`)
	if len(a.Received) != 11 {
		t.Errorf("%d responses, want the 10 that waited and the next: %q", len(a.Received), a.Received)
	}
}

// A session that ends with many pending requests leaves no state, and the next session in its slot
// is not paused.
func TestSessionEndsWithPendingRequests(t *testing.T) {
	c := routertest.New(t, 2, 1, 0, session.Limits{Waiting: 10})
	a := c.Join("a", 0, 0, wamp.JSON)
	for i := range 30 {
		a.Send(fmt.Sprintf(`[64,%d,{},"p%d"]`, i+1, i))
	}
	c.Disconnect(a)
	b := c.Join("b", 0, 0, wamp.JSON)
	c.SendAndSettle(b, `[64,1,{},"p1"]`)
	if b.Paused || len(b.Received) != 1 || !strings.HasPrefix(b.Received[0], "[65,1,") {
		t.Errorf("the next session gets %q", b.Received)
	}
	c.DisconnectAll()
	c.ExpectNoStateLeft()
}

package worker_test

import (
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// A large session is cleaned up with a few proposals per step. Entries that other sessions acquire
// meanwhile stay theirs. The session ends after its last entry, as seen from any worker or node,
// and leaves no state.
func TestLargeSessionIsCleanedUpInSteps(t *testing.T) {
	const many = 4 * worker.LeaveStep
	c := routertest.New(t, 2, 2, 0, session.Limits{Subscriptions: 2 * many, Registrations: 2 * many})
	for index := range 2 {
		watcher := c.Join("watcher", 1, 0, wamp.JSON)
		c.SendAndSettle(watcher, `[32,1,{},"wamp.session.on_leave"]`)
		c.SendAndSettle(watcher, `[32,2,{},"wamp.registration.on_unregister"]`)
		a := c.Join("a", 0, index, wamp.JSON)
		b := c.Join("b", 0, index, wamp.JSON)
		for i := range many {
			c.SendAndSettle(a, fmt.Sprintf(`[32,%d,{},"t.n%d"]`, 2*i+1, i))
			c.SendAndSettle(a, fmt.Sprintf(`[64,%d,{},"p.n%d"]`, 2*i+2, i))
		}
		w := c.Nodes[0].Workers[index]
		session := w.SessionOf(a.ID)
		watcher.Received = nil
		b.Received = nil
		steps := 0
		c.Disconnect(a)
		c.SendAndSettle(b, fmt.Sprintf(`[32,1,{},"t.n%d"]`, many-1))
		for ; w.PendingCleanups() > 0; steps++ {
			c.Now += worker.LeaveLook
			for _, n := range c.Nodes {
				for i := range n.Workers {
					n.Feed(i, worker.Input{Kind: worker.InTick})
					if n := n.Workers[i].Proposed(); n > worker.LeaveStep+1 {
						t.Fatalf("%d changes in one step", n)
					}
				}
			}
			c.Settle()
		}
		if steps < 2*many/worker.LeaveStep {
			t.Errorf("%d steps", steps)
		}
		if n := len(watcher.Received); n != many+1 ||
			!strings.Contains(watcher.Received[n-1], fmt.Sprintf("[%d,", session)) ||
			(strings.Contains(watcher.Received[n-1], fmt.Sprintf("[%d,", session)) &&
				strings.Split(watcher.Received[0], ",")[1] == strings.Split(watcher.Received[n-1], ",")[1]) {
			t.Errorf("the watcher got %d events, want %d and then that the session has left", n, many)
		}
		if s := w.Stats(); s.Subscriptions != 1 || s.Registrations != 0 {
			t.Errorf("left: %+v", s)
		}
		b.Received = nil
		c.SendAndSettle(c.Join("d", 1, 1, wamp.JSON), fmt.Sprintf(`[16,1,{},"t.n%d"]`, many-1))
		if len(b.Received) != 1 {
			t.Errorf("the session that subscribed meanwhile got %q", b.Received)
		}
		c.Disconnect(b)
		c.Disconnect(watcher)
	}
}

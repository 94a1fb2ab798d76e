package worker_test

import (
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
)

// A call reaches an available callee on any node, however many are busy or unavailable. It fails
// only if there is none.
func TestCallSkipsBusyAndUnavailableCallees(t *testing.T) {
	const callees = 20
	for _, place := range []struct{ nodes, workers int }{{1, 1}, {1, 2}, {2, 1}, {2, 2}} {
		for _, invoke := range []string{"first", "last", "roundrobin", "random"} {
			t.Run(fmt.Sprintf("%s on %dx%d", invoke, place.nodes, place.workers), func(t *testing.T) {
				c := routertest.New(t, place.nodes, place.workers, 0, session.Limits{})
				a := c.Join("a", 0, 0, wamp.JSON)
				var all []*routertest.Client
				for i := range callees {
					b := c.Connect("b", i%place.nodes, i/place.nodes%place.workers, wamp.JSON, 0)
					c.SendAndSettle(b, `[1,"r",{"roles":{"callee":{"features":{"call_reroute":true}}}}]`,
						fmt.Sprintf(`[64,1,{"invoke":%q,"concurrency":1},"p.busy"]`, invoke),
						fmt.Sprintf(`[64,2,{"invoke":%q},"p.away"]`, invoke))
					b.Received = nil
					all = append(all, b)
				}
				for i := range callees {
					c.SendAndSettle(a, fmt.Sprintf(`[48,%d,{},"p.busy"]`, i+1))
				}
				for i, b := range all {
					if len(b.Received) != 1 {
						t.Errorf("callee %d got %q, want one call", i, b.Received)
					}
				}
				if len(a.Received) != 0 {
					t.Fatalf("calls failed while callees were free: %q", a.Received)
				}
				c.SendAndSettle(a, `[48,100,{},"p.busy"]`)
				if len(a.Received) != 1 ||
					!strings.Contains(a.Received[0], `cannot call \"p.busy\": all callees are busy`) {
					t.Errorf("one call too many: %q", a.Received)
				}

				a.Received = nil
				c.SendAndSettle(a, `[48,101,{},"p.away"]`)
				for range callees {
					if len(a.Received) != 0 {
						t.Fatalf("the call failed while callees were left: %q", a.Received)
					}
					for _, b := range all {
						if len(b.Received) == 2 { // a call of p.away is its second
							b.Received = append(b.Received, "refused")
							c.SendAndSettle(b, `[8,68,2,{},"wamp.error.unavailable"]`)
							break
						}
					}
				}
				if len(a.Received) != 1 || !strings.Contains(a.Received[0], wamp.ErrNoAvailableCallee) {
					t.Errorf("want no_available_callee, got %q", a.Received)
				}
			})
		}
	}
}

package worker_test

import (
	"strings"
	"testing"

	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
)

// With per-topic histories, a reload empties the caches of all realms. That must not make an
// outdated entry of the procedure cache valid again.
func TestCallAfterReloadReachesTheCurrentCallee(t *testing.T) {
	histories := route.TopicHistories{{Match: wamp.Prefix, Pattern: "room.", TopicLimits: route.TopicLimits{Events: 5}}}
	configs := []route.RealmConfig{{Name: "r", TopicHistories: histories}}
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	caller := c.Join("caller", 0, 0, wamp.JSON)
	first := c.Join("first", 0, 0, wamp.JSON)
	second := c.Join("second", 0, 0, wamp.JSON)
	c.SendAndSettle(first, `[64,1,{},"a.b"]`)
	c.Nodes[0].Reload(configs)
	c.SendAndSettle(caller, `[48,1,{},"a.b"]`)
	c.Disconnect(first)
	c.Settle()
	c.SendAndSettle(second, `[64,1,{},"a.b"]`)
	c.Nodes[0].Reload(configs)
	c.SendAndSettle(caller, `[16,2,{},"other.topic"]`)

	caller.Received = nil
	second.Received = nil
	c.SendAndSettle(caller, `[48,3,{},"a.b"]`)
	if len(second.Received) != 1 || !strings.HasPrefix(second.Received[0], "[68,") {
		t.Errorf("the callee got %q, and the caller %q", second.Received, caller.Received)
	}
}

package tables_test

import (
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
)

// Calls reach their callee even if a collision gives the registration different ids on different
// nodes.
func TestCallsWhereIDsCollide(t *testing.T) {
	for _, match := range []wamp.Match{wamp.Exact, wamp.Prefix, wamp.Wildcard} {
		c := routertest.New(t, 2, 1, 0, session.Limits{})
		a := c.Join("a", 0, 0, wamp.JSON)
		b := c.Join("b", 1, 0, wamp.JSON)
		index := c.Nodes[0].Tables
		pattern := map[wamp.Match]string{wamp.Exact: "p.q.r", wamp.Prefix: "p.q", wamp.Wildcard: "p..r"}[match]
		index.Occupy("r", match, pattern)
		c.SendAndSettle(b, fmt.Sprintf(`[64,1,{"match":%q},%q]`, match, pattern))
		b.Received = nil
		c.SendAndSettle(a, `[48,1,{},"p.q.r"]`)
		if index.Collisions() == 0 || len(b.Received) != 1 || !strings.HasPrefix(b.Received[0], "[68,1,") {
			t.Errorf("%v: the caller got %q, the callee %q", match, a.Received, b.Received)
		}
	}
}

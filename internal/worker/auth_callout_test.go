package worker_test

import (
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// Pending logins, however many, leave auth callout capacity for established sessions.
func TestLoginsLeaveCalloutCapacityForSessions(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{Invocations: 3 * worker.MaxCallouts})
	z := c.Connect("z", 0, 0, wamp.JSON, 0)
	a := c.Connect("a", 0, 0, wamp.JSON, 0)
	c.SendAndSettle(z, `[1,"ruled",`+routertest.CancelAndProgressFeatures+`]`,
		`[64,1,{},"com.auth.who"]`, `[64,2,{},"com.auth.ask"]`)
	c.SendAndSettle(a, `[1,"asked",`+routertest.CancelAndProgressFeatures+`]`)
	for i := range worker.MaxCallouts + 1 {
		c.Connect(fmt.Sprint("stranger", i), 0, 0, wamp.JSON, 0).Send(`[1,"dyn",{"roles":{"caller":{}}}]`)
	}
	c.Settle()
	z.Received = nil
	c.SendAndSettle(a, `[48,1,{},"com.other"]`)
	if len(z.Received) != 1 || !strings.Contains(z.Received[0], `"com.other","call"`) {
		t.Errorf("the authorizer got %q, the session %q", z.Received, a.Received)
	}
	c.DisconnectAll()
	c.ExpectNoStateLeft()
	if q := c.Nodes[0].Workers[0].CalloutState(); q != [4]int{} {
		t.Errorf("%d callouts are pending, %d of them for logins, with %d of %d bytes", q[0], q[1], q[2], q[3])
	}
}

// An authorizer response that arrives after a reload is discarded, and the current authorizer is
// called instead.
func TestReloadDiscardsAuthorizerResponsesInFlight(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	z := c.Connect("z", 0, 0, wamp.JSON, 0)
	a := c.Connect("a", 0, 0, wamp.JSON, 0)
	c.SendAndSettle(z, `[1,"ruled",`+routertest.CancelAndProgressFeatures+`]`,
		`[64,1,{},"com.auth.ask"]`, `[64,2,{},"com.auth.new"]`)
	c.SendAndSettle(a, `[1,"asked",`+routertest.CancelAndProgressFeatures+`]`)
	c.SendAndSettle(a, `[48,1,{},"com.other"]`)
	c.Nodes[0].Reload([]route.RealmConfig{{Name: "asked", Roles: map[string]*route.RoleConfig{
		auth.RoleAnonymous: {Authorizer: &route.Authorizer{Procedure: "com.auth.new", Realm: "ruled"}},
	}}})
	a.Received = nil
	c.SendAndSettle(z, `[70,1,{},[{"allow":true,"cache":true}]]`, `[70,2,{},[false]]`)
	if out := strings.Join(a.Received, ""); !strings.Contains(out, `[8,48,1,{},"`+wamp.ErrNotAuthorized) {
		t.Errorf("the session got %q", a.Received)
	}
	z.Received = nil
	c.SendAndSettle(a, `[48,2,{},"com.other"]`)
	if len(z.Received) != 1 {
		t.Errorf("the new authorizer got %q", z.Received)
	}
}

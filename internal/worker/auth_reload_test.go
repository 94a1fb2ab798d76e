package worker_test

import (
	"strings"
	"testing"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// realmWithAuthProcedures returns a realm with the authenticator com.app.who, and a role with the
// authorizer com.app.may.
func realmWithAuthProcedures(t *testing.T, roles map[string]*route.RoleConfig) []route.RealmConfig {
	t.Helper()
	subject, err := auth.NewRealm(auth.RealmConfig{
		Name: "r", Anonymous: true,
		Authenticators: []*auth.Authenticator{{Procedure: "com.app.who", Methods: []string{auth.MethodTicket}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	if roles == nil {
		roles = map[string]*route.RoleConfig{}
	}
	roles["asked"] = &route.RoleConfig{Authorizer: &route.Authorizer{Procedure: "com.app.may"}}
	return []route.RealmConfig{{Name: "r", Auth: subject, Roles: roles}}
}

// When a reload makes a procedure an authenticator or authorizer, callees that could no longer
// register it lose their registration and are notified, under any match policy.
func TestReloadRevokesNewAuthProcedure(t *testing.T) {
	some := routertest.MustCompileRules(auth.Rule{
		URI:   "com.app.",
		Match: wamp.Prefix,
		Allow: auth.ActionsOf(auth.Register),
	}, auth.Rule{URI: "com.app.who", Deny: auth.ActionsOf(auth.Register)})
	ruled := map[string]*route.RoleConfig{auth.RoleAnonymous: {Rules: some}}
	for _, x := range []struct {
		name, options, uri string
		before, roles      map[string]*route.RoleConfig
		keeps              bool
	}{
		{"authenticator", `{}`, "com.app.who", nil, nil, false},
		{"authorizer", `{}`, "com.app.may", nil, nil, false},
		{"prefix", `{"match":"prefix"}`, "com.app", nil, nil, false},
		{"wildcard", `{"match":"wildcard"}`, "com..may", nil, nil, false},
		{"another", `{}`, "com.app.whoever", nil, nil, true},
		{"denied by rules", `{}`, "com.app.who", nil, ruled, false},
		{"allowed by rules", `{}`, "com.app.may", ruled, ruled, true},
	} {
		t.Run(x.name, func(t *testing.T) {
			c := routertest.New(t, 1, 1, 0, session.Limits{})
			c.Nodes[0].Reload([]route.RealmConfig{{Name: "r", Roles: x.before}})
			a := c.Connect("a", 0, 0, wamp.JSON, 0)
			c.SendAndSettle(a, `[1,"r",{"roles":{"callee":{"features":{"registration_revocation":true}}}}]`, `[64,1,`+
				x.options+`,"`+x.uri+`"]`)
			a.Received = nil
			c.Nodes[0].Reload(realmWithAuthProcedures(t, x.roles))
			if notified := len(a.Received) == 1 && strings.HasPrefix(a.Received[0], `[67,0,{`) &&
				strings.Contains(a.Received[0], wamp.ErrNotAuthorized); notified == x.keeps {
				t.Errorf("the callee got %q", a.Received)
			}
			if n := c.Nodes[0].Realms.Get("r").Cell.Load().Dealer.Len(); (n != 0 && !x.keeps) || (n != 1 && x.keeps) {
				t.Errorf("%d procedures are left", n)
			}
		})
	}
}

// A REGISTER of such a procedure that is in flight during the reload is refused.
func TestReloadRefusesPendingAuthProcedure(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	a := c.Join("a", 0, 0, wamp.JSON)
	a.Send(`[64,1,{},"com.app.who"]`)
	c.Nodes[0].Reload(realmWithAuthProcedures(t, nil))
	if len(a.Received) != 1 || !strings.HasPrefix(a.Received[0], `[8,64,1,{},"`+wamp.ErrNotAuthorized) {
		t.Errorf("the callee got %q", a.Received)
	}
	c.DisconnectAll()
	c.ExpectNoStateLeft()
}

// After a reload, sessions count against their new role, so that its limit holds, and no longer
// against the old one.
func TestReloadCountsSessionsUnderNewRole(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	w := c.Nodes[0].Workers[0]
	a := c.Connect("a", 0, 0, wamp.JSON, 0)
	c.SendAndSettle(a, `[1,"r",`+routertest.CancelAndProgressFeatures+`]`)
	realms := c.Nodes[0].Realms
	before := w.RoleOf(a.ID)
	rules, err := auth.NewRules(nil)
	if err != nil {
		t.Fatal(err)
	}
	realms.Reload([]route.RealmConfig{
		{
			Name: "r",
			Roles: map[string]*route.RoleConfig{
				auth.RoleAnonymous: {Rules: rules, Limits: route.SessionLimits{Sessions: 1, MessageBytes: 1000}},
			},
		},
	}, nil, nil)
	c.Nodes[0].Feed(0, worker.Input{Kind: worker.InReloaded})
	now := w.RoleOf(a.ID)
	if before() != 0 || now() != 1 || w.Quotas() != 1 {
		t.Errorf("%d sessions under the old role, %d under the new one, %d quotas", before(), now(), w.Quotas())
	}
	a.Received = nil
	c.SendAndSettle(a, `[48,1,{},"a.b"]`)
	if len(a.Received) != 1 || !strings.Contains(a.Received[0], wamp.ErrNotAuthorized) {
		t.Errorf("a call after the reload got the responses %q, want only not_authorized", a.Received)
	}
	b := c.Connect("b", 0, 0, wamp.JSON, 0)
	c.SendAndSettle(b, `[1,"r",`+routertest.CancelAndProgressFeatures+`]`)
	if len(b.Received) == 0 || !strings.HasPrefix(b.Received[0], "[3,") {
		t.Errorf("one more than the role may have: %q", b.Received)
	}
	c.SendAndSettle(a, `[6,{},"a.b"]`)
	if now() != 0 {
		t.Error("a session that has left is counted")
	}
}

// A reload sends GOODBYE to the sessions of removed users, and aborts logins in progress with a
// retryable error.
func TestReloadEndsSessions(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	hello := `[1,"ruled",{"roles":{"caller":{}},"authmethods":["ticket"],"authid":"boss"}]`
	a := c.Connect("a", 0, 0, wamp.JSON, 0)
	b := c.Connect("b", 0, 0, wamp.JSON, 0)
	guest := c.Connect("guest", 0, 0, wamp.JSON, 0)
	c.SendAndSettle(a, hello, `[5,"sesame",{}]`)
	c.SendAndSettle(b, hello)
	c.SendAndSettle(guest, `[1,"ruled",`+routertest.CancelAndProgressFeatures+`]`)
	a.Received = nil
	b.Received = nil
	guest.Received = nil
	n := c.Nodes[0]
	n.Realms.Reload([]route.RealmConfig{{Name: "ruled"}}, nil, &route.Principals{Anonymous: auth.RoleAnonymous})
	n.Feed(0, worker.Input{Kind: worker.InReloaded})
	c.Settle()
	if len(a.Received) != 1 || !strings.HasPrefix(a.Received[0], "[6,") ||
		!strings.Contains(a.Received[0], wamp.CloseKilled) {
		t.Errorf("the user got %q", a.Received)
	}
	if len(b.Received) != 2 || !strings.HasPrefix(b.Received[0], "[3,") ||
		!strings.Contains(b.Received[0], wamp.ErrUnavailable) {
		t.Errorf("the client that was being challenged got %q", b.Received)
	}
	if len(guest.Received) != 0 {
		t.Errorf("the anonymous client got %q", guest.Received)
	}
	c.DisconnectAll()
	c.ExpectNoStateLeft()
}

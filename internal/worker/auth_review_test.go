package worker_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

const revocable = `[1,"r",{"roles":{"caller":{},"subscriber":{"features":{"subscription_revocation":true}},` +
	`"callee":{"features":{"registration_revocation":true}}}}]`

var allActions = auth.ActionsOf(auth.Call, auth.Register, auth.Publish, auth.Subscribe)

// allowing returns a role that may do everything below these prefixes.
func allowing(prefixes ...string) *route.RoleConfig {
	var rules []auth.Rule
	for _, p := range prefixes {
		rules = append(rules, auth.Rule{URI: p, Match: wamp.Prefix, Allow: allActions})
	}
	return &route.RoleConfig{Rules: routertest.MustCompileRules(rules...)}
}

func realmWith(anonymous *route.RoleConfig) []route.RealmConfig {
	return []route.RealmConfig{{Name: "r", Roles: map[string]*route.RoleConfig{auth.RoleAnonymous: anonymous}}}
}

func joined(c *routertest.Cluster, msgs ...string) *routertest.Client {
	a := c.Connect("a", 0, 0, wamp.JSON, 0)
	c.SendAndSettle(a, msgs...)
	a.Received = nil
	return a
}

func wantOnly(t *testing.T, a *routertest.Client, prefix, text string) {
	t.Helper()
	if len(a.Received) != 1 || !strings.HasPrefix(a.Received[0], prefix) || !strings.Contains(a.Received[0], text) {
		t.Errorf("got %q, want one %s… with %s", a.Received, prefix, text)
	}
}

func TestReloadRevokesGrants(t *testing.T) {
	for _, x := range []struct{ name, request, revoked string }{
		{"subscription", `[32,2,{},"hr.pay"]`, `[35,0,{`},
		{"pattern that is wider than the rule", `[32,2,{"match":"prefix"},"sho"]`, `[35,0,{`},
		{"registration", `[64,2,{},"hr.pay"]`, `[67,0,{`},
	} {
		t.Run(x.name, func(t *testing.T) {
			c := routertest.New(t, 1, 1, 0, session.Limits{})
			modern := joined(c, revocable, `[32,1,{},"shop.sold"]`, x.request)
			plain := joined(c,
				`[1,"r",{"roles":{"subscriber":{},"callee":{}}}]`, strings.Replace(x.request, "hr.pay", "hr.hire", 1))
			other := joined(c, `[1,"r",{"roles":{"subscriber":{},"callee":{}}}]`, `[64,1,{},"shop.buy"]`,
				`[32,2,{},"`+wamp.TopicLarge+`"]`, `[32,3,{},"`+wamp.TopicDrain+`"]`,
				`[32,4,{},"`+wamp.TopicPosition+`"]`)
			c.Nodes[0].Reload(realmWith(allowing("shop.")))
			wantOnly(t, modern, x.revoked, wamp.ErrNotAuthorized)
			wantOnly(t, plain, `[6,`, "does not support")
			if len(other.Received) > 0 {
				t.Errorf("a session within the rules got %q", other.Received)
			}

			c.Nodes[0].Reload(realmWith(allowing("")))
			modern.Received = nil
			joined(c, revocable, `[16,1,{},"hr.pay"]`, `[48,2,{},"hr.pay"]`, `[16,3,{},"shop.sold",["still"]]`)
			wantOnly(t, modern, `[36,`, "still")
			c.DisconnectAll()
			c.ExpectNoStateLeft()
		})
	}
}

func TestReloadRevokesDeniedSessionTopic(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	a := joined(c, revocable, `[32,1,{},"`+wamp.TopicPosition+`"]`, `[32,2,{},"`+wamp.TopicLarge+`"]`)
	c.Nodes[0].Reload(realmWith(&route.RoleConfig{
		Rules: routertest.MustCompileRules(auth.Rule{URI: wamp.TopicLarge, Deny: allActions}),
	}))
	wantOnly(t, a, `[35,0,{`, wamp.ErrNotAuthorized)
}

func TestReloadRefusesRequestsInFlight(t *testing.T) {
	for _, request := range []string{
		`[32,1,{"get_retained":true},"hr.pay"]`, `[32,1,{"x_keep":true},"hr.pay"]`, `[64,1,{},"hr.pay"]`,
	} {
		c := routertest.New(t, 1, 1, 0, session.Limits{})
		a := joined(c, revocable)
		a.Send(request)
		c.Nodes[0].Reload(realmWith(allowing("shop.")))
		wantOnly(t, a, `[8,`, wamp.ErrNotAuthorized)
		c.DisconnectAll()
		c.ExpectNoStateLeft()
	}
}

func TestReloadDiscardsForbiddenTestaments(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	a := joined(c, revocable, `[48,1,{},"wamp.session.add_testament",["hr.pay",["forbidden"],{}]]`,
		`[48,2,{},"wamp.session.add_testament",["shop.gone",["allowed"],{}]]`)
	c.Nodes[0].Reload(realmWith(allowing("shop.")))
	c.Nodes[0].Reload(realmWith(allowing("")))
	listener := joined(c, revocable, `[32,1,{"match":"prefix"},"hr."]`, `[32,2,{},"shop.gone"]`)
	c.Disconnect(a)
	c.Settle()
	wantOnly(t, listener, `[36,`, "allowed")
	c.DisconnectAll()
	c.ExpectNoStateLeft()
}

func TestReloadDoesNotCallAuthorizers(t *testing.T) {
	withAuthorizer := func(r *route.RoleConfig) []route.RealmConfig {
		r.Authorizer = &route.Authorizer{Procedure: "auth.may"}
		return realmWith(r)
	}
	for name, x := range map[string]struct {
		after   []route.RealmConfig
		revoked int
	}{
		"same rules":         {withAuthorizer(allowing("auth.", "shop.")), 0},
		"rule removed":       {withAuthorizer(allowing("auth.")), 1},
		"authorizer removed": {realmWith(allowing("auth.", "shop.")), 1},
		"rule denies": {withAuthorizer(&route.RoleConfig{Rules: routertest.MustCompileRules(
			auth.Rule{Match: wamp.Prefix, Allow: allActions}, auth.Rule{URI: "hr.pay", Deny: allActions})}), 1},
	} {
		t.Run(name, func(t *testing.T) {
			c := routertest.New(t, 1, 1, 0, session.Limits{})
			c.Nodes[0].Reload(withAuthorizer(allowing("auth.", "shop.")))
			authorizer := joined(c, revocable, `[64,1,{},"auth.may"]`)
			a := joined(c, revocable, `[32,1,{},"shop.sold"]`, `[32,2,{},"hr.pay"]`)
			c.SendAndSettle(authorizer, `[70,1,{},[true]]`)
			if !slices.ContainsFunc(a.Received, func(m string) bool { return strings.HasPrefix(m, "[33,2,") }) {
				t.Fatalf("the authorizer's grant is missing: %q", a.Received)
			}
			a.Received = nil
			authorizer.Received = nil
			c.Nodes[0].Reload(x.after)
			if len(a.Received) != x.revoked || len(authorizer.Received) > 0 {
				t.Errorf("the subscriber got %q, the authorizer %q", a.Received, authorizer.Received)
			}
		})
	}
}

// Neither many sessions nor one with many subscriptions are reviewed in one step, and the new rules
// apply to requests in the meantime.
func TestReviewIsSpreadOverSteps(t *testing.T) {
	const count, maxPerStep = 2000, 256
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	n := c.Nodes[0]
	clients := []*routertest.Client{joined(c, revocable)}
	for i := range count {
		c.SendAndSettle(clients[0], fmt.Sprintf(`[32,%d,{},"hr.%d"]`, i+1, i))
		clients = append(clients, joined(c, revocable, `[32,1,{},"hr.pay"]`))
	}
	clients[0].Received = nil
	last := joined(c, revocable, `[32,1,{},"hr.pay"]`)
	step := func(kind worker.InputKind) (revoked int) {
		c.Now++
		n.Feed(0, worker.Input{Kind: kind})
		for _, a := range clients {
			revoked = revoked + len(a.Received)
			a.Received = nil
		}
		if revoked > maxPerStep {
			t.Fatalf("one step revoked %d subscriptions", revoked)
		}
		return revoked
	}
	n.Realms.Reload(realmWith(allowing("shop.")), nil, nil)
	total := step(worker.InReloaded)
	last.Send(`[16,2,{"acknowledge":true},"hr.pay"]`)
	wantOnly(t, last, `[8,16,2,`, wamp.ErrNotAuthorized)
	last.Received = nil

	n.Realms.Reload(realmWith(allowing("shop.")), nil, nil) // a second reload must not lose the unfinished work
	total += step(worker.InReloaded)
	for n.Workers[0].Reviewing() {
		total += step(worker.InTick)
	}
	if total != 2*count {
		t.Errorf("%d of %d subscriptions were revoked", total, 2*count)
	}
	wantOnly(t, last, `[35,0,{`, wamp.ErrNotAuthorized)
	c.Settle()
	c.DisconnectAll()
	c.ExpectNoStateLeft()
}

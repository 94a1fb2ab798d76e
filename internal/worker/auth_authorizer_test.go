//go:build !slim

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

const allowAndCache = `{"allow":true,"cache":true}`

// withCrossbarAuthorizer returns a realm that imitates Crossbar. The user boss is its
// authenticator, and the authorizer of customers and anonymous clients.
func withCrossbarAuthorizer(t *testing.T) *tokenWorld {
	w := &tokenWorld{Cluster: routertest.New(t, 1, 1, 0, session.Limits{})}
	role := &route.RoleConfig{
		Rules: routertest.MustCompileRules(auth.Rule{
			URI:   wamp.ProcedureAddTestament,
			Allow: auth.ActionsOf(auth.Call),
		}),
		Authorizer: &route.Authorizer{Procedure: "auth.decide"},
	}
	a, err := auth.NewRealm(auth.RealmConfig{
		Name: "r", Anonymous: true, LikeCrossbar: true,
		Users:          []auth.User{{AuthID: "boss", Role: "admin", Ticket: "sesame"}},
		Authenticators: []*auth.Authenticator{{Procedure: "auth.login", Methods: []string{auth.MethodTicket}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	w.Nodes[0].Reload(nil) // a realm cannot change its options while it is served
	w.Nodes[0].Reload([]route.RealmConfig{
		{
			Name:         "r",
			LikeCrossbar: true,
			Auth:         a,
			Roles:        map[string]*route.RoleConfig{"customer": role, auth.RoleAnonymous: role},
		},
	})
	w.boss = w.login("boss", "sesame", `[64,1,{},"auth.decide"]`, `[64,2,{},"auth.login"]`)
	return w
}

func TestCrossbarAuthorizerGetsStandardOptions(t *testing.T) {
	const secret = `"000102030405060708090a0b0c0d0e0f"`
	for _, s := range routertest.AllSerializers {
		for _, x := range []struct{ request, want string }{
			{`[16,1,{},"a"]`, `"a","publish",{}`},
			{`[16,1,{"acknowledge":true,"retain":false,"exclude_me":false,"eligible":[7],"exclude_authrole":["x"],"x_once":[` + secret + `,1],"x_app":1,"forward_for":[]},"a"]`,
				`"a","publish",{"retain":false,"acknowledge":true,"exclude_me":false,"eligible":[7],"exclude_authrole":["x"]}`},
			{`[16,1,{"retain":false,"x_retain_for":1000},"a"]`, `"a","publish",{"retain":true}`},
			{`[16,1,{"x_retain_required":true},"a"]`, `"a","publish",{"retain":true}`},
			{
				`[16,1,{"x_a":"b","enc_algo":"cryptobox","x_c":[],"enc_key":"k"},"a"]`,
				`"a","publish",{"enc_algo":"cryptobox","enc_key":"k"}`,
			},
			{
				`[32,1,{"match":"prefix","get_retained":true,"x_keep":true},"a"]`,
				`"a","subscribe",{"match":"prefix","get_retained":true}`,
			},
			{`[32,1,{"match":"exact","x_presence":true,"x_member":[` + secret + `,1]},"a"]`, `"a","subscribe",{}`},
			{
				`[64,1,{"invoke":"last","concurrency":2,"force_reregister":true,"x_owner":` + secret + `},"a"]`,
				`"a","register",{"invoke":"last","force_reregister":true,"concurrency":2}`,
			},
			{`[64,1,{"invoke":"single"},"kleeblatt.run.a.n1"]`, `"a","register",{}`},
			{
				`[48,1,{"timeout":5,"rkey":["k",1],"disclose_me":true,"caller":9,"x_key":` + secret + `},"a"]`,
				`"a","call",{"disclose_me":true,"timeout":5,"rkey":["k",1]}`,
			},
			{
				`[48,1,{},"wamp.session.add_testament",["a"],{"publish_options":{"retain":true}}]`,
				`"a","publish",{"retain":true,"acknowledge":true}`,
			},
			{`[48,1,{},"kleeblatt.retained.clear",["a"]]`, `"a","publish",{"retain":true,"acknowledge":true}`},
			{`[48,1,{},"kleeblatt.retained.list",["a"]]`, `"a","subscribe",{"match":"prefix","get_retained":true}`},
		} {
			w := withCrossbarAuthorizer(t)
			a := w.Connect("a", 0, 0, s, 0)
			w.SendAndSettle(a, `[1,"r",{"roles":{"caller":{}},"authextra":{"admin":true}}]`)
			w.SendAndSettle(a, x.request)
			w.respond(`"authrole":"anonymous","authmethod":"anonymous","authprovider":"static","authextra":{}},`+x.want+
				`]]`, `false`)
		}
	}
}

func TestCrossbarDecisionServesOnlyTheSameArguments(t *testing.T) {
	w := withCrossbarAuthorizer(t)
	login := func(extra string) *routertest.Client {
		a := w.login("joe", "ticket")
		w.respond(`"joe"`, `{"role":"customer","extra":`+extra+`}`)
		a.Received = nil
		return a
	}
	gold := login(`{"plan":"gold"}`)
	alsoGold := login(`{"plan":"gold"}`)
	free := login(`{"plan":"free"}`)
	w.SendAndSettle(gold, `[16,1,{"acknowledge":true},"news"]`)
	w.respond(`"authmethod":"ticket","authprovider":"dynamic","authextra":{"plan":"gold"}}`, allowAndCache)
	w.SendAndSettle(alsoGold, `[16,1,{"x_trace":1,"acknowledge":true},"news"]`)
	w.SendAndSettle(free, `[16,1,{"acknowledge":true},"news"]`)
	w.respond(`"authextra":{"plan":"free"}`, `false`)
	w.SendAndSettle(gold, `[16,2,{"acknowledge":true,"x_retain_for":1000},"news"]`)
	w.respond(`"retain":true`, `false`)
	w.expect(gold, `[17,1,`, refused)
	w.expect(alsoGold, `[17,1,`)
	w.expect(free, refused)

	w.SendAndSettle(gold, `[48,3,{"timeout":100},"quote"]`)
	w.respond(`{"timeout":100}`, allowAndCache)
	w.SendAndSettle(gold, `[48,4,{"timeout":99},"quote"]`, `[48,5,{},"quote"]`)
	w.expect(gold, `[8,48,3,…no_such_procedure`, `[8,48,4,…no_such_procedure`, `[8,48,5,…no_such_procedure`)

	for request := range 2 {
		w.SendAndSettle(gold,
			fmt.Sprintf(`[16,%d,{"eligible_authid":[%q]},"news"]`, 6+request, strings.Repeat("a", 300)))
		w.respond(`"eligible_authid"`, allowAndCache)
	}
}

// A client collects a cached decision while the authorizer runs, and uses it while the authorizer
// restarts.
func TestAuthorizerCannotAllowAuthProcedures(t *testing.T) {
	for _, register := range []string{
		`{},"auth.decide"`, `{},"auth.login"`, `{"match":"prefix"},""`, `{"match":"wildcard"},"auth."`,
	} {
		w := withAuthorizer(t)
		joe := w.login("joe", tokenWith("joe", `"plan":"free"`))
		w.SendAndSettle(joe, `[64,1,`+register+`]`)
		w.respond(`"register"`, allowAndCache)
		w.Disconnect(w.boss)
		w.SendAndSettle(joe, `[64,2,`+register+`]`)
		w.expect(joe, refused+`…authenticator or authorizer`, refused+`…authenticator or authorizer`)
	}
}

func TestReloadRevokesAuthProcedureThatAnAuthorizerAllowed(t *testing.T) {
	w := withAuthorizer(t)
	joe := w.login("joe", tokenWith("joe", `"plan":"free"`), `[64,1,{},"auth.next"]`)
	w.respond(`"auth.next"`, `true`)
	w.expect(joe, `[65,1,`)
	w.reload(&route.RoleConfig{Authorizer: &route.Authorizer{Procedure: "auth.next"}})
	w.expect(joe, `[67,0,…`+wamp.ErrNotAuthorized)
}

func TestRecheckPassesTheOriginalOptions(t *testing.T) {
	w := withCrossbarAuthorizer(t)
	a := joined(w.Cluster, revocable)
	recheck := func() {
		w.Nodes[0].Feed(0, worker.Input{Kind: worker.InRevocationSweep, Sweep: worker.NewRecheckSweep("r", "", 1)})
		w.Settle()
	}
	w.boss.Received = nil
	for _, x := range []struct{ request, want, end string }{
		{
			`[32,1,{"match":"prefix","get_retained":true},"a"]`,
			`"a","subscribe",{"match":"prefix","get_retained":true}`, `[35,0,`,
		},
		{`[32,1,{"match":"prefix"},"a"]`, `"a","subscribe",{"match":"prefix"}`, `[35,0,`},
		{`[64,1,{"invoke":"last","concurrency":2},"a"]`, `"a","register",{"invoke":"last","concurrency":2}`, `[67,0,`},
		{
			`[48,1,{},"wamp.session.add_testament",["a"],{"publish_options":{"retain":true}}]`,
			`"a","publish",{"retain":true,"acknowledge":true}`, "",
		},
	} {
		w.SendAndSettle(a, x.request)
		w.respond(x.want+`]]`, allowAndCache)
		a.Received = nil
		recheck()
		w.respond(x.want+`]]`, allowAndCache)
		w.expect(a)
		recheck()
		w.respond(x.want+`]]`, `false`)
		w.expect(a, strings.Fields(x.end)...)
		recheck()
		w.expect(w.boss)
	}
}

func TestPrefixWithinAComponentNeedsARule(t *testing.T) {
	for name, request := range map[string]string{
		"subscription":    `[32,1,{"match":"prefix"},"inbox.ann"]`,
		"registration":    `[64,1,{"match":"prefix"},"inbox.ann"]`,
		"retained events": `[48,1,{},"kleeblatt.retained.list",["inbox.ann"]]`,
	} {
		t.Run(name, func(t *testing.T) {
			w := withAuthorizer(t)
			ann := w.login("ann", tokenWith("ann", `"plan":"free"`))

			w.SendAndSettle(ann, request)

			w.expect(w.boss)
			w.expect(ann, refused+"…end the prefix with a dot")
		})
	}
}

func TestCrossbarAuthorizerDecidesAboutAnyPrefix(t *testing.T) {
	w := withCrossbarAuthorizer(t)
	guest := joined(w.Cluster, revocable)

	w.SendAndSettle(guest, `[32,1,{"match":"prefix"},"inbox.ann"]`)
	w.respond(`"inbox.ann","subscribe",{"match":"prefix"}`, `true`)

	w.expect(guest, `[33,1,`)
}

// The authorizer cannot keep a prefix that only the rule for the old claims has allowed.
func TestRenewalEndsAPrefixThatHasLostItsRule(t *testing.T) {
	w := newTokenWorld(t, &route.RoleConfig{
		Rules: routertest.MustCompileRules(
			auth.Rule{URI: "team.{claim.team}.", Template: true, Match: wamp.Prefix, Allow: allActions}),
		Authorizer: &route.Authorizer{Procedure: "auth.decide"},
	})
	w.SendAndSettle(w.boss, `[64,1,{},"auth.decide"]`)
	w.expect(w.boss, `[65,1,`)
	ann := w.login("ann", tokenWith("ann", `"team":"red"`))
	w.SendAndSettle(ann, `[32,1,{"match":"prefix"},"team.red.ann"]`)
	w.expect(ann, `[33,1,`)

	w.SendAndSettle(ann, renewWith(tokenWith("ann", `"team":"blue"`)))

	w.expect(w.boss)
	w.expect(ann, `[35,0,`, renewed)
}

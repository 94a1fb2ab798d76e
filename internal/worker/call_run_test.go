//go:build !slim

package worker_test

import (
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session/hook"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
)

func privateOf(procedure string) string { return wamp.RunPrefix + procedure + ".n1" }

func TestPrivateProcedureIsAuthorizedAsThePublicOne(t *testing.T) {
	for name, x := range map[string]struct {
		rules   []auth.Rule
		allowed map[string]bool
	}{
		"catch-all with a deny": {
			[]auth.Rule{
				{Match: wamp.Prefix, Allow: allActions}, {URI: "ai.secret", Deny: allActions},
				{URI: "admin.", Match: wamp.Prefix, Deny: allActions},
			},
			map[string]bool{"ai.answer": true, "ai.secret": false, "ai.secret.more": true, "admin.wipe": false},
		},
		"exact and wildcard": {
			[]auth.Rule{
				{URI: "ai.answer", Allow: allActions}, {URI: "shop..list", Match: wamp.Wildcard, Allow: allActions},
			},
			map[string]bool{
				"ai.answer":      true,
				"ai":             false,
				"ai.answer.more": false,
				"shop.a.list":    true,
				"shop.a.b.list":  false,
			},
		},
		"templates": {
			[]auth.Rule{
				{URI: "{authid}.", Template: true, Match: wamp.Prefix, Allow: allActions},
				{URI: "room.{claim.rooms}", Template: true, Allow: allActions},
			},
			map[string]bool{"joe.answer": true, "ann.answer": false, "room.red": true, "room.blue": false},
		},
		"rules for the private form": {
			[]auth.Rule{
				{URI: "kleeblatt.", Match: wamp.Prefix, Allow: allActions},
				{URI: privateOf("ai.answer"), Allow: allActions},
				{URI: "ai.open", Allow: allActions}, {URI: privateOf("ai.open"), Deny: allActions},
			},
			map[string]bool{"ai.answer": false, "ai.open": true},
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newTokenWorld(t, &route.RoleConfig{Rules: routertest.MustCompileRules(x.rules...)})
			joe := w.login("joe", tokenWith("joe", `"rooms":["red"]`))
			request := 0
			for procedure, allowed := range x.allowed {
				// The second call of each URI finds its registration.
				for _, format := range []string{`[48,%d,{},%q]`, `[64,%d,{},%q]`, `[48,%d,{},%q]`, `[48,%d,{},%q]`} {
					for _, uri := range []string{privateOf(procedure), procedure} {
						request++
						joe.Received = nil
						w.SendAndSettle(joe, fmt.Sprintf(format, request, uri))
						if len(joe.Received) != 1 ||
							strings.Contains(joe.Received[0], wamp.ErrNotAuthorized) == allowed {
							t.Errorf(format+": %q", request, uri, joe.Received)
						}
					}
				}
			}
			for procedure, allowed := range x.allowed {
				w.boss.Received = nil
				w.SendAndSettle(w.boss, fmt.Sprintf(`[48,1,{},%q,[%q]]`, wamp.ProcedureExplain, procedure),
					fmt.Sprintf(`[48,2,{},%q,[%q]]`, wamp.ProcedureExplain, privateOf(procedure)))
				_, public, _ := strings.Cut(w.boss.Received[0], `"roles":`)
				_, private, _ := strings.Cut(w.boss.Received[1], `"roles":`)
				for _, key := range []string{`"allow":["call","register"`, `"per_user":["call","register"`} {
					if public == "" || strings.Contains(public, key) != strings.Contains(private, key) {
						t.Errorf("explain %s has %s, but for its private form %s", procedure, public, private)
					}
				}
				if r := w.Nodes[0].Workers[0].CallRoute(w.Nodes[0].Workers[0].SessionOf(joe.ID),
					privateOf(procedure)); (r.Forbidden == "") != allowed || (r.Callees == 1) != allowed {
					t.Errorf("the route of %s is %+v", privateOf(procedure), r)
				}
			}
		})
	}
}

func TestPrivateProcedureDisclosesLikeThePublicOne(t *testing.T) {
	call := auth.ActionsOf(auth.Call)
	w := newTokenWorld(t, &route.RoleConfig{
		Rules: routertest.MustCompileRules(auth.Rule{URI: "ai.named", Allow: call, Disclose: call},
			auth.Rule{URI: "ai.plain", Allow: call}),
	})
	w.SendAndSettle(w.boss, `[64,1,{},"`+privateOf("ai.named")+`"]`, `[64,2,{},"`+privateOf("ai.plain")+`"]`)
	w.login("joe", tokenWith("joe", `"rooms":[]`), `[48,1,{},"`+privateOf("ai.named")+`"]`,
		`[48,2,{},"`+privateOf("ai.plain")+`"]`)
	w.expect(w.boss, `[65,`, `[65,`, `[68,1,…"caller_authid":"joe"`, `[68,2,…,{}]`)
}

func TestPrivateRegistrationFollowsReloadAndRenewal(t *testing.T) {
	w := newTokenWorld(t, allowing("room."))
	var requests []string
	for _, room := range []string{"red", "blue", "green"} {
		requests = append(requests, `[64,1,{},"`+privateOf("room."+room)+`"]`)
	}
	joe := w.login("joe", tokenWith("joe", `"rooms":["red","blue"]`), requests...)
	w.reload(customerRole())
	w.expect(joe, `[67,0,…`+wamp.ErrNotAuthorized)
	w.SendAndSettle(joe, renewWith(tokenWith("joe", `"rooms":["blue"]`)))
	w.expect(joe, `[67,0,…`+wamp.ErrNotAuthorized, renewed)
	w.SendAndSettle(w.boss, `[48,1,{},"`+privateOf("room.red")+`"]`, `[48,2,{},"`+privateOf("room.green")+`"]`,
		`[48,3,{},"`+privateOf("room.blue")+`"]`)
	w.expect(w.boss, `[8,48,1,…no_such_procedure`, `[8,48,2,…no_such_procedure`)
	w.expect(joe, `[68,`)

	// A REGISTER is still in flight when the claims change.
	w.SendAndSettle(joe,
		`[64,2,{},"kleeblatt.run.room.blue.n2"]`, renewWith(tokenWith("joe", `"rooms":["blue","red"]`)))
	w.expect(joe, renewed, `[65,2,`)
	w.SendAndSettle(joe, `[64,3,{},"`+privateOf("room.red")+`"]`, renewWith(tokenWith("joe", `"rooms":["blue"]`)))
	w.expect(joe, renewed, refused)
}

func TestRenewalAsksTheAuthorizerOnceAboutBothRegistrations(t *testing.T) {
	w := withAuthorizer(t)
	joe := w.login("joe", tokenWith("joe", `"plan":"gold"`), `[64,1,{},"`+privateOf("quote")+`"]`, `[64,2,{},"quote"]`)
	w.respond(`"quote","register"`, `{"allow":true,"cache":true}`)
	w.expect(joe, `[65,1,`, `[65,2,`)
	w.SendAndSettle(joe, renewWith(tokenWith("joe", `"plan":"silver"`)))
	w.respond(`"quote","register"`, `true`)
	w.expect(joe, renewed)
	w.SendAndSettle(joe, renewWith(tokenWith("joe", `"plan":"free"`)))
	w.respond(`"quote","register"`, `false`)
	w.expect(joe, `[67,0,`, `[67,0,`, renewed)
}

func TestHooksMatchThePrivateProcedureAsSent(t *testing.T) {
	refuse := hookFunc(func(*hook.Message) hook.Verdict { return hook.Verdict{Action: hook.Refuse} })
	matched := auth.ActionsOf(auth.Publish)
	uris := routertest.MustCompileRules(auth.Rule{URI: "ai.a", Allow: matched},
		auth.Rule{URI: privateOf("ai.b"), Allow: matched})
	w := &tokenWorld{Cluster: clusterWithHooks(t, 1, &hook.Installed{Hook: refuse, URIs: uris})}
	a := w.Join("a", 0, 0, wamp.JSON)
	w.SendAndSettle(a, `[48,1,{},"`+privateOf("ai.a")+`"]`, `[48,2,{},"`+privateOf("ai.b")+`"]`)
	w.expect(a, `[8,48,1,{},"`+wamp.ErrNoSuchProcedure, `[8,48,2,…plugin hook`)
}

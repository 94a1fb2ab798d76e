//go:build !slim

package worker_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

const tokenSecret = "0123456789abcdef0123456789abcdef"

// tokenWith returns a token of a customer that expires after a minute. The further claims override
// these.
func tokenWith(user, claims string) string {
	return certs.Token(tokenSecret, fmt.Sprintf(`{"iss":"shop","sub":%q,"role":"customer","exp":60,%s}`, user, claims))
}

func customerRole() *route.RoleConfig {
	return &route.RoleConfig{Rules: routertest.MustCompileRules(
		auth.Rule{URI: "user.{authid}.", Template: true, Match: wamp.Prefix, Allow: allActions},
		auth.Rule{URI: "room.{claim.rooms}", Template: true, Allow: allActions},
		auth.Rule{URI: wamp.ProcedureAddTestament, Allow: auth.ActionsOf(auth.Call)},
	)}
}

// tokenRealm is realm r with tokens, an authenticator for other tickets, and an unrestricted user
// boss.
func tokenRealm(t testing.TB, now *int64, customer *route.RoleConfig) []route.RealmConfig {
	rules := &auth.TokenRules{
		Lifetime:    time.Hour,
		AuthIDClaim: "sub",
		RoleClaim:   "role",
		Roles:       []string{"customer", "staff"},
		RealmsClaim: "realms",
		Leeway:      new(time.Duration),
	}
	keys := func() []auth.TokenKey { return []auth.TokenKey{{Key: auth.Secret(tokenSecret)}} }
	a, err := auth.NewRealm(auth.RealmConfig{
		Name: "r", Anonymous: true, Users: []auth.User{{AuthID: "boss", Role: "admin", Ticket: "sesame"}},
		Authenticators: []*auth.Authenticator{{Procedure: "auth.login", Methods: []string{auth.MethodTicket}}},
		TokenIssuers: auth.Issuers{{
			Verify: auth.NewVerifyFunc(rules, keys, func() time.Time { return time.Unix(0, *now-1) }),
			Rules:  rules, TrustsSigningKey: func(auth.KeyDigest) bool { return true },
		}},
	})
	if err != nil {
		t.Fatal(err)
	}
	return []route.RealmConfig{{Name: "r", Auth: a, Roles: map[string]*route.RoleConfig{"customer": customer}}}
}

type tokenWorld struct {
	*routertest.Cluster
	boss *routertest.Client
}

func newTokenWorld(t *testing.T, customer *route.RoleConfig) *tokenWorld {
	w := &tokenWorld{Cluster: routertest.New(t, 1, 1, 0, session.Limits{})}
	w.reload(customer)
	w.boss = w.login("boss", "sesame")
	return w
}

func (w *tokenWorld) reload(customer *route.RoleConfig) {
	w.Nodes[0].Reload(tokenRealm(w.T, &w.Now, customer))
}

func helloAs(user string) string {
	return strings.Replace(revocable, `{"roles"`, fmt.Sprintf(`{"authid":%q,"authmethods":["ticket"],"roles"`, user), 1)
}

func (w *tokenWorld) login(user, ticket string, messages ...string) *routertest.Client {
	return joined(w.Cluster, append([]string{helloAs(user), `[5,"` + ticket + `",{}]`}, messages...)...)
}

func (w *tokenWorld) advance(d time.Duration) {
	w.Now += int64(d)
	w.FeedAllWorkers(worker.Input{Kind: worker.InTick})
	w.Settle()
}

// expect compares and clears a client's output. In want, … stands for any text.
func (w *tokenWorld) expect(a *routertest.Client, want ...string) {
	w.T.Helper()
	got := slices.DeleteFunc(a.Received, func(s string) bool { return s == "paused" || s == "resumed" })
	a.Received = nil
	if !slices.EqualFunc(got, want, func(got, want string) bool {
		return regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(want), "…", ".*")).MatchString(got)
	}) {
		w.T.Fatalf("got %q, want %q", got, want)
	}
}

// respond checks the invocation that boss has received against want, and yields result.
func (w *tokenWorld) respond(want, result string) {
	w.T.Helper()
	var request int
	if len(w.boss.Received) > 0 {
		fmt.Sscanf(w.boss.Received[0], "[68,%d,", &request)
	}
	w.expect(w.boss, "[68,…"+want)
	w.SendAndSettle(w.boss, fmt.Sprintf(`[70,%d,{},[%s]]`, request, result))
}

func renewWith(token string) string { return `[48,99,{},"kleeblatt.session.renew",["` + token + `"]]` }

const (
	refused = `[8,…` + wamp.ErrNotAuthorized
	renewed = `[50,99,{},[{"expires_in":`
)

func TestVerdictsNeverServeAnotherUser(t *testing.T) {
	w := newTokenWorld(t, customerRole())
	joe := w.login("joe", tokenWith("joe", `"rooms":["red"]`))
	ann := w.login("ann", tokenWith("ann", `"rooms":["blue"]`))
	phone := w.login("joe", tokenWith("joe", `"rooms":["blue"]`))
	for _, request := range []string{
		`[16,1,{"acknowledge":true},%q]`, `[32,1,{},%q]`, `[64,1,{"invoke":"random"},%q]`,
		`[48,1,{},"wamp.session.add_testament",[%q]]`,
	} {
		for _, x := range []struct {
			who     *routertest.Client
			uri     string
			allowed bool
		}{
			{joe, "user.joe.inbox", true}, {ann, "user.joe.inbox", false}, {phone, "user.joe.inbox", true},
			{ann, "room.red", false}, {joe, "room.red", true}, {phone, "room.red", false},
		} {
			w.SendAndSettle(x.who, fmt.Sprintf(request, x.uri))
			if got := x.who.Received[len(x.who.Received)-1]; strings.Contains(got, wamp.ErrNotAuthorized) == x.allowed {
				t.Errorf(request+": %s", x.uri, got)
			}
		}
	}
	ann.Received = nil
	w.SendAndSettle(ann, `[32,2,{"match":"prefix"},"user."]`, `[32,3,{"match":"wildcard"},"user..inbox"]`,
		`[64,4,{"match":"prefix"},"user.ann"]`, `[32,5,{"match":"prefix"},"user.ann."]`)
	w.expect(ann, refused, refused, refused, `[33,5,`)
}

func TestPublishBatchEndsWithUserAndToken(t *testing.T) {
	w := newTokenWorld(t, customerRole())
	joe := w.login("joe", tokenWith("joe", `"rooms":["red"]`))
	ann := w.login("ann", tokenWith("ann", `"rooms":[]`))
	w.SendAndSettle(w.boss, `[32,1,{},"room.red"]`)
	joe.Send(`[16,1,{},"room.red",[1]]`)
	ann.Send(`[16,1,{},"room.red",["ann"]]`)
	joe.Send(`[16,2,{},"room.red",[2]]`)
	w.SendAndSettle(joe, `[16,3,{},"room.red",[3]]`, renewWith(tokenWith("joe", `"rooms":[]`)),
		`[16,4,{},"room.red",[4]]`)
	w.expect(w.boss, `[33,`, `[36,…[1]]`, `[36,…[2]]`, `[36,…[3]]`)
}

func TestRenewMovesTheExpiry(t *testing.T) {
	w := newTokenWorld(t, customerRole())
	a := w.Connect("a", 0, 0, wamp.JSON, 0)
	w.SendAndSettle(a, helloAs("joe"), `[5,"`+tokenWith("joe", `"exp":60`)+`",{}]`)
	w.expect(a, `[4,`, `[2,…"x_expires_in":60000,`)
	idle := w.login("ann", tokenWith("ann", `"exp":60`))
	shorter := w.login("zoe", tokenWith("zoe", `"exp":600`))
	w.advance(50 * time.Second)
	w.SendAndSettle(a, renewWith(tokenWith("joe", `"exp":120`)))
	w.SendAndSettle(shorter, renewWith(tokenWith("zoe", `"exp":55`)))
	w.expect(a, renewed+`70000}`)
	w.advance(5 * time.Second)
	w.expect(shorter, renewed+`5000}`, `[6,…expired…`+wamp.CloseKilled)
	w.expect(idle)
	w.advance(64 * time.Second)
	w.expect(idle, `[6,…expired`)
	w.expect(a)
	w.advance(time.Second)
	w.expect(a, `[6,…expired`)
}

func TestRenewRefusals(t *testing.T) {
	w := newTokenWorld(t, customerRole())
	a := w.login("joe", tokenWith("joe", `"rooms":["red"]`), `[32,1,{},"room.red"]`)
	for _, token := range []string{
		tokenWith("ann", `"exp":600`), tokenWith("joe", `"role":"staff"`), tokenWith("joe", `"iss":"bank"`),
		tokenWith("joe", `"exp":-1`),
		tokenWith("joe", `"exp":99999`), tokenWith("joe", `"realms":["r2"]`), tokenWith("joe", `"typ":"refresh"`),
		tokenWith("joe", `"exp":600`) + "A", "sesame", "",
	} {
		w.SendAndSettle(a, renewWith(token))
		w.expect(a, `[8,48,99,{},"`+wamp.ErrAuthenticationDenied)
	}
	w.SendAndSettle(a, `[48,2,{},"kleeblatt.session.renew",[7]]`)
	w.expect(a, `[8,…`+wamp.ErrInvalidArgument)
	w.SendAndSettle(w.boss, renewWith(tokenWith("boss", `"exp":600`)), `[16,1,{},"room.red"]`)
	w.expect(w.boss, refused)
	w.advance(time.Minute)
	w.expect(a, `[36,`, `[6,…expired`)
	w.DisconnectAll()
	w.ExpectNoStateLeft()
}

func TestRenewIsRateLimitedAndKeepsFewTimers(t *testing.T) {
	w := newTokenWorld(t, customerRole())
	a := w.login("joe", tokenWith("joe", `"exp":60`))
	w.SendAndSettle(a, slices.Repeat([]string{renewWith(tokenWith("joe", `"exp":60`))}, 21)...)
	w.expect(a, append(slices.Repeat([]string{renewed}, 20), `[8,…`+wamp.ErrUnavailable)...)
	for i := range 600 {
		w.advance(time.Second)
		w.SendAndSettle(a, renewWith(tokenWith("joe", fmt.Sprintf(`"exp":%d`, 3000+i))))
	}
	if n := w.Nodes[0].Workers[0].Timers(); n > 300 || !strings.HasPrefix(a.Received[599], renewed) {
		t.Errorf("%d timers, and the last response is %s", n, a.Received[599])
	}
}

func TestRenewRevokesWhatTheNewClaimsForbid(t *testing.T) {
	w := newTokenWorld(t, customerRole())
	a := w.login("joe", tokenWith("joe", `"rooms":["red","blue"]`),
		`[32,1,{},"room.red"]`, `[32,2,{},"room.blue"]`, `[64,3,{},"room.red"]`,
		`[48,4,{},"wamp.session.add_testament",["room.red",["red"]]]`,
		`[48,5,{},"wamp.session.add_testament",["room.blue",["blue"]]]`)
	w.SendAndSettle(a, renewWith(tokenWith("joe", `"rooms":["blue","green"]`)), `[32,6,{},"room.green"]`)
	w.expect(a, `[67,0,…`+wamp.ErrNotAuthorized, `[35,0,…`+wamp.ErrNotAuthorized, renewed, `[33,6,`)
	w.SendAndSettle(w.boss, `[16,1,{},"room.red",["red"]]`, `[16,2,{},"room.blue",["blue"]]`, `[48,3,{},"room.red"]`,
		`[32,4,{"match":"prefix"},"room."]`)
	w.expect(a, `[36,…blue`)
	w.Disconnect(a)
	w.expect(w.boss, `[8,…no_such_procedure`, `[33,`, `[36,…["blue"]`)

	old := joined(w.Cluster, `[1,"r",{"authmethods":["ticket"],"roles":{"subscriber":{},"caller":{}}}]`, `[5,"`+
		tokenWith("ann", `"rooms":"red"`)+`",{}]`, `[32,1,{},"room.red"]`)
	w.SendAndSettle(old, renewWith(tokenWith("ann", `"rooms":"blue"`)))
	w.expect(old, `[6,…subscription_revocation`)
	w.DisconnectAll()
	w.ExpectNoStateLeft()
}

func TestRenewRefusesRequestsInFlight(t *testing.T) {
	for _, request := range []string{
		`[32,1,{"get_retained":true},"room.red"]`, `[32,1,{"x_keep":true},"room.red"]`, `[64,1,{},"room.red"]`,
	} {
		w := newTokenWorld(t, customerRole())
		w.SendAndSettle(w.boss, `[16,1,{"retain":true},"room.red",["secret"]]`)
		a := w.login("joe", tokenWith("joe", `"rooms":["red"]`))
		w.SendAndSettle(a, request, renewWith(tokenWith("joe", `"rooms":["blue"]`)))
		w.expect(a, renewed, refused)
		w.DisconnectAll()
		w.ExpectNoStateLeft()
	}
}

func TestRenewDropsEventsThatWaitForResume(t *testing.T) {
	w := newTokenWorld(t, customerRole())
	w.SendAndSettle(w.boss, `[16,1,{"retain":true},"room.red",["secret"]]`)
	a := w.login("joe", tokenWith("joe", `"rooms":["red"]`), `[32,1,{},"`+wamp.TopicPosition+`"]`,
		`[32,2,{"get_retained":true},"room.red"]`)
	w.SendAndSettle(w.boss, `[16,2,{},"room.red",["secret"]]`)
	w.SendAndSettle(a, renewWith(tokenWith("joe", `"rooms":[]`)), `[48,3,{},"kleeblatt.session.resume",[null]]`)
	if got := strings.Join(a.Received, "\n"); strings.Contains(got, "secret") || !strings.Contains(got, `[50,3,`) {
		t.Errorf("got %s", got)
	}
}

func TestReloadBindsClaimsToTheNewTemplates(t *testing.T) {
	w := newTokenWorld(t, allowing("room."))
	a := w.login("joe", tokenWith("joe", `"rooms":["red","blue"],"teams":["blue"]`),
		`[32,1,{},"room.red"]`, `[32,2,{},"room.blue"]`, `[32,3,{},"room.green"]`)
	w.reload(customerRole())
	w.expect(a, `[35,0,`)
	w.reload(&route.RoleConfig{
		Rules: routertest.MustCompileRules(auth.Rule{URI: "room.{claim.teams}", Template: true, Allow: allActions}),
	})
	w.SendAndSettle(w.boss,
		`[16,1,{},"room.red",["red"]]`, `[16,2,{},"room.blue",["blue"]]`, `[16,3,{},"room.green",["green"]]`)
	w.expect(a, `[35,0,`, `[36,…blue`)
}

func withAuthorizer(t *testing.T) *tokenWorld {
	role := customerRole()
	role.Authorizer = &route.Authorizer{Procedure: "auth.decide"}
	w := newTokenWorld(t, role)
	w.SendAndSettle(w.boss, `[64,1,{},"auth.decide"]`)
	w.boss.Received = nil
	return w
}

func TestAuthorizerSeesClaimsAndIsCachedByThem(t *testing.T) {
	w := withAuthorizer(t)
	a := w.login("joe", tokenWith("joe", `"plan":{"paid":true,"credit":-1.5}`))
	same := w.login("joe", tokenWith("joe", `"plan":{"credit":-1.5,"paid":true},"jti":"2"`))
	other := w.login("joe", tokenWith("joe", `"plan":null`))
	w.SendAndSettle(a, `[32,1,{},"news"]`)
	w.respond(`"claims":{"iss":"shop","plan":{"credit":-1.5,"paid":true},"role":"customer","sub":"joe"}},"news"`,
		`{"allow":true,"cache":true}`)
	w.SendAndSettle(same, `[32,1,{},"news"]`)
	w.SendAndSettle(other, `[32,1,{},"news"]`)
	w.respond(`"plan":null`, `false`)
	w.expect(a, `[33,`)
	w.expect(same, `[33,`)
	w.expect(other, refused)
}

func TestRenewCallsTheAuthorizerAgain(t *testing.T) {
	w := withAuthorizer(t)
	a := w.login("joe", tokenWith("joe", `"plan":"gold"`),
		`[32,1,{},"user.joe.inbox"]`, `[32,2,{},"news"]`, `[64,3,{},"quote"]`)
	w.respond(`"news"`, `true`)
	w.respond(`"quote"`, `true`)
	a.Received = nil
	w.SendAndSettle(a, renewWith(tokenWith("joe", `"plan":"gold","exp":120`)))
	w.expect(a, renewed)
	background := w.boss.Received
	for i, uri := range []string{`"news"`, `"quote"`} {
		w.boss.Received = background[i : i+1]
		w.respond(uri, `true`)
	}

	free := renewWith(tokenWith("joe", `"plan":"free","exp":600`))
	w.SendAndSettle(a, free)
	w.respond(`"news"`, `"no decision"`)
	w.expect(a, `[8,48,99,{},"`+wamp.ErrAuthorizationFailed)

	w.SendAndSettle(a, free, `[32,4,{},"user.joe.other"]`)
	w.respond(`"plan":"free"…"news","subscribe"`, `false`)
	w.respond(`"plan":"free"…"quote","register"`, `true`)
	w.expect(a, `[35,0,`, renewed+"600000", `[33,4,`)
	w.DisconnectAll()
	w.ExpectNoStateLeft()
}

func TestAuthorizerExceptionFailsARenewalAndRevokesNothing(t *testing.T) {
	w := withAuthorizer(t)
	a := w.login("joe", tokenWith("joe", `"plan":"gold"`), `[32,1,{},"news"]`)
	w.respond(`"news"`, `true`)
	a.Received = nil
	w.SendAndSettle(a, renewWith(tokenWith("joe", `"plan":"free"`)))
	w.SendAndSettle(w.boss, `[8,68,2,{},"wamp.error.runtime_error"]`)
	w.expect(a, `[8,48,99,{},"`+wamp.ErrAuthorizationFailed)
}

func TestRenewalCanKeepTheAuthorizersGrants(t *testing.T) {
	w := withAuthorizer(t)
	w.reload(&route.RoleConfig{Authorizer: &route.Authorizer{Procedure: "auth.decide", KeepOnRenewal: true}})
	a := w.login("joe", tokenWith("joe", `"plan":"gold"`), `[32,1,{},"news"]`)
	w.respond(`"news"`, `true`)
	w.SendAndSettle(a, renewWith(tokenWith("joe", `"plan":"gold"`)))
	w.expect(a, `[33,`, renewed)
	w.expect(w.boss)
}

// The requests arrive while the authorizer is slow, so the renewal tries to overtake them. When its
// turn comes, they wait for the first subscription.
func TestPostponedRenewalFollowsRequestsThatWaitForASubscription(t *testing.T) {
	w := withAuthorizer(t)
	role := customerRole()
	role.Authorizer = &route.Authorizer{Procedure: "auth.decide", Timeout: time.Minute}
	w.reload(role)
	a := w.login("joe", tokenWith("joe", `"rooms":["red"]`), `[32,1,{},"news"]`)
	w.advance(2 * time.Second)

	w.SendAndSettle(a, `[16,2,{"acknowledge":true},"room.red"]`, `[32,3,{},"user.joe.b"]`,
		`[16,4,{"exclude_me":false},"user.joe.b",["own"]]`, renewWith(tokenWith("joe", `"rooms":["blue"]`)))
	w.respond(`"news"`, `true`)
	w.advance(3 * time.Second)
	w.expect(a, `[33,1,`, `[17,2,`, `[33,3,`, `[36,…"own"`)

	w.respond(`"news"`, `true`)
	w.expect(a, renewed)
}

func TestAuthenticatorReturnsClaims(t *testing.T) {
	w := newTokenWorld(t, customerRole())
	w.SendAndSettle(w.boss, `[64,1,{},"auth.login"]`)
	w.boss.Received = nil
	for claims, want := range map[string][]string{
		`{"rooms":["red",-7]}`: {`[2,`, `[33,1,`, `[33,2,`},
		`null`:                 {`[2,`, refused, refused},
		`"red"`:                {`[3,…` + wamp.ErrAuthenticationFailed, "closed"},
		`{"rooms":"` + strings.Repeat("x", 16<<10) + `"}`: {`[3,…` + wamp.ErrAuthenticationFailed, "closed"},
	} {
		a := w.login("joe", "password")
		w.respond(`"joe"`, `{"role":"customer","claims":`+claims+`}`)
		w.SendAndSettle(a, `[32,1,{},"room.red"]`)
		w.SendAndSettle(a, `[32,2,{},"room.-7"]`)
		w.expect(a, want...)
	}
}

// publishers returns a function that publishes from the next of n sessions, each of which is
// subscribed to its topic.
func publishers(t testing.TB, role *route.RoleConfig, n int, topicOf func(user string, i int) string) (publish func()) {
	x := routertest.NewBench(t, 1)
	now := int64(1)
	x.Reload(tokenRealm(t, &now, role))
	messages := make([][]byte, n)
	for i := range n {
		conn := session.Conn(i + 1)
		user := fmt.Sprint("user", i)
		x.Step(worker.Input{Kind: worker.InOpened, Conn: conn, Serializer: wamp.MsgPack})
		token := tokenWith(user, fmt.Sprintf(`"rooms":["lobby","help","news","r%d","random"]`, i/10))
		for _, m := range []string{
			helloAs(user), `[5,"` + token + `",{}]`, fmt.Sprintf(`[32,1,{},%q]`, topicOf(user, i)),
		} {
			x.ApplyProposals(x.FeedMessage(conn, routertest.EncodeFromJSON(t, wamp.MsgPack, m)))
		}
		messages[i] = routertest.EncodeFromJSON(t, wamp.MsgPack,
			fmt.Sprintf(`[16,2,{"exclude_me":false},%q,%s]`, topicOf(user, i), routertest.SamplePayloadJSON))
	}
	i := 0
	publish = func() {
		i = (i + 7919) % n
		if len(x.FeedMessage(session.Conn(i+1), messages[i])) == 0 {
			t.Fatal("no subscriber got the event")
		}
	}
	for range n {
		publish()
	}
	return publish
}

func inboxOf(user string, _ int) string { return "user." + user + ".inbox" }
func roomOf(_ string, i int) string     { return fmt.Sprint("room.r", i/10) }

func TestTemplatesDoNotAllocate(t *testing.T) {
	for _, topicOf := range []func(string, int) string{inboxOf, roomOf} {
		if n := testing.AllocsPerRun(200, publishers(t, customerRole(), 50, topicOf)); n != 0 {
			t.Errorf("a publication to %s allocates %v times", topicOf("joe", 0), n)
		}
	}
}

// BenchmarkTemplateRules publishes from 10,000 sessions in turn, to an inbox each or to rooms of
// ten.
func BenchmarkTemplateRules(b *testing.B) {
	for _, x := range []struct {
		name    string
		role    *route.RoleConfig
		topicOf func(string, int) string
	}{
		{"inbox/fixed", allowing("user.", "room.", "wamp."), inboxOf}, {"inbox/template", customerRole(), inboxOf},
		{"room/fixed", allowing("user.", "room.", "wamp."), roomOf}, {"room/template", customerRole(), roomOf},
	} {
		b.Run(x.name, func(b *testing.B) {
			publish := publishers(b, x.role, 10_000, x.topicOf)
			b.ReportAllocs()
			for b.Loop() {
				publish()
			}
		})
	}
}

// Another timer of the same tick can deliver an event that replaces a waiting one of x_newest, and
// that does not fit in its place. Here it is the testament of a session whose token expires.
func TestNewestIsReplacedWhileDue(t *testing.T) {
	w := newTokenWorld(t, customerRole())
	device := w.login("ann", tokenWith("ann", `"rooms":[]`))
	viewer := w.login("boss", "sesame")
	testament := strings.Repeat("r", 10_000)
	w.SendAndSettle(device,
		fmt.Sprintf(`[48,1,{},%q,["user.ann.status",[%q],{}]]`, wamp.ProcedureAddTestament, testament))
	w.SendAndSettle(viewer, `[32,1,{"match":"prefix","x_newest":100},"user."]`)
	w.SendAndSettle(w.boss,
		`[16,2,{},"user.ann.status",[1]]`, `[16,3,{},"user.ann.status",[2]]`, `[16,4,{},"user.ann.large",[1]]`,
		fmt.Sprintf(`[16,5,{},"user.ann.large",[%q]]`, strings.Repeat("x", worker.MaxNewestBytes-len(testament)/2)))
	viewer.Received = nil

	w.Now += int64(61 * time.Second)
	w.FeedAllWorkers(worker.Input{Kind: worker.InTick})
	w.Settle()

	got := viewer.Received
	if len(got) != 2 || !strings.Contains(got[0], testament) || !strings.Contains(got[1], "user.ann.large") {
		t.Errorf("got %.100q, want the testament and the large event", got)
	}
}

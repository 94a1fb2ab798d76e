package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
)

func TestRevokeUser(t *testing.T) {
	w := newRevocationWorld(t, "a", "b", "c")
	phone := w.token("joe", "1")
	laptop := w.token("joe", "2")
	unused := w.token("joe", "3")
	joe := []*simtest.Tenant{
		w.admitted("a", shop, phone), w.admitted("b", shop, laptop), w.admitted("b", shop, laptop),
		w.admitted("c", shop, phone),
	}
	others := []*simtest.Tenant{w.admitted("b", shop, w.token("ann", "joe")), w.admitted("b", "tenant.x", phone)}
	w.revokeUser("a", shop, "joe")
	w.ended(joe...)
	w.refused(shop, phone, "a", "b", "c")
	w.refused(shop, unused, "a", "b", "c")
	w.Advance(time.Second)
	others = append(others, w.admitted("c", shop, w.token("joe", "4")))
	w.Advance(2 * time.Minute)
	w.open(others...)
	if n := scrape.Sum(w.running["c"].Sample().Metrics(), "kleeblatt_revocations"); n != 1 {
		t.Errorf("the metrics count %d revocations", n)
	}
}

func TestRevokeToken(t *testing.T) {
	w := newRevocationWorld(t, "a", "b")
	phone := w.token("joe", "phone")
	numbered := simnode.Token(fmt.Sprintf(`{"sub":"joe","jti":17,"exp":%d}`, w.seconds(lifetime)))
	withoutJTI := simnode.Token(fmt.Sprintf(`{"sub":"joe","exp":%d}`, w.seconds(lifetime)))
	revoked := []*simtest.Tenant{
		w.admitted("a", shop, phone), w.admitted("b", shop, phone), w.admitted("b", shop, numbered),
	}
	others := []*simtest.Tenant{
		w.admitted("b", shop, w.token("joe", "laptop")), w.admitted("b", shop, withoutJTI),
		w.admitted("b", shop, w.token("phone", "x")),
	}
	w.expectResult(w.call("a", shop, wamp.ProcedureRevokeToken, `["phone"]`))
	w.expectResult(w.call("b", shop, wamp.ProcedureRevokeToken, `[17]`))
	w.ended(revoked...)
	w.refused(shop, phone, "a", "b")
	w.refused(shop, numbered, "a", "b")
	w.open(append(others, w.admitted("a", shop, withoutJTI))...)
}

func TestRevokeEndsSessionsWithoutToken(t *testing.T) {
	w := newRevocationWorld(t, "a", "b")
	c := w.hello("b", shop, "anonymous")
	_, rest, _ := strings.Cut(c.Take(), `"authid":"`)
	authID, _, _ := strings.Cut(rest, `"`)
	w.revokeUser("a", shop, authID)
	w.ended(c)
}

func TestRevokeEndsMoreSessionsThanFitOneStep(t *testing.T) {
	w := newRevocationWorld(t, "a")
	token := w.token("joe", "1")
	var sessions []*simtest.Tenant
	for range 600 {
		sessions = append(sessions, w.admitted("a", shop, token))
	}
	w.revokeUser("a", shop, "joe")
	w.ended(sessions...)
}

func TestRevokeNeedsRuleAndArgument(t *testing.T) {
	w := newRevocationWorld(t, "a")
	joe := w.admitted("a", shop, w.token("joe", "1")) // its role has no rules, so it may call anything else
	for _, procedure := range []string{wamp.ProcedureRevokeUser, wamp.ProcedureRevokeToken} {
		joe.Must(wamp.ErrNotAuthorized, `[48,1,{},%q,["1"]]`, procedure)
		for _, args := range []string{`[]`, `[""]`, `[null]`, `[["joe"]]`, `["` + strings.Repeat("x", 513) + `"]`} {
			if got := w.call("a", shop, procedure, args); !strings.Contains(got, wamp.ErrInvalidArgument) {
				t.Errorf("calling %s with %.20s returned %.200s, want invalid_argument", procedure, args, got)
			}
		}
	}
}

func TestIssueTimes(t *testing.T) {
	w := newRevocationWorld(t, "a")
	w.Advance(time.Duration(1500e6 - w.Now%1e9)) // the middle of a second
	now := w.seconds(0)
	w.revokeUser("a", shop, "joe")
	w.Advance(time.Second)
	for iat, revoked := range map[string]bool{
		fmt.Sprint(now - 1):     true,
		fmt.Sprint(now):         true, // it may have been issued in the first half
		fmt.Sprint(now, ".499"): true,
		fmt.Sprint(now, ".502"): false,
		fmt.Sprint(now + 1):     false,
		"null":                  true, // unknown, so it may be old
		`"tomorrow"`:            true,
		fmt.Sprint(now, "000"):  true, // milliseconds by mistake
		"1e999":                 true,
	} {
		token := simnode.Token(fmt.Sprintf(`{"sub":"joe","iat":%s,"exp":%d}`, iat, now+60))
		if _, got := w.login("a", shop, token); isRevoked(got, "[3,") != revoked ||
			(!revoked && !strings.HasPrefix(got, "[2,")) {
			t.Errorf("iat %s: %.100s", iat, got)
		}
	}
}

// A token that is too long-lived at first comes within lifetime after its revocation has expired.
func TestTokenWithExpFarBeyondLifetimeStaysRefused(t *testing.T) {
	w := newRevocationWorld(t, "a")
	var tokens []string
	for _, valid := range []time.Duration{
		lifetime + 5*time.Minute, lifetime + 10*time.Minute + 30*time.Second, lifetime + 12*time.Minute, 2 * lifetime,
	} {
		tokens = append(tokens,
			simnode.Token(fmt.Sprintf(`{"sub":"joe","iat":%d,"exp":%d}`, w.seconds(0), w.seconds(valid))))
	}
	w.revokeUser("a", shop, "joe")
	for minute := 0; minute < 125; minute++ {
		for i, token := range tokens {
			if _, got := w.login("a", shop, token); !strings.HasPrefix(got, "[3,") {
				t.Fatalf("token %d after %d minutes: %.100s", i, minute, got)
			}
		}
		w.Advance(time.Minute)
	}
	if n := scrape.Sum(w.running["a"].Sample().Metrics(), "kleeblatt_revocations"); n != 0 {
		t.Errorf("%d revocations have not expired", n)
	}
	w.admitted("a", shop,
		simnode.Token(fmt.Sprintf(`{"sub":"joe","iat":%d,"exp":%d}`, w.seconds(-5*time.Minute), w.seconds(lifetime))))
}

// The login advances by one loop iteration at a time, and the revocation arrives at each point in
// between.
func TestRevocationDuringLogin(t *testing.T) {
	w := newRevocationWorld(t, "a")
	loops := w.running["a"].Loops
	outcomes := map[bool]int{}
	for turns := range 8 {
		user := fmt.Sprint("user", turns)
		w.hello("a", shop, "anonymous") // so that the workers swap their parts
		moderator := w.hello("a", shop, "anonymous")
		c := w.hello("a", shop, "ticket")
		c.Take()
		moderator.Loop.Handler.Received(moderator.Conn,
			fmt.Appendf(nil, `[48,1,{},%q,[%q]]`, wamp.ProcedureRevokeUser, user))
		for i := range turns / 2 {
			loops[(i+1)%2].RunIteration()
		}
		moderator.Loop.Due = true
		c.Send(fmt.Appendf(nil, `[5,%q,{}]`, w.token(user, "1")))
		last := c.Received[len(c.Received)-1]
		if !isRevoked(last, "[3,") && !isRevoked(last, "[6,") {
			t.Errorf("after %d iterations: %.100s", turns/2, last)
		}
		outcomes[len(c.Received) == 2]++
	}
	if len(outcomes) != 2 {
		t.Errorf("the logins were either all refused or all ended after WELCOME: %v", outcomes)
	}
}

func TestRevokingNodeHasSlowClock(t *testing.T) {
	w := newRevocationWorld(t, "a", "b", "c")
	w.Skew["a"] = -20 * time.Second
	older := w.token("joe", "1")
	w.Advance(5 * time.Second)
	token := w.token("joe", "2")
	c := w.admitted("b", shop, token)
	w.revokeUser("a", shop, "joe")
	w.ended(c)
	w.refused(shop, token, "a", "b", "c")
	w.refused(shop, older, "a", "b", "c")
	w.Advance(time.Second)
	w.admitted("c", shop, w.token("joe", "3"))
}

func TestNodeRecoversEntriesThatItsClockExpired(t *testing.T) {
	w := newRevocationWorld(t, "a", "b")
	token := w.token("joe", "1")
	w.revokeUser("a", shop, "joe")
	w.Skew["b"] = 10 * time.Hour
	w.revokeUser("a", shop, "ann", "b")
	w.Advance(90 * time.Second)
	w.Skew["b"] = 0
	c := w.admitted("b", shop, token)
	w.Advance(61 * time.Second)
	w.ended(c)
}

func TestTemplatedRealmKeepsRevocationsWhileFreed(t *testing.T) {
	w := newRevocationWorld(t, "a", "b")
	token := w.token("joe", "1")
	w.revokeUser("a", "tenant.x", "joe")
	w.Advance(time.Minute)
	w.start("c")
	w.Advance(time.Second)
	for name, n := range w.running {
		if n.Realms().Get("tenant.x") != nil {
			t.Fatalf("the realm is open on %s", name)
		}
	}
	w.admitted("a", "tenant.y", token) // it takes the freed realm's index
	w.refused("tenant.x", token, "a", "b", "c")
}

func renew(c *simtest.Tenant, want, token string) {
	c.World.T.Helper()
	c.Must(want, `[48,1,{},%q,[%q]]`, wamp.ProcedureRenew, token)
}

func TestRenewRefusesRevokedTokens(t *testing.T) {
	w := newRevocationWorld(t, "a", "b")
	old := w.token("joe", "old")
	w.revokeUser("a", shop, "joe")
	w.Advance(time.Second)
	c := w.admitted("b", shop, w.token("joe", "current"))
	w.expectResult(w.call("a", shop, wamp.ProcedureRevokeToken, `["stolen"]`))
	renew(c, wamp.ErrRevoked, old)
	renew(c, wamp.ErrRevoked, w.token("joe", "stolen"))
	w.expectResult(w.call("a", shop, wamp.ProcedureRevokeToken, `["current"]`))
	w.ended(c)
}

func TestSessionFollowsItsLatestToken(t *testing.T) {
	w := newRevocationWorld(t, "a", "b")
	c := w.admitted("b", shop, w.token("joe", "first"))
	renew(c, "expires_in", w.token("joe", "second"))
	w.expectResult(w.call("a", shop, wamp.ProcedureRevokeToken, `["first"]`))
	w.open(c)
	w.expectResult(w.call("a", shop, wamp.ProcedureRevokeToken, `["second"]`))
	w.ended(c)

	// During a partition, one session changes to a token that is not revoked, and another to one
	// that is.
	old := w.token("ann", "old")
	forward := w.admitted("b", shop, old)
	w.SetPartitioned(w.running["b"], true)
	w.revokeUser("a", shop, "ann", "b")
	w.Advance(time.Second)
	back := w.admitted("b", shop, w.token("ann", "new"))
	renew(forward, "expires_in", w.token("ann", "new"))
	renew(back, "expires_in", old)
	w.SetPartitioned(w.running["b"], false)
	w.Advance(5 * time.Second)
	w.open(forward)
	w.ended(back)
}

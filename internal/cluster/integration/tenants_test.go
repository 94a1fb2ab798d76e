package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport"
)

// tenants is a cluster whose realms tenant.* accept tokens.
type tenants struct {
	*simtest.TenantWorld
	tokens int
}

func newTenants(t *testing.T, limits func(*config.Limits), nodes ...string) *tenants {
	w := &simtest.TenantWorld{
		World:   simtest.NewWorld(t, 2),
		Clients: map[*simtest.Loop]map[transport.ConnID]*simtest.Tenant{},
	}
	w.Configure = func(c *simnode.Config) {
		c.Realms = []string{"realm1", "tenant.*"}
		c.TopicHistories = route.TopicHistories{
			{Match: wamp.Prefix, Pattern: "chat.", TopicLimits: route.TopicLimits{Events: 3}},
		}
		c.TokenLifetimes = map[string]time.Duration{"tenant.*": time.Hour}
		c.Config = func(c *config.Config) {
			c.Limits.Rate = 0
			smallBudgets("", &c.Limits)
			if limits != nil {
				limits(&c.Limits)
			}
		}
	}
	w.StartCluster(2, nodes...)
	w.Advance(time.Second)
	return &tenants{TenantWorld: w}
}

// connect opens a connection to the second worker of a node.
func (ts *tenants) connect(node int) *simtest.Tenant {
	l := ts.Nodes[node].Loops[1]
	if ts.Clients[l] == nil {
		ts.Clients[l] = map[transport.ConnID]*simtest.Tenant{}
		l.OnSend = func(to transport.ConnID, body []byte) {
			c := ts.Clients[l][to]
			c.Received = append(c.Received, string(body))
		}
	}
	c := &simtest.Tenant{Client: l.Connect(wamp.JSON, 1<<24)}
	ts.Clients[l][c.Conn] = c
	return c
}

// tryLogin logs in with a fresh token, and returns the response.
func (ts *tenants) tryLogin(node int, realm, user string) (*simtest.Tenant, string) {
	ts.tokens++
	expires := ts.Now/int64(time.Second) + 600
	token := simnode.Token(fmt.Sprintf(`{"sub":%q,"realms":[%q],"role":"user","jti":"%d","exp":%d}`,
		user, realm, ts.tokens, expires))
	c := ts.connect(node)
	c.Must("[4,", `[1,%q,{"roles":{"publisher":{},"subscriber":{},"caller":{},"callee":{}},"authmethods":["ticket"]}]`,
		realm)
	return c, c.Request(`[5,%q,{}]`, token)
}

func (ts *tenants) login(node int, realm, user string) *simtest.Tenant {
	ts.T.Helper()
	c, response := ts.tryLogin(node, realm, user)
	if !strings.HasPrefix(response, "[2,") {
		ts.T.Fatalf("%s cannot log in to %s: %s", user, realm, response)
	}
	return c
}

// checkOrdinaryUse does what a page of a chat does.
func checkOrdinaryUse(c *simtest.Tenant, name string) {
	c.World.T.Helper()
	c.Must("[33,", subscribeKept, name)
	c.Must("[33,", `[32,1,{"x_presence":{"status":"online"}},"%s"]`, name)
	c.Must("[65,", `[64,2,{},"%s"]`, name)
	c.Must("[17,", `[16,3,%s,"%s",[1]]`, mustRetain, name)
}

// These requests add state that outlives the session.
var lastingRequests = map[string]string{
	"memberships":     `[32,1,{"x_presence":{"about":"` + longURI + `"}},"room.%d"]`,
	"retained events": `[16,1,` + mustRetain + `,"state.%d",["` + longURI + `"]]`,
}

// fillByReconnecting sends four requests in each session, until a session gets nothing.
func fillByReconnecting(t *testing.T, request string, login func(round int) *simtest.Tenant) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow")
	}
	const perSession = 4
	for round := range 5000 {
		c := login(round)
		granted := 0
		for i := range perSession {
			got := c.Request(request, round*perSession+i)
			if !strings.HasPrefix(got, "[8,") {
				granted++
			} else if !strings.Contains(got, "limits.") {
				t.Fatalf("the refusal names no limit: %s", got)
			}
		}
		c.Leave()
		if granted == 0 {
			return
		}
	}
	t.Fatal("the requests are never refused")
}

func TestReconnectingUserLeavesTheReserveToOthers(t *testing.T) {
	t.Parallel()
	for name, request := range lastingRequests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newTenants(t, func(l *config.Limits) { l.TablesTotalBytes = 8 << 20 }, "a", "b")
			fillByReconnecting(t, request, func(int) *simtest.Tenant { return w.login(0, "tenant.acme", "eve") })
			realms := w.Nodes[0].Realms()
			if used := max(realms.Tables.Used()*100/realms.Tables.Limit(),
				realms.Retained.Used()*100/realms.Retained.Limit()); used < 74 || used > 76 {
				t.Errorf("one user holds %d%% of the budget, want three quarters", used)
			}
			checkOrdinaryUse(w.login(0, "tenant.acme", "ann"), "com.ann")
			checkOrdinaryUse(w.login(0, "tenant.globex", "bob"), "com.bob")
			checkOrdinaryUse(w.login(1, "tenant.globex", "eve"), "com.eve")
		})
	}
}

func TestTenantLeavesTheReserveToOtherTenants(t *testing.T) {
	t.Parallel()
	for name, request := range lastingRequests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newTenants(t, nil, "a", "b")
			fillByReconnecting(t, request, func(round int) *simtest.Tenant {
				return w.login(round%2, "tenant.acme", fmt.Sprint("user", round))
			})
			checkOrdinaryUse(w.login(0, "tenant.globex", "bob"), "com.bob")
			checkOrdinaryUse(w.Join(1, "realm1"), "com.guest")
		})
	}
}

func TestAnonymousClientLeavesTheReserveToOtherRealms(t *testing.T) {
	t.Parallel()
	for name, request := range lastingRequests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newTenants(t, nil, "a")
			fillByReconnecting(t, request, func(int) *simtest.Tenant { return w.Join(0, "realm1") })
			checkOrdinaryUse(w.login(0, "tenant.globex", "bob"), "com.bob")
		})
	}
}

func TestEndedSessionsAreReleasedAfterTheGrace(t *testing.T) {
	t.Parallel()
	w := newTenants(t, func(l *config.Limits) { l.TablesTotalBytes = 8 << 20 }, "a")
	w.login(0, "tenant.acme", "ann").Fill("limits.tables_total", `[64,1,{},"`+longURI+`.%d"]`)
	login := func(int) *simtest.Tenant { return w.login(0, "tenant.acme", "eve") }
	fillByReconnecting(t, lastingRequests["memberships"], login)
	w.Advance(session.DefaultResumeGrace + 5*time.Second)
	checkOrdinaryUse(login(0), "com.eve")
}

func TestClearingLeavesTombstonesToOtherTenants(t *testing.T) {
	t.Parallel()
	w := newTenants(t, nil, "a")
	const clearTopic = `[48,1,{},"kleeblatt.retained.clear",["topic.%d"]]`
	w.login(0, "tenant.acme", "eve").Fill("limits.retained_total", clearTopic)
	backend := w.login(0, "tenant.globex", "backend")
	for i := range 50 {
		backend.Must("[50,", clearTopic, i)
	}
}

// loginUntilRefused returns how many sessions the user gets.
func (ts *tenants) loginUntilRefused(limit, realm, user string) int {
	ts.T.Helper()
	for sessions := range 10_000 {
		if _, got := ts.tryLogin(0, realm, user); !strings.HasPrefix(got, "[2,") {
			if !strings.Contains(got, limit) {
				ts.T.Fatalf("got %s, want an error that names %s", got, limit)
			}
			return sessions
		}
	}
	ts.T.Fatal("the logins are never refused")
	return 0
}

func TestSessionsOfOneUserLeaveTheTablesToOthers(t *testing.T) {
	t.Parallel()
	w := newTenants(t, nil, "a")
	bob := w.login(0, "tenant.globex", "bob")
	w.loginUntilRefused("limits.tables_total", "tenant.acme", strings.Repeat("e", 500))
	checkOrdinaryUse(bob, "com.bob")
	w.login(0, "tenant.acme", "operator")
}

func TestSessionsOfOneUserLeaveConnectionsToOthers(t *testing.T) {
	t.Parallel()
	const limit = 200
	connections := func(l *config.Limits) { l.Connections = limit }
	alone := newTenants(t, connections, "a")
	for range limit {
		alone.login(0, "tenant.acme", "eve")
	}

	w := newTenants(t, connections, "a")
	w.login(0, "tenant.globex", "bob").Leave()
	if sessions := w.loginUntilRefused("limits.connections", "tenant.acme", "eve"); sessions != limit*3/4 {
		t.Errorf("one user got %d of %d sessions, want three quarters", sessions, limit)
	}
	w.login(0, "tenant.acme", "ann")
	w.login(0, "tenant.globex", "bob")
}

func TestMetaCallsOfOneUserLeaveRequestsToOthers(t *testing.T) {
	t.Parallel()
	w := newTenants(t, nil, "a", "b")
	const count = `[48,%d,{},"wamp.subscription.count_subscribers",[%s]]`
	subscribe := func(realm string) string {
		return strings.Trim(strings.TrimPrefix(w.login(1, realm, "reader").Must("[33,", `[32,1,{},"topic"]`), "[33,1,"),
			"]")
	}
	eve := w.login(0, "tenant.acme", "eve")
	hers := subscribe("tenant.acme")
	bob := w.login(0, "tenant.globex", "bob")
	his := subscribe("tenant.globex")
	// All calls arrive before the peer can respond.
	for i := range 9000 {
		eve.Loop.Handler.Received(eve.Conn, fmt.Appendf(nil, count, i+1, hers))
	}
	if got := bob.Request(count, 1, his); got != "[50,1,{},[1]]" {
		t.Errorf("another tenant got %s", got)
	}
	if got := eve.Take(); !strings.Contains(got, "limit of pending meta calls") ||
		strings.Count(got, ",{},[1]]") < 4096 {
		t.Errorf("%d calls succeeded, and the last response is %s",
			strings.Count(got, ",{},[1]]"), got[strings.LastIndex(got, "\n"):])
	}
}

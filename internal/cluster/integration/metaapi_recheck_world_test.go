package integration

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
	"kleeblatt/transport"
)

const (
	allFeatures = `{"caller":{},"publisher":{},"subscriber":{"features":{"subscription_revocation":true}},` +
		`"callee":{"features":{"registration_revocation":true}}}`
	noFeatures = `{"caller":{},"publisher":{},"subscriber":{},"callee":{}}`

	boardStep = 10 * time.Millisecond
)

// boardWorld is a cluster with the realms boards and other. Users log in with tokens, and an
// authorizer looks up their permissions in a database. Anonymous sessions are the backend.
type boardWorld struct {
	*simtest.World
	clients map[*simtest.Loop]map[transport.ConnID]*simtest.Tenant
	backend *simtest.Tenant // on the first node

	httpProcedures []*route.HTTPProcedure // take effect on reload

	isAllowed   map[string]bool // the database, by "authid uri"
	authorizers []*simtest.Tenant
	delay       func() time.Duration // the time between a lookup and its response; nil responds at once
	isDown      bool                 // the authorizer responds with an error
	isCacheable bool
	responses   []delayedResponse
	lookups     []string // "authid uri" of each call
}

type delayedResponse struct {
	at      int64
	from    *simtest.Tenant
	message string
}

func newBoardWorld(t testing.TB, names ...string) *boardWorld {
	w := &boardWorld{
		World: simtest.NewWorld(t, 2), clients: map[*simtest.Loop]map[transport.ConnID]*simtest.Tenant{},
		isAllowed: map[string]bool{}, isCacheable: true,
	}
	w.Now = int64(1000 * time.Hour)
	w.Configure = func(c *simnode.Config) {
		c.Realms = []string{"boards", "other"}
		c.TokenLifetimes = map[string]time.Duration{"boards": time.Hour, "other": time.Hour}
		c.TopicHistories = boardHistories
		c.Config = func(c *config.Config) { c.Limits.Rate = 0 }
	}
	w.StartCluster(2, names...)
	w.reload(nil)
	w.Advance(time.Second)
	w.backend = w.joinBackend(0, "boards")
	w.addAuthorizer(0, "boards")
	return w
}

var boardHistories = route.TopicHistories{
	{Match: wamp.Prefix, Pattern: "chat.", TopicLimits: route.TopicLimits{Events: 10}},
}

func mustCompileRules(list ...auth.Rule) *auth.Rules {
	rules, err := auth.NewRules(list)
	if err != nil {
		panic(err)
	}
	return rules
}

// reload configures the roles on all nodes. Users have the given rules in addition to the
// authorizer.
func (w *boardWorld) reload(principals *route.Principals, userRules ...auth.Rule) {
	call := auth.ActionsOf(auth.Call)
	backend := []auth.Rule{
		{Match: wamp.Prefix, Allow: auth.ActionsOf(auth.Call, auth.Register, auth.Publish)},
		{URI: "wamp.", Match: wamp.Prefix, Allow: call},
	}
	for _, uri := range []string{
		wamp.ProcedureRecheckUser, wamp.ProcedureRevokeUser, wamp.ProcedureRevokeToken, wamp.ProcedureForget,
	} {
		backend = append(backend, auth.Rule{URI: uri, Allow: call})
	}
	userRules = append(userRules, auth.Rule{URI: wamp.ProcedureAddTestament, Allow: call},
		auth.Rule{URI: "kleeblatt.user.", Match: wamp.Prefix, Allow: call})
	roles := map[string]*route.RoleConfig{
		auth.RoleAnonymous: {Rules: mustCompileRules(backend...)},
		"user": {
			Rules:      mustCompileRules(userRules...),
			Authorizer: &route.Authorizer{Procedure: "auth.decide"},
		},
	}
	for _, n := range w.Nodes {
		var realms []route.RealmConfig
		for _, name := range []string{"boards", "other"} {
			realms = append(realms, route.RealmConfig{
				Name:           name,
				Auth:           n.Realms().Get(name).CurrentAuth(),
				Roles:          roles,
				TopicHistories: boardHistories,
			})
			realms[len(realms)-1].HTTPProcedures = w.httpProcedures
		}
		n.Realms().Reload(realms, nil, principals)
		for i := range n.Loops {
			n.Post(i, worker.Input{Kind: worker.InReloaded})
		}
	}
	w.Run()
}

// connect connects to one of a node's workers, which take turns.
func (w *boardWorld) connect(node int) *simtest.Tenant {
	loops := w.Nodes[node].Loops
	l := loops[(len(w.clients[loops[0]])+len(w.clients[loops[1]]))%2]
	if w.clients[l] == nil {
		w.clients[l] = map[transport.ConnID]*simtest.Tenant{}
		l.OnSend = func(to transport.ConnID, body []byte) {
			c := w.clients[l][to]
			c.Received = append(c.Received, string(body))
		}
	}
	c := &simtest.Tenant{Client: l.Connect(wamp.JSON, 1<<24)}
	w.clients[l][c.Conn] = c
	return c
}

func (w *boardWorld) joinBackend(node int, realm string) *simtest.Tenant {
	c := w.connect(node)
	c.Must("[2,", `[1,%q,{"roles":%s}]`, realm, allFeatures)
	return c
}

func (w *boardWorld) addAuthorizer(node int, realm string) {
	c := w.joinBackend(node, realm)
	w.expect(c, `[64,1,{"invoke":"roundrobin"},"auth.decide"]`, "[65,")
	w.authorizers = append(w.authorizers, c)
}

// token returns a new token of a user. Its jti is the user's name.
func (w *boardWorld) token(user string, claims ...string) string {
	now := w.Now / int64(time.Second)
	return simnode.Token(fmt.Sprintf(`{"sub":%q,"jti":%[1]q,"iat":%d,"exp":%d%s}`,
		user, now, now+3600, strings.Join(claims, "")))
}

// loginAs logs in, and returns the client and its session id.
func (w *boardWorld) loginAs(node int, realm, token, features string) (c *simtest.Tenant, session uint64) {
	c = w.connect(node)
	c.Must("[4,", `[1,%q,{"agent":%q,"authmethods":["ticket"],"roles":%s}]`, realm, simtest.Agent, features)
	fmt.Sscanf(c.Must("[2,", `[5,%q,{}]`, token), "[2,%d", &session)
	return c, session
}

// member logs a user in, allows the topics, and subscribes to them.
func (w *boardWorld) member(node int, user string, topics ...string) *simtest.Tenant {
	c, _ := w.loginAs(node, "boards", w.token(user), allFeatures)
	for _, topic := range topics {
		w.isAllowed[user+" "+topic] = true
		w.expect(c, fmt.Sprintf(`[32,1,{},%q]`, topic), "[33,")
	}
	return c
}

// serve makes the authorizers look up the new requests, and send the responses that are due.
func (w *boardWorld) serve() {
	for isBusy := true; isBusy; {
		isBusy = false
		for _, c := range w.authorizers {
			received := c.Received
			c.Received = nil
			for _, message := range received {
				w.lookUp(c, message)
			}
		}
		responses := w.responses
		w.responses = nil
		for _, r := range responses {
			if r.at > w.Now {
				w.responses = append(w.responses, r)
				continue
			}
			isBusy = true
			r.from.Send([]byte(r.message))
		}
	}
}

func (w *boardWorld) lookUp(authorizer *simtest.Tenant, message string) {
	m := decode(w.T, message)
	if m[0] != json.Number("68") {
		return
	}
	args := m[4].([]any)
	key := fmt.Sprint(args[0].(map[string]any)["authid"], " ", args[1])
	w.lookups = append(w.lookups, key)
	r := delayedResponse{
		w.Now, authorizer, fmt.Sprintf(`[70,%s,{},[{"allow":%t,"cache":%t}]]`, m[1], w.isAllowed[key], w.isCacheable),
	}
	if w.isDown {
		r.message = fmt.Sprintf(`[8,68,%s,{},"app.database_down"]`, m[1])
	}
	if w.delay != nil {
		r.at += int64(w.delay())
	}
	w.responses = append(w.responses, r)
}

func decode(t testing.TB, message string) (m []any) {
	d := json.NewDecoder(strings.NewReader(message))
	d.UseNumber()
	if err := d.Decode(&m); err != nil {
		t.Fatalf("cannot decode the message %s: %v", message, err)
	}
	return m
}

// pass lets time pass while the authorizers work.
func (w *boardWorld) pass(d time.Duration) {
	for ; d > 0; d -= boardStep {
		w.serve()
		w.Advance(boardStep)
	}
	w.serve()
}

// await returns the next messages of a client, or "" if it gets none for 30 s.
func (w *boardWorld) await(c *simtest.Tenant) string {
	w.serve()
	for end := w.Now + int64(30*time.Second); len(c.Received) == 0 && w.Now < end; {
		w.Advance(boardStep)
		if !slices.Contains(w.authorizers, c) {
			w.serve()
		}
	}
	return c.Take()
}

// expect sends a request, and fails the test unless the response contains want.
func (w *boardWorld) expect(c *simtest.Tenant, request, want string) string {
	w.T.Helper()
	c.Send([]byte(request))
	got := w.await(c)
	if !strings.Contains(got, want) {
		w.T.Fatalf("%s: got %q, want %q", request, got, want)
	}
	return got
}

// received fails the test unless the client has got one message for each text, in order, which
// contains that text.
func (w *boardWorld) received(c *simtest.Tenant, want ...string) {
	w.T.Helper()
	if !slices.EqualFunc(c.Received, want, strings.Contains) {
		w.T.Fatalf("got %q, want %q", c.Received, want)
	}
	c.Received = nil
}

func recheckCall(user string) string {
	return fmt.Sprintf(`[48,1,{},%q,[%q]]`, wamp.ProcedureRecheckUser, user)
}

// recheck rechecks a user, and expects all nodes but the named ones to confirm.
func (w *boardWorld) recheck(user string, unconfirmed ...string) {
	w.T.Helper()
	w.expect(w.backend, recheckCall(user), w.recheckResult(unconfirmed...))
}

func (w *boardWorld) recheckResult(unconfirmed ...string) string {
	details := "{}"
	if len(unconfirmed) > 0 {
		details = `{"complete":false}`
	}
	names := strings.ReplaceAll(fmt.Sprintf("%q", unconfirmed), " ", ",")
	return fmt.Sprintf(`[50,1,%s,[{"confirmed":%d,"of":%d,"unconfirmed":%s}]]`,
		details, len(w.Nodes)-len(unconfirmed), len(w.Nodes), names)
}

// publish publishes the topic's name to each topic.
func (w *boardWorld) publish(topics ...string) {
	for _, topic := range topics {
		w.backend.Send(fmt.Appendf(nil, `[16,1,{},%q,[%[1]q]]`, topic))
	}
	w.pass(100 * time.Millisecond)
}

func (w *boardWorld) renew(c *simtest.Tenant, user string, claims ...string) {
	c.Send(fmt.Appendf(nil, `[48,9,{},%q,[%q]]`, wamp.ProcedureRenew, w.token(user, claims...)))
}

func constantDelay(d time.Duration) func() time.Duration {
	return func() time.Duration { return d }
}

//go:build unix

package operations

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

const tailConfig = `
realms: {realm1: {}, other: {}}
bridge: realm1
jwt: {secret: "` + e2e.ArchiveSecret + `", role: user}
users:
  - {authid: backend, role: backend, wampcra: backend-password}
  - {authid: guest, role: guest, wampcra: guest-password}
http_procedures:
  - {realm: realm1, procedure: app.orders, url: "http://%s/?key=url-password", secret: "whsec_YSBzZWNyZXQgZm9yIHRoZSB0ZXN0IG9mIHRhaWwu"}
roles:
  backend: [{uri: app., match: prefix, allow: [call, register, publish, subscribe]}, {uri: kleeblatt.user.recheck, allow: call}]
  user: [{uri: app., match: prefix, allow: [call, publish, subscribe]}]
  guest: {authorizer: app.authorize}
`

func startTailCluster(t *testing.T, nodes int, flags ...string) *e2e.Cluster {
	t.Parallel()
	config := testutil.TempFile(t, "node.yaml", fmt.Sprintf(tailConfig, ports.Address(t)))
	return e2e.StartCluster(t, nodes, append(flags, "--workers", "2", "--config", config)...)
}

func tokenFor(secret, jsonName string) string {
	return certs.Token(secret, fmt.Sprintf(`{"sub":"%s","exp":%d}`, jsonName, time.Now().Add(time.Hour).Unix()))
}

func connectUser(p *e2e.Node, realm, jsonName string) *client.Client {
	login := &auth.Credentials{Method: auth.MethodTicket, Secret: auth.Secret(tokenFor(e2e.ArchiveSecret, jsonName))}
	return e2e.Connect(p.T, client.Config{Realm: realm, Credentials: login}, p.WS())
}

func connectWithPassword(p *e2e.Node, name string) *client.Client {
	login := &auth.Credentials{Method: auth.MethodCRA, AuthID: name, Secret: auth.Secret(name + "-password")}
	return e2e.Connect(p.T, client.Config{Credentials: login}, p.WS())
}

func failLogin(p *e2e.Node, authID, ticket string) {
	login := &auth.Credentials{Method: auth.MethodTicket, AuthID: authID, Secret: auth.Secret(ticket)}
	if _, err := client.Dial(p.T.Context(),
		client.Config{URLs: []string{p.WS()}, Credentials: login, NoReconnect: true}); err == nil {
		p.T.Fatal("the login has succeeded")
	}
}

func postPublication(p *e2e.Node, password, body string) {
	response, err := http.Post("http://backend:"+password+"@"+p.Client+"/publish",
		"application/json", strings.NewReader(body))
	if err != nil {
		p.T.Fatal(err)
	}
	response.Body.Close()
}

func TestTailShowsTheCausesOfMistakes(t *testing.T) {
	c := startTailCluster(t, 2)
	n1 := c.Nodes[0]
	n2 := c.Nodes[1]
	tail := n1.Tail()
	tail.Await("n2", "watching")
	ann := connectUser(n1, "realm1", "ann")
	for _, subscriber := range []*client.Client{
		ann, connectUser(n1, "realm1", "bob"), connectUser(n2, "realm1", "cat"),
	} {
		e2e.Subscribe(t, subscriber, "app.room.1")
	}
	tail.Await("n2", "login", "cat", "role user")
	tail.Await("n2", "subscribe", "cat", "app.room.1")
	c.AwaitMesh()

	postPublication(n2, "backend-password", `{"topic": "app.rooms.1", "args": ["private"]}`)
	failLogin(n2, "", tokenFor("not the secret that the router has", "ann"))
	postPublication(n2, "backend-password", `{"topic": "app.room.1", "data": ["private"]}`)
	ann.Publish(t.Context(), "admin.news", client.Args("private"), nil)
	e2e.Call(t, ann, "app.orders", "private")
	e2e.Call(t, ann, "app.absent")
	e2e.Publish(t, ann, "app.room.1")

	tail.Await("n2", "publish", "backend", "app.rooms.1", "0 receivers: no session subscribes")
	tail.Await("n2", "refused", "login", "signature")
	tail.Await("n2", "ignored", "app.room.1", `"data"`, "args")
	tail.Await("n2", "publish", "app.room.1", "3 receivers; no payload")
	tail.Await("n1", "refused", "ann", "admin.news", `no rule of role "user"`)
	tail.Await("n1", "call", "app.orders", "connection refused")
	tail.Await("n1", "call", "app.absent", "not registered")
	tail.Await("n1", "publish", "ann", "2 receivers, 1 excluded")
	tail.ExpectNone("private", "password", "eyJ")
	if tail.Shows("refused  ", "backend", "login") {
		t.Error("a method that the bridge has only tried counts as a refusal")
	}

	n2.Signal(syscall.SIGSTOP)
	e2e.Publish(t, ann, "app.room.1")
	tail.Await("at least 1 receiver")
	tail.Await("n2", "missing")
	n1.Kill()
	tail.Await("cannot see any node")
}

func TestTailShowsThePrograms(t *testing.T) {
	c := startTailCluster(t, 2)
	tail := c.Nodes[0].Tail()
	tail.Await("n2", "watching")

	login := &auth.Credentials{Method: auth.MethodCRA, AuthID: "backend", Secret: "backend-password"}
	service := e2e.Connect(t, client.Config{Credentials: login, Agent: "orders/2.0"}, c.Nodes[1].WS())
	e2e.Publish(t, service, "app.news")
	e2e.Call(t, service, "app.absent")
	e2e.Connect(t, client.Config{Credentials: login, Agent: "a\x1b[2J\nb"}, c.Nodes[1].WS())

	for _, kind := range []string{"login", "publish", "call"} {
		tail.Await("n2", kind, "backend[orders/2.0]")
	}
	tail.Await("n2", "login", "backend[a")
	tail.ExpectNone("\x1b")
}

func TestTailShowsRefusedHandshakes(t *testing.T) {
	n := startTailCluster(t, 1).Nodes[0]
	tail := n.Tail("--realm", "realm1", "--user", "ann", "app.")
	handshake := func(path, origin, upgrade string) {
		request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.Client+path+"?token=private",
			nil)
		request.Header = http.Header{
			"Connection": {"Upgrade"}, "Upgrade": {upgrade}, "Origin": {origin},
			"Sec-Websocket-Key": {"dGhlIHNhbXBsZSBub25jZQ=="}, "Sec-Websocket-Version": {"13"},
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
	}
	const attempts = 20 // more than the log shows
	for range attempts {
		handshake("/ws", "https://shop.example", "websocket")
	}
	handshake("/socket&token=private", "", "websocket")
	handshake("/ws", "", "")
	handshake("/ws", "", "websocket")
	tail.Await("refused", "handshake", "/socket", "use /ws", "from 127.")
	tail.Await("refused", "handshake", "missing the header Upgrade")
	tail.Await("refused", "handshake", "no common subprotocol")
	if lines := strings.Count(tail.Log.String(), "handshake: origin https://shop.example"); lines != attempts {
		t.Errorf("%d lines for %d refusals of an origin", lines, attempts)
	}
	tail.ExpectNone("private")
}

func TestTailShowsUnsubscribesAndRechecks(t *testing.T) {
	c := startTailCluster(t, 2)
	tail := c.Nodes[0].Tail("--user", "guest")
	tail.Await("n2", "watching")
	backend := connectWithPassword(c.Nodes[0], "backend")
	guest := connectWithPassword(c.Nodes[1], "guest")
	var isRemoved atomic.Bool
	backend.Register(t.Context(), "app.authorize", nil,
		func(context.Context, *client.Invocation) (client.Payload, error) {
			return client.Args(!isRemoved.Load()), nil
		})
	c.AwaitMesh()
	e2e.Subscribe(t, guest, "app.room")
	subscription, err := guest.Subscribe(t.Context(), "app.news", wamp.Exact, func(client.Event) {})
	if err != nil {
		t.Fatal(err)
	}
	subscription.Unsubscribe(t.Context())
	isRemoved.Store(true)
	e2e.Call(t, backend, wamp.ProcedureRecheckUser, "guest")
	tail.Await("n2", "unsubscribe", "guest", "app.news", "by the client")
	tail.Await("n1", "recheck", "guest", "session", `requested by "backend"`)
	tail.Await("n2", "recheck", "guest", "authorizing session")
	tail.Await("n2", "unsubscribe", "guest", "app.room", "revoked")
}

func TestTailShowsDecisionsAndCalls(t *testing.T) {
	n := startTailCluster(t, 1).Nodes[0]
	backend := connectWithPassword(n, "backend")
	guest := connectWithPassword(n, "guest")
	e2e.Register(t, backend, "app.busy", wamp.Single, "result")
	useCaches := func() {
		for range 3 {
			e2e.Call(t, backend, "app.busy")
			e2e.Publish(t, backend, "app.busy")
		}
	}
	useCaches()
	tail := n.Tail()
	useCaches()
	e2e.Call(t, guest, "app.early")
	backend.Register(t.Context(), "app.authorize", nil,
		func(context.Context, *client.Invocation) (client.Payload, error) {
			return client.Args(map[string]bool{"allow": true, "cache": true}), nil
		})
	backend.Register(t.Context(), "app.hangs", nil,
		func(ctx context.Context, _ *client.Invocation) (client.Payload, error) {
			<-ctx.Done()
			return client.Payload{}, ctx.Err()
		})
	e2e.Publish(t, guest, "app.news")
	e2e.Publish(t, guest, "app.news")
	ctx, cancel := e2e.Context(t)
	go guest.Call(ctx, "app.hangs", client.Payload{}, nil)
	tail.Await("call", "app.hangs", "no result yet")
	cancel()
	tail.Await("call", "app.hangs", wamp.ErrCanceled)
	tail.Await("authorize", "guest", "app.early", "is not registered")
	tail.Await("authorize", "guest", "app.news", "publish: allowed (cached)")
	if lines := strings.Count(tail.Log.String(), "app.busy"); lines != 6 {
		t.Errorf("%d lines for 3 calls and 3 publications", lines)
	}
}

func TestTailProtectsPayloadsAndCredentials(t *testing.T) {
	tokens := testutil.TempFile(t, "tokens", "anna full "+e2e.DebugFull+"\nviewer read-only "+e2e.DebugReadOnly+"\n")
	n := startTailCluster(t, 1, "--admin-token-file", tokens).Nodes[0]
	readOnly := testutil.TempFile(t, "token", e2e.DebugReadOnly)
	for want, flags := range map[string][]string{
		"requires a token": nil,
		"full access":      {"--token-file", readOnly, "--payloads"},
	} {
		if status, _, stderr := e2e.Command(t, append([]string{"tail", "--admin", n.Admin}, flags...)...); status !=
			e2e.ExitFailed || !strings.Contains(stderr, want) {
			t.Errorf("with %v: status %d, %s", flags, status, stderr)
		}
	}
	plain := n.Tail("--admin", n.Admin, "--token-file", readOnly, "-o", "json")
	full := n.Tail("--admin", n.Admin, "--token-file", tokens, "--payloads")
	e2e.Eventually(t, "the audit log has the request for payloads", func() bool {
		return e2e.Tail{Process: n.Process}.Shows("admin action completed", "/tail?payloads=true", "anna")
	})

	ann := connectUser(n, "realm1", "ann")
	backend := connectWithPassword(n, "backend")
	token := tokenFor(e2e.ArchiveSecret, "ann")
	e2e.Register(t, backend, "app.authorize", wamp.Single, "result-password")
	e2e.Register(t, backend, "app.works", wamp.Single, "private result")
	backend.Register(t.Context(), "app.fails", nil, func(context.Context, *client.Invocation) (client.Payload, error) {
		return client.Payload{}, &client.Error{URI: "app.error", Payload: client.Args("private\n\x1b[2Jerror")}
	})
	e2e.Call(t, ann, wamp.ProcedureRenew, token)
	e2e.Call(t, ann, "app.authorize", "argument-password")
	e2e.Call(t, ann, "app.works", "private argument")
	e2e.Call(t, ann, "app.fails")
	e2e.Call(t, ann, wamp.ProcedureRetainedClear, `call "quoted-password`)
	e2e.Call(t, ann, wamp.ProcedureRetainedClear, "kleeblatt.reserved-password")
	e2e.Call(t, ann, wamp.ProcedurePresenceList, int64(47114711471147))
	e2e.Call(t, backend, wamp.ProcedureRecheckUser, token)
	e2e.Call(t, backend, wamp.ProcedureRecheckUser, "bob", "surplus-password", int64(47114711471147))
	failLogin(n, token, "wrong-password")
	failLogin(n, "Bearer "+token, "wrong-password")
	failLogin(n, "eve\n\x1b[2J\u202e", "wrong-password")
	postPublication(n, "wrong-password", `{}`)
	postPublication(n, "backend-password", `{"topic": "app.news", "args": "private"}`)
	postPublication(n, "backend-password", `[{"topic": "app.news", "data": "private"}]`)
	e2e.Publish(t, ann, "app.last", "private event")

	full.Await("app.works", `["private argument"] -> ["private result"]`)
	full.Await("app.fails", "app.error", `private\n\x1b[2Jerror`)
	full.Await(`"eve\n\x1b[2J\u202e"`)
	full.Await("app.last", `["private event"]`)
	plain.Await(`"uri":"app.last"`, `"receivers":{"sent":0,`, `"exact":true`)
	plain.ExpectNone("private")
	for _, tail := range []e2e.Tail{plain, full} {
		tail.Await(wamp.ProcedureRenew)
		tail.Await("backend", "POST /publish", "status 401")
		tail.Await("backend", "args must be a list", "status 400")
		tail.Await("backend", "unknown key", "data")
		tail.Await(wamp.ProcedurePresenceList, "argument 1 is …; it must be a URI")
		tail.Await(wamp.ProcedureRecheckUser, "whole token")
		tail.Await(wamp.ProcedureRecheckUser, "ignored argument 2")
		tail.ExpectNone("-password", "47114711471147", "eyJ", "\x1b", "\u202e")
	}

	testutil.WriteFile(t, tokens, "anna read-only "+e2e.DebugFull+"\n")
	plain.Await("rejected the token")
	full.Await("full access")
}

func TestTailFilters(t *testing.T) {
	n := startTailCluster(t, 1).Nodes[0]
	byRealm := n.Tail("--realm", "other")
	byUser := n.Tail("--user", "ann")
	byPrefix := n.Tail("app.b")
	e2e.Subscribe(t, connectUser(n, "realm1", "ann"), "app.a")
	e2e.Publish(t, connectUser(n, "realm1", "bob"), "app.a")
	cat := connectUser(n, "other", "cat")
	e2e.Publish(t, cat, "app.a")
	e2e.Publish(t, cat, "app.b")
	byRealm.Await("other", "app.a", "0 receivers")
	byRealm.ExpectNone("realm1", "warning")
	n.Tail("--realm", "Other").Await("warning", `unknown realm "Other"`)
	byUser.Await("event", "ann", "app.a")
	byUser.ExpectNone("bob")
	byPrefix.Await("app.b")
	byPrefix.ExpectNone("app.a", "login")
}

func TestTailSkipsLinesInsteadOfSlowingTraffic(t *testing.T) {
	n := startTailCluster(t, 1).Nodes[0]
	tail := n.Tail()
	stalled := n.Tail("--payloads")
	stalled.Cmd.Process.Signal(syscall.SIGSTOP)
	ann := connectUser(n, "realm1", "ann")
	// the stream has six bytes for each <
	payload := client.JSONPayload([]byte(`["`+strings.Repeat("<", 1000)+`"]`), nil)
	e2e.Eventually(t, "the stalled reader's socket is full", func() bool {
		for range 500 {
			ann.Publish(t.Context(), "app.flood", payload, nil)
		}
		e2e.Publish(t, ann, "app.flood")
		return strings.Count(tail.Log.String(), "lines were skipped (publish)") >= 2
	})
	e2e.Call(t, ann, "admin.during")
	tail.Await("refused", "admin.during")
	stalled.Cmd.Process.Signal(syscall.SIGCONT)
	stalled.Await("skipped")
	e2e.Eventually(t, "the topic is shown again", func() bool {
		e2e.Publish(t, ann, "app.flood", 1)
		return stalled.Shows("[1]")
	})
}

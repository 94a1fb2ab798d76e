//go:build !slim

package node

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"kleeblatt/internal/auth"
	wampclient "kleeblatt/internal/client"
	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/ops/metaapi"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// backendCall is a request as a backend sees it.
type backendCall struct {
	Realm, Procedure, Router string
	Args                     []any
	Caller                   *struct{ AuthID string }
	Details                  map[string]string
	path                     string
}

// serveBackend starts a backend and returns its URL. An empty response stands for status 500.
func serveBackend(t *testing.T, respond func(context.Context, backendCall) string) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		call := backendCall{path: r.URL.Path}
		body, _ := io.ReadAll(r.Body)
		json.Unmarshal(body, &call)
		response := respond(r.Context(), call)
		if response == "" {
			w.WriteHeader(http.StatusInternalServerError)
		}
		io.WriteString(w, response)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func httpEntry(url, keys string) string {
	return fmt.Sprintf("  - {%s, url: %q, secret: whsec_%s}\n", keys, url, strings.Repeat("A", 32))
}

const (
	backendUsers   = "users: [{authid: backend, role: backend, ticket: sesame}]\n"
	appPrefixEntry = "realm: realm1, procedure: app., match: prefix"
)

func runWithBackend(t *testing.T, text string) (*Node, *logbook) {
	t.Helper()
	n, log := runLogged(t, embedderSettings{}, "--config", configFile(t, text),
		"--workers", "2", "--listen", "ws://127.0.0.1:0/ws", "--bridge", "realm1")
	settle(t, n)
	return n, log
}

func TestHTTPProcedureRoutingAndDisclosure(t *testing.T) {
	t.Parallel()
	url := serveBackend(t, func(_ context.Context, c backendCall) string {
		if c.Procedure == "app.busy" {
			return `{"error":"wamp.error.unavailable"}`
		}
		return fmt.Sprintf(`{"args":["%s %s %v%s%s"]}`, c.path, c.Realm, c.Caller, c.Router, c.Details["x_key"])
	})
	n, log := runWithBackend(t, backendUsers+`realms: {realm1: {}, "t.*": {disclose: rules}}`+"\nhttp_procedures:\n"+
		httpEntry(url+"/prefix", appPrefixEntry)+
		httpEntry(url+"/longer", "realm: realm1, procedure: app.x, match: prefix")+
		httpEntry(url+"/exact", "realm: realm1, procedure: app.x, disclose_caller: no")+
		httpEntry(url+"/named", "realm: t.b, procedure: app.x")+
		httpEntry(url+"/template", `realm: "t.*", procedure: app.x`))
	for _, c := range []struct{ realm, body, want string }{
		{"realm1", `"app.a","caller":{"authid":"root"},"router":"authorizer"`, `"/prefix realm1 &{backend}"`},
		{"realm1", `"app.x.y"`, "/longer"},
		{"realm1", `"app.x"`, "/exact realm1 <nil>"},
		{"realm1", `"app.x","options":{"disclose_me":true}`, "/exact realm1 &{backend}"},
		{"realm1", `"app.x","options":{"x_key":"key"}`, "/exact realm1 <nil>key"},
		{"realm1", `"app.busy"`, wamp.ErrNoAvailableCallee},
		{"t.a", `"app.x","options":{"disclose_me":true}`, "/template t.a <nil>"},
		{"t.b", `"app.x"`, "/named t.b"},
		{"t.a", `"app.a"`, wamp.ErrNoSuchProcedure},
	} {
		if _, got := postTo(t, n, "/call?realm="+c.realm, `{"procedure":`+c.body+`}`, asBackend); !strings.Contains(got,
			c.want) {
			t.Errorf("%s in %s: got %s, want %s", c.body, c.realm, got, c.want)
		}
	}
	if !log.contains(`keys="caller, router"`) {
		t.Errorf("the bridge has not logged the ignored keys:\n%s", log)
	}
}

func TestHTTPAuthorizerOutageRemovesNoUser(t *testing.T) {
	t.Parallel()
	var response atomic.Value
	response.Store(`{"args":[true]}`)
	url := serveBackend(t, func(_ context.Context, c backendCall) string {
		if c.Router != "authorizer" || c.Caller != nil {
			t.Errorf("the backend got %+v", c)
		}
		return response.Load().(string)
	})
	n, log := runWithBackend(t, recheckConfig+"http_procedures:\n"+httpEntry(url, appPrefixEntry))
	bearer := "Bearer " + issueToken("zoe", "1")
	asZoe := func(r *http.Request) { r.Header.Set("Authorization", bearer) }
	stream := readEvents(t, requestStream(t, n, http.MethodGet, "topic=board.1", "Authorization", bearer))
	if _, got := postTo(t, n, "/call", `{"procedure":"app.authorize"}`, asZoe); !strings.Contains(got,
		"only the router may call") {
		t.Errorf("a client's call of the authorizer: %s", got)
	}
	if _, got := postTo(t, n, "/call", `{"procedure":"kleeblatt.cluster.explain","args":["app.a"]}`,
		asZoe); !strings.Contains(got, "HTTP backend") || strings.Contains(got, url) {
		t.Errorf("a client's explain: %s", got)
	}

	for _, failure := range []string{`{}`, `false`, `{"args":["yes"]}`, `{"error":"wamp.error.runtime_error"}`, ""} {
		response.Store(failure)
		if _, got := postTo(t, n, "/publish", `{"topic":"board.1"}`, asZoe); !strings.Contains(got,
			wamp.ErrAuthorizationFailed) || strings.Contains(got, url) {
			t.Errorf("a request after the response %q: %s", failure, got)
		}
		if _, got := postTo(t, n, "/call", `{"procedure":"kleeblatt.user.recheck","args":["zoe"]}`,
			asBackend); !strings.Contains(got, `"confirmed":0`) {
			t.Errorf("a recheck after the response %q: %s", failure, got)
		}
	}
	namesCause := func(v any) bool {
		return strings.Contains(fmt.Sprint(v), url) && strings.Contains(fmt.Sprint(v), "status 500")
	}
	eventually(t, "the alarm and the log name the URL and the cause", func() bool {
		_, alarms := n.Alarms()
		return namesCause(log) && slices.ContainsFunc(alarms, func(a alarm.Alarm) bool {
			return a.Name == "backend_failing" && namesCause(a)
		})
	})
	operator := metaapi.ClusterAdmin{RunOnClusterLoop: n.runMetaOnClusterLoop}
	if got, err := operator.DescribeTopic(admin.TopicQuery{Realm: "realm1", Topic: "board.1"}); !namesCause(got) {
		t.Errorf("explain --admin: %v, %v", got, err)
	}
	if got, err := operator.DiagnoseDelivery(admin.VerdictQuery{User: "zoe", Topic: "app.a"}); !namesCause(got) {
		t.Errorf("explain --user: %v, %v", got, err)
	}

	response.Store(`{"args":[false]}`)
	revokeByBridge(t, []*Node{n}, wamp.ProcedureRecheckUser, "zoe")
	stream.expectEnd(wamp.ErrNotAuthorized, "")
}

func TestHTTPAuthenticatorOpensATemplatedRealm(t *testing.T) {
	t.Parallel()
	url := serveBackend(t, func(_ context.Context, c backendCall) string {
		if c.Router != "authenticator" || c.Realm != c.Args[0] {
			t.Errorf("the backend got %+v", c)
		}
		return map[any]string{
			"ann": `{"args": [ {"role": "customer", "claims": {"n": -1.5}} ]}`,
			"bob": `{"error":"app.denied"}`,
		}[c.Args[1]]
	})
	n, _ := runWithBackend(t, `realms: [realm1, "t.*"]`+
		"\nauthenticator: {procedure: app.login, methods: [ticket], roles: [customer]}\nroles: {customer: []}\nhttp_procedures:\n"+
		httpEntry(url, `realm: "t.*", procedure: app.login`))
	for user, want := range map[string]string{
		"ann": "<nil>",
		"bob": wamp.ErrAuthenticationDenied,
		"eve": wamp.ErrAuthenticationFailed,
	} {
		got := fmt.Sprint(login(t, n, "t."+user, wamp.CBOR,
			&auth.Credentials{Method: auth.MethodTicket, AuthID: user, Secret: "a"}))
		if !strings.Contains(got, want) || strings.Contains(got, url) {
			t.Errorf("%s: got %s, want %s", user, got, want)
		}
	}
}

func TestHTTPProcedureReplacesRegistrationsOnReload(t *testing.T) {
	t.Parallel()
	url := serveBackend(t, func(context.Context, backendCall) string { return `{"args":["http"]}` })
	n, _ := runWithBackend(t, backendUsers)
	c := joinAs(t, n, "backend", "sesame")
	register := func(uri string, match wamp.Match) error {
		_, err := c.Register(t.Context(), uri, &wampclient.RegisterOptions{Match: match},
			func(context.Context, *wampclient.Invocation) (wampclient.Payload, error) {
				return wampclient.Args(uri), nil
			})
		return err
	}
	callee := func(uri string) (name string) {
		r, err := c.Call(t.Context(), uri, wampclient.Payload{}, nil)
		if err != nil {
			return err.Error()
		}
		r.Payload.Decode(&name)
		return name
	}
	reloadAndExpect := func(entries, uri, want string) {
		t.Helper()
		if err := reload(t, n, n.cfg.File, backendUsers+entries); err != nil {
			t.Fatal(err)
		}
		if got := callee(uri); got != want {
			t.Errorf("%s is served by %s, want %s", uri, got, want)
		}
	}
	entries := "http_procedures:\n" + httpEntry(url, appPrefixEntry)
	if err := register("a", wamp.Prefix); err != nil {
		t.Fatal(err)
	}
	reloadAndExpect("", "app.a", "a")
	reloadAndExpect(entries, "app.a", "http") // although the route is cached, and the wider registration stays
	for uri, match := range map[string]wamp.Match{"app.b": wamp.Exact, "app.": wamp.Prefix, "app..b": wamp.Wildcard} {
		if err := register(uri, match); !wampclient.HasURI(err, wamp.ErrNotAuthorized) {
			t.Errorf("registering %s: %v", uri, err)
		}
	}
	reloadAndExpect("", "app.a", "a")
	if err := register("app.a", wamp.Exact); err != nil {
		t.Fatal(err)
	}
	reloadAndExpect(entries, "app.a", "http")
	eventually(t, "the registration is revoked", func() bool {
		_, got := postTo(t, n, "/call", `{"procedure":"wamp.registration.lookup","args":["app.a"]}`, asBackend)
		return strings.Contains(got, `"args":[null]`)
	})
}

func TestHTTPCallIsAbortedByItsCallerButNotByADrain(t *testing.T) {
	t.Parallel()
	var inFlight atomic.Int32
	release := make(chan struct{})
	url := serveBackend(t, func(ctx context.Context, _ backendCall) string {
		inFlight.Add(1)
		defer inFlight.Add(-1)
		select {
		case <-ctx.Done():
		case <-release:
		}
		return "{}"
	})
	n, _ := runWithBackend(t, backendUsers+"http_procedures:\n"+httpEntry(url, appPrefixEntry+", timeout: 5m"))
	outcome := make(chan error, 1)
	call := func(ctx context.Context, mode wamp.CancelMode) *wampclient.Client {
		c := joinAs(t, n, "backend", "sesame")
		go func() {
			_, err := c.Call(ctx, "app.slow", wampclient.Payload{}, &wampclient.CallOptions{CancelMode: mode})
			outcome <- err
		}()
		eventually(t, "the request arrives", func() bool { return inFlight.Load() == 1 })
		return c
	}
	expectAbort := func() {
		eventually(t, "the request is aborted", func() bool { return inFlight.Load() == 0 && len(outcome) == 1 })
		if <-outcome == nil {
			t.Error("an aborted call has succeeded")
		}
	}
	for _, mode := range []wamp.CancelMode{wamp.CancelKill, wamp.CancelKillNoWait, wamp.CancelSkip} {
		ctx, cancel := context.WithCancel(t.Context())
		call(ctx, mode)
		cancel()
		expectAbort()
	}
	call(t.Context(), wamp.CancelKill).Close()
	expectAbort()

	call(t.Context(), wamp.CancelKill)
	drained := make(chan struct{})
	go func() {
		defer close(drained)
		n.Drain()
	}()
	eventually(t, "the drain begins", func() bool { return !n.isReady() })
	close(release)
	if err := <-outcome; err != nil {
		t.Errorf("the call during the drain: %v", err)
	}
	<-drained
}

func TestAnonymousSessionsOfOneAddressLeaveBackendSlots(t *testing.T) {
	t.Parallel()
	const concurrency = 8
	url := serveBackend(t, func(ctx context.Context, c backendCall) string {
		if c.Procedure == "app.hang" {
			<-ctx.Done()
		}
		return "{}"
	})
	n, _ := runWithBackend(t, backendUsers+"unlisted_roles: allow\nanonymous: guest\nhttp_procedures:\n"+
		httpEntry(url, fmt.Sprint(appPrefixEntry, ", timeout: 5m, concurrency: ", concurrency)))
	for range concurrency {
		c := join(t, n)
		c.send(codec.AppendCall(nil, ser, c.next(), nil, "app.hang", codec.Payload{}))
		c.subscribe("barrier", wamp.Exact) // the node has then read the call
	}
	if status, got := postTo(t, n,
		"/call", `{"procedure":"app.quick","options":{"timeout":20000}}`, asBackend); status != http.StatusOK {
		t.Errorf("a user's call: %s", got)
	}
}

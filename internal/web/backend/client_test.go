package backend

import (
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const patience = 30 * time.Second

// fixture is a Client with one entry, whose server hands each request to the test.
type fixture struct {
	t        *testing.T
	client   Client
	entry    Entry
	server   *httptest.Server
	requests chan *request
}

type request struct {
	*http.Request
	body      []byte
	procedure string
	handler   chan http.HandlerFunc
}

func (r *request) respond(body string) { r.handler <- respondWith(http.StatusOK, body) }

func respondWith(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", "/other")
		w.WriteHeader(status)
		io.WriteString(w, body)
	}
}

func newFixture(t *testing.T, concurrency int) *fixture {
	f := &fixture{t: t, requests: make(chan *request, 100)}
	f.server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		var decoded requestHead
		json.Unmarshal(body, &decoded)
		x := &request{r, body, decoded.Procedure, make(chan http.HandlerFunc, 1)}
		f.requests <- x
		select {
		case handler := <-x.handler:
			handler(w, r)
		case <-r.Context().Done():
		}
	}))
	t.Cleanup(f.server.Close)
	t.Cleanup(f.client.Close)
	f.entry = Entry{
		URL:              f.server.URL + "?key=hidden",
		Timeout:          2 * patience,
		Concurrency:      concurrency,
		QueueLength:      16,
		MaxResponseBytes: 1024,
	}
	f.reload()
	return f
}

func (f *fixture) reload() { f.client.Configure([]Entry{f.entry}, slog.New(slog.DiscardHandler)) }

func receive[T any](t *testing.T, c <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-c:
	case <-time.After(patience):
		t.Fatal("timed out")
	}
	return value
}

type startedCall struct {
	*route.HTTPCall
	done chan struct{}
}

func (f *fixture) start(call route.HTTPCall) startedCall {
	c := startedCall{&call, make(chan struct{})}
	f.client.Start(&call, func() { close(c.done) })
	return c
}

// call calls a procedure that is named after its user.
func (f *fixture) call(user string) startedCall {
	return f.start(route.HTTPCall{Procedure: user, Owner: reserve.Owner{Realm: "realm1", User: user}})
}

func (f *fixture) expectRequest(procedure string) *request {
	f.t.Helper()
	r := receive(f.t, f.requests)
	if r.procedure != procedure {
		f.t.Fatalf("the backend got %s, want %s", r.procedure, procedure)
	}
	return r
}

func (f *fixture) expectOutcome(c startedCall, errorURI, cause string) {
	f.t.Helper()
	receive(f.t, c.done)
	r := c.Response
	if r.ErrorURI != errorURI || !strings.Contains(r.FailureCause, cause) || (cause == "") != (r.FailureText == "") {
		f.t.Fatalf("got %+v, want the error %q with the cause %q", r, errorURI, cause)
	}
	if strings.Contains(r.FailureText, "127.0.0.1") || strings.Contains(r.FailureText+r.FailureCause, "hidden") {
		f.t.Fatalf("the failure reveals too much: %+v", r)
	}
}

// The expected value is the test vector of the Standard Webhooks libraries.
func TestSignature(t *testing.T) {
	key, _ := base64.StdEncoding.DecodeString("MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw")
	const want = "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="
	if got := sign([][]byte{key, key},
		"msg_p5jXN8AQM9LWM0D4loKWxJek", "1614265330", []byte(`{"test": 2432232314}`)); got != want+" "+want {
		t.Errorf("signing with two equal keys gave %q, want %q twice", got, want)
	}
}

func TestRequestsAreSignedAndShareAConnection(t *testing.T) {
	f := newFixture(t, 1)
	f.entry.SigningKeys = [][]byte{[]byte("new"), []byte("old")}
	f.entry.Headers = map[string]string{"Authorization": "Bearer a", "Host": "app.example"}
	f.reload()
	addresses := map[string]bool{}
	ids := map[string]bool{}
	for _, s := range []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR} {
		_, payload := codec.AppendPayload(nil, s, []any{1, "<ä>"}, codec.Dict{{Key: "router", Value: "authorizer"}})
		c := f.start(route.HTTPCall{
			Realm:      "r",
			Procedure:  "p",
			Serializer: s,
			Payload:    payload,
			Caller:     &route.HTTPCaller{Session: 7, AuthID: `"`, AuthRole: "u"},
		})
		r := f.expectRequest("p")
		if string(r.body) !=
			`{"realm":"r","procedure":"p","args":[1,"<ä>"],"kwargs":{"router":"authorizer"},"caller":{"session":7,"authid":"\"","authrole":"u"}}` {
			t.Errorf("a call in %v was posted as %s, want its realm, procedure, payload and caller as JSON", s, r.body)
		}
		header := r.Header.Get
		signature := sign(f.entry.SigningKeys, header("webhook-id"), header("webhook-timestamp"), r.body)
		if header("webhook-signature") != signature || header("Authorization") != "Bearer a" ||
			r.Host != "app.example" {
			t.Errorf("the request has host %s and the headers %v, want app.example, the bearer token and signature %s",
				r.Host, r.Header, signature)
		}
		addresses[r.RemoteAddr] = true
		ids[header("webhook-id")] = true
		r.respond(`{}`)
		f.expectOutcome(c, "", "")
	}
	if len(addresses) != 1 || len(ids) != 3 {
		t.Errorf("connections %v, ids %v", addresses, ids)
	}
}

func redirectTo(location string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", location)
		w.WriteHeader(http.StatusSeeOther)
	}
}

func TestResponses(t *testing.T) {
	f := newFixture(t, 1)
	for i, c := range []struct {
		handler                  http.HandlerFunc
		errorURI, payload, cause string
	}{
		{respondWith(200, `{"args": [1], "kwargs": [], "error": null}`), "", "[1]", ""},
		{respondWith(200, `{"error": "app.no", "kwargs": {"a":1}}`), "app.no", `[],{"a":1}`, ""},
		{respondWith(200, "\ufeff\n{ \"\\u0061rgs\" :\n[1, 2] }\n"), "", "[1, 2]", ""},
		{func(http.ResponseWriter, *http.Request) {
			panic(http.ErrAbortHandler)
		}, wamp.ErrCanceled, "", "the connection failed"},
		{respondWith(307, ``), wamp.ErrCanceled, "", "no redirects"},
		{redirectTo("/signin;id=hidden?next=hidden#hidden"), wamp.ErrCanceled, "", "redirects to /signin; the node"},
		{
			redirectTo("https://ann:hidden@sso.example/\u202e?hidden"), wamp.ErrCanceled, "",
			"redirects to https://sso.example/%E2%80%AE; the node",
		},
		{redirectTo("?hidden"), wamp.ErrCanceled, "", "redirects to the same path; the node"},
		{respondWith(201, `{"args": [true]}`), wamp.ErrCanceled, "", "status 201"},
		{respondWith(403, `{"error": "app.hidden"}`), wamp.ErrCanceled, "", "status 403"},
		{respondWith(503, `hidden`), wamp.ErrCanceled, "", "status 503"},
		{respondWith(200, ``), wamp.ErrCanceled, "", "not a JSON object"},
		{respondWith(200, `null`), wamp.ErrCanceled, "", "not a JSON object"},
		{respondWith(200, `{} hidden`), wamp.ErrCanceled, "", "not a JSON object"},
		{respondWith(200, `{"allow": true}`), wamp.ErrCanceled, "", `unknown key "allow"`},
		{respondWith(200, `{"args": true}`), wamp.ErrCanceled, "", "not a list"},
		{respondWith(200, `{"error": "a hidden text"}`), wamp.ErrCanceled, "", "not a URI"},
		{respondWith(200, `{"error": "", "args": [true]}`), wamp.ErrCanceled, "", "not a URI"},
		{respondWith(200, `{}`+strings.Repeat(" ", 1023)), wamp.ErrCanceled, "", "max_response"},
	} {
		name := fmt.Sprint(i) // a repeated request would have the previous name
		call := f.call(name)
		f.expectRequest(name).handler <- c.handler
		f.expectOutcome(call, c.errorURI, c.cause)
		if got := string(call.Response.Payload.Raw); got != c.payload {
			t.Errorf("case %d has the payload %s", i, got)
		}
	}
	f.server.Close()
	f.entry.Concurrency++ // drops the idle connection
	f.reload()
	f.expectOutcome(f.call("joe"), wamp.ErrUnavailable, "refused")
	if got := f.client.Failures(); len(got) != 1 || got[0].URL != f.server.URL ||
		!strings.Contains(got[0].Cause, "refused") {
		t.Errorf("after the server closed, the failures are %+v, want one refused connection to %s", got, f.server.URL)
	}
}

func TestTLSIsVerified(t *testing.T) {
	f := newFixture(t, 1)
	var requests atomic.Int32
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		io.WriteString(w, "{}")
	}))
	defer server.Close()
	f.entry.URL = server.URL
	f.reload()
	f.expectOutcome(f.call("joe"), wamp.ErrUnavailable, "certificate")
	f.entry.CACerts = []*x509.Certificate{server.Certificate()}
	f.reload()
	f.expectOutcome(f.call("joe"), "", "")
	if requests.Load() != 1 {
		t.Errorf("%d requests", requests.Load())
	}
}

func TestUsersTakeTurns(t *testing.T) {
	f := newFixture(t, 1)
	var last startedCall
	for range 30 {
		last = f.call("flood")
	}
	f.expectOutcome(last, wamp.ErrUnavailable, "is full")
	f.call("ann")
	for _, user := range []string{"flood", "flood", "ann", "flood"} {
		f.expectRequest(user).respond("{}")
	}
}

func TestSlotsAreReservedForOtherUsersAndRechecks(t *testing.T) {
	f := newFixture(t, 5)
	f.entry.ServesAuthorizer = true
	f.reload()
	for range 10 {
		f.call("flood")
	}
	for range 3 {
		f.expectRequest("flood")
	}
	f.call("ann")
	ann := f.expectRequest("ann")
	f.call("bob")
	f.start(route.HTTPCall{
		Procedure: "recheck",
		Purpose:   route.ForRecheck,
		Owner:     reserve.Owner{Realm: "realm1", User: "flood"},
	})
	f.expectRequest("recheck")
	ann.respond("{}")
	f.expectRequest("bob")
}

func TestSlowCallsOfSeveralUsersLeaveSlots(t *testing.T) {
	for name, c := range map[string]struct {
		entryRealm, otherRealm string
		users                  int
	}{
		"for another user":   {"tenant.a", "tenant.a", 2},
		"for another tenant": {"tenant.*", "tenant.b", 8},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, 8)
			f.entry.Key.Realm = c.entryRealm
			f.reload()
			call := func(procedure, realm, user string) {
				f.start(route.HTTPCall{
					Entry:     f.entry.Key,
					Procedure: procedure,
					Owner:     reserve.Owner{Realm: realm, User: user, RealmFromTemplate: true},
				})
			}
			for i := range 10 {
				call("slow", "tenant.a", fmt.Sprint(i%c.users))
			}
			for range 6 {
				f.expectRequest("slow")
			}
			call("other", c.otherRealm, "ann")
			f.expectRequest("other")
		})
	}
}

func TestEndedCallsAreAbortedOrNeverSent(t *testing.T) {
	f := newFixture(t, 1)
	running := f.call("running")
	r := f.expectRequest("running")
	queued := f.call("queued")
	f.client.Cancel(queued.HTTPCall)
	f.expectOutcome(queued, wamp.ErrCanceled, "canceled")
	f.expectOutcome(f.start(route.HTTPCall{Timeout: time.Millisecond}), wamp.ErrTimeout, "caller's timeout")
	if got := f.client.Failures(); got != nil {
		t.Errorf("callers have raised the alarm: %v", got)
	}
	f.expectOutcome(f.start(route.HTTPCall{Timeout: time.Millisecond, Purpose: route.ForLogin}), wamp.ErrUnavailable,
		"expire in the queue")
	f.client.Cancel(running.HTTPCall)
	receive(t, r.Context().Done())
	f.expectOutcome(running, wamp.ErrCanceled, "canceled")

	slow := f.start(route.HTTPCall{Procedure: "slow", Timeout: time.Second, Purpose: route.ForLogin})
	f.expectRequest("slow").handler <- func(w http.ResponseWriter, r *http.Request) {
		http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}
	f.expectOutcome(slow, wamp.ErrTimeout, "no response within")
}

func TestReloadKeepsRequestsAndLimits(t *testing.T) {
	f := newFixture(t, 1)
	first := f.call("first")
	second := f.call("second")
	third := f.call("third")
	r := f.expectRequest("first")
	f.entry.URL = f.server.URL + "/new"
	f.reload()
	r.respond("{}")
	f.expectOutcome(first, "", "")
	r = f.expectRequest("second")
	if r.URL.Path != "/new" {
		t.Errorf("the queued call went to %s", r.URL)
	}
	f.client.Configure(nil, nil)
	f.expectOutcome(third, wamp.ErrUnavailable, "removed")
	r.respond("{}")
	f.expectOutcome(second, "", "")
}

func TestHangingBackendIsReportedDespiteShorterCallerTimeouts(t *testing.T) {
	f := newFixture(t, 1)
	f.entry.Timeout = 2 * time.Second
	f.reload()
	call := f.start(route.HTTPCall{Procedure: "hangs", Timeout: time.Second})
	f.expectRequest("hangs")
	f.expectOutcome(call, wamp.ErrTimeout, "caller's timeout")
	f.client.Cancel(call.HTTPCall)
	f.client.endpoints[f.entry.Key].requests.Wait()
	if got := f.client.Failures(); len(got) != 1 ||
		!strings.Contains(got[0].Cause, "no response within the timeout of 2s") {
		t.Errorf("failures: %v", got)
	}
}

func TestImpatientCallerDoesNotReportAHealthyBackend(t *testing.T) {
	f := newFixture(t, 4)
	timeOut := func() *request {
		call := f.start(route.HTTPCall{Procedure: "slow", Timeout: time.Second})
		f.expectOutcome(call, wamp.ErrTimeout, "caller's timeout")
		return f.expectRequest("slow")
	}
	probe := timeOut()
	receive(t, timeOut().Context().Done()) // only one request outlasts its call
	probe.respond("{}")
	f.client.endpoints[f.entry.Key].requests.Wait()
	if got := f.client.Failures(); got != nil {
		t.Errorf("failures: %v", got)
	}
}

func TestCallThatTimesOutWhileConnectingIsNeverSent(t *testing.T) {
	f := newFixture(t, 1)
	server := httptest.NewUnstartedServer(f.server.Config.Handler)
	mayConnect := make(chan struct{})
	server.Config.ConnState = func(net.Conn, http.ConnState) { <-mayConnect }
	server.StartTLS()
	t.Cleanup(server.Close)
	f.entry.URL = server.URL
	f.entry.CACerts = []*x509.Certificate{server.Certificate()}
	f.reload()
	late := f.start(route.HTTPCall{Procedure: "late", Timeout: 50 * time.Millisecond})
	receive(t, late.done)
	close(mayConnect)
	f.call("next")
	f.expectRequest("next").respond("{}")
	if got := f.client.Failures(); got != nil {
		t.Errorf("failures: %v", got)
	}
}

func TestCustomOptionsAreDetails(t *testing.T) {
	const trace = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
	f := newFixture(t, 1)
	for _, s := range []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR} {
		for _, c := range []struct{ key, value, details, header string }{
			{"x_key", `"},"router":"`, `,"details":{"x_key":"\"},\"router\":\""}`, ""},
			{"x_traceparent", trace, `,"details":{"x_traceparent":"` + trace + `"}`, trace},
			{"x_traceparent", trace + "\nA: b", `,"details":{"x_traceparent":"` + trace + `\nA: b"}`, ""},
			{"enc_key", "a", "", ""},
		} {
			f.start(route.HTTPCall{Procedure: "p", Serializer: s, Options: codec.TextPassthrough(s, c.key, c.value)})
			r := f.expectRequest("p")
			if !strings.HasSuffix(string(r.body), `"caller":null`+c.details+"}") ||
				r.Header.Get("Traceparent") != c.header {
				t.Errorf("%v: got %s with %v", s, r.body, r.Header)
			}
			r.respond("{}")
		}
	}
}

package client_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"reflect"
	"testing"

	"kleeblatt/internal/node/nodetest"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/transport/client"
)

func mustRegister(t *testing.T, c *client.Client, procedure string, handler client.Handler) {
	t.Helper()
	if _, err := c.Register(patient(t), procedure, nil, handler); err != nil {
		t.Fatalf("register %s: %v", procedure, err)
	}
}

func TestFunc(t *testing.T) {
	type order struct{ Count int }
	price := func(_ context.Context, _ *client.Invocation, o order) (int, error) { return 3 * o.Count, nil }
	name := func(_ context.Context, call *client.Invocation, _ struct{}) (string, error) {
		return call.Procedure, nil
	}

	c := dial(t, urls[0], nil)
	mustRegister(t, c, "typed.price", client.Func(price))
	mustRegister(t, c, "typed.name", client.Func(name))

	if result, err := c.Call(patient(t), "typed.price", nil, order{4}); result.String() != "[12]" {
		t.Errorf("a call with an order returned %v, %v, want [12]", result, err)
	}
	if result, err := c.Call(patient(t), "typed.name", nil); result.String() != `["typed.name"]` {
		t.Errorf("a call without arguments returned %v, %v, want the procedure's name", result, err)
	}

	for _, args := range [][]any{nil, {"tea"}} {
		_, err := c.Call(patient(t), "typed.price", nil, args...)
		if !errors.Is(err, &client.Error{URI: "wamp.error.invalid_argument"}) {
			t.Errorf("a call with %v returned %v, want invalid_argument", args, err)
		}
	}
}

func TestAuthorizer(t *testing.T) {
	file := filepath.Join(t.TempDir(), "k.yaml")
	testutil.WriteFile(t, file, `
users:
  - {authid: service, role: service, ticket: ticket1}
  - {authid: ann, role: customer, ticket: ticket2}
roles:
  service: [{uri: app.authorize, allow: register}]
  customer: {authorizer: {procedure: app.authorize, timeout: 20s}}
`)
	n := nodetest.Start(t, "--config", file, "--admin", "off", "--gossip", "off", "--listen", "ws://127.0.0.1:0/ws")

	requests := make(chan client.Access, 2)
	decide := func(_ context.Context, access client.Access) (client.Decision, error) {
		if access.URI == "app.inbox" {
			requests <- access
		}
		return client.Decision{Allow: access.Match == client.Exact}, nil
	}
	service := dial(t, n.URLs()[0], &client.Options{Login: client.Ticket("service", "ticket1")})
	mustRegister(t, service, "app.authorize", client.Authorizer(decide))
	ann := dial(t, n.URLs()[0], &client.Options{Login: client.Ticket("ann", "ticket2")})

	if _, err := ann.Subscribe(patient(t), "app.inbox", nil, func(*client.Event) {}); err != nil {
		t.Fatalf("an allowed subscription failed: %v", err)
	}
	want := client.Access{
		Session: ann.Session(), Realm: "realm1", AuthID: "ann", AuthRole: "customer",
		Action: "subscribe", URI: "app.inbox",
	}
	if got := <-requests; !reflect.DeepEqual(got, want) {
		t.Errorf("the authorizer got %+v, want %+v", got, want)
	}

	prefix := &client.SubscribeOptions{Match: client.Prefix}
	_, err := ann.Subscribe(patient(t), "app.inbox", prefix, func(*client.Event) {})
	if !errors.Is(err, &client.Error{URI: "wamp.error.not_authorized"}) {
		t.Errorf("a denied subscription returned %v, want not_authorized", err)
	}
}

func TestHandshakeHeader(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, r.Host+" got "+r.Header.Get("Cookie"), http.StatusForbidden)
	}))
	defer server.Close()

	for _, c := range []struct {
		scheme string
		header http.Header
		want   string
	}{
		{"ws", http.Header{"Cookie": {"user=ann"}, "host": {"app.test"}}, "app.test got user=ann"},
		{"ws", http.Header{"Cookie": {"a\r\nOrigin: b"}}, "remove the line break"},
		{"ws", http.Header{"Two words": {"a"}}, "the name is invalid"},
		{"ws", http.Header{"Sec-WebSocket-Key": {"a"}}, "is reserved"},
		{"rs", http.Header{"Cookie": {"a"}}, "use a ws or wss URL"},
	} {
		url := c.scheme + "://" + server.Listener.Addr().String()
		_, err := client.Dial(patient(t), []string{url}, &client.Options{Header: c.header})
		if !mentions(err, c.want) {
			t.Errorf("dialing %s with %q returned %v, want %q", url, c.header, err, c.want)
		}
	}
}

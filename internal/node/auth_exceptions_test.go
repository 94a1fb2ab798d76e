//go:build !slim

package node

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"kleeblatt/internal/auth"
	wampclient "kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

const exceptionsConfig = `
users: [{authid: boss, role: admin, ticket: ticket1}, {authid: ann, role: member, ticket: ticket2}]
authenticator: {procedure: app.authenticate, methods: [ticket]}
roles:
  admin: [{uri: app.authenticate, allow: register}, {uri: app.authorize, allow: register}]
  member: {authorizer: {procedure: app.authorize}}
`

// runWithFailingCallouts starts a node whose authenticator and authorizer fail with err.
func runWithFailingCallouts(t *testing.T, err error) (*Node, *logbook) {
	t.Helper()
	n, log := runWithBackend(t, exceptionsConfig)
	service := joinAs(t, n, "boss", "ticket1")
	fail := func(context.Context, *wampclient.Invocation) (wampclient.Payload, error) {
		return wampclient.Payload{}, err
	}

	for _, procedure := range []string{"app.authenticate", "app.authorize"} {
		if _, err := service.Register(t.Context(), procedure, nil, fail); err != nil {
			t.Fatal(err)
		}
	}
	return n, log
}

func subscribeOverHTTP(t *testing.T, n *Node, query, user, accept string) (status int, body string) {
	t.Helper()
	var login http.Request
	login.Header = http.Header{}
	login.SetBasicAuth(user, "ticket2")

	response := requestStream(t, n, http.MethodGet, query,
		"Authorization", login.Header.Get("Authorization"), "Accept", accept)
	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(text)
}

func TestExceptionsOfCalloutsKeepAnEventSource(t *testing.T) {
	t.Parallel()
	n, _ := runWithFailingCallouts(t, errors.New("the database timed out"))

	for _, c := range []struct {
		query, user, accept string
		wantStatus          int
		wantURI             string
	}{
		{"topic=a.b", "ann", "text/event-stream", http.StatusOK, wamp.ErrAuthorizationFailed},
		{"topic=a.b&keep=true", "ann", "text/event-stream", http.StatusOK, wamp.ErrAuthorizationFailed},
		{"topic=a.b", "ann", "*/*", http.StatusForbidden, wamp.ErrNotAuthorized},
		{"topic=a.b", "zoe", "text/event-stream", http.StatusOK, wamp.ErrAuthenticationFailed},
		{"topic=a.b", "zoe", "*/*", http.StatusUnauthorized, wamp.ErrAuthenticationDenied},
	} {
		status, body := subscribeOverHTTP(t, n, c.query, c.user, c.accept)

		if status != c.wantStatus || !strings.Contains(body, c.wantURI) {
			t.Errorf("%+v: got status %d and %q", c, status, body)
		}
		if strings.Contains(body, "database") {
			t.Errorf("%+v: the client got the exception's text: %q", c, body)
		}
	}
}

func TestOwnErrorsOfCalloutsStopAnEventSource(t *testing.T) {
	t.Parallel()
	n, _ := runWithFailingCallouts(t, &wampclient.Error{URI: "app.error.denied"})

	for user, want := range map[string]int{"ann": http.StatusForbidden, "zoe": http.StatusUnauthorized} {
		if status, body := subscribeOverHTTP(t, n, "topic=a.b", user, "text/event-stream"); status != want {
			t.Errorf("%s got status %d and %q, want status %d", user, status, body, want)
		}
	}
}

func TestExceptionsOfCalloutsAreLogged(t *testing.T) {
	t.Parallel()
	n, log := runWithFailingCallouts(t, errors.New("no table bidders\nforged"))

	err := login(t, n, "realm1", wamp.JSON, &auth.Credentials{Method: auth.MethodTicket, AuthID: "zoe", Secret: "x"})
	if want := wamp.ErrAuthenticationDenied + ": invalid credentials"; err == nil ||
		!strings.HasSuffix(err.Error(), want) {
		t.Errorf("the login returned %v, want %s", err, want)
	}

	ann := joinAs(t, n, "ann", "ticket2")
	const attempts = 20
	for range attempts {
		if _, err := ann.Subscribe(t.Context(), "a.b", wamp.Exact, nil); !wampclient.IsAuthorizerException(err) {
			t.Fatalf("the subscription returned %v, want the refusal after an exception", err)
		}
	}

	text := log.String()
	for _, procedure := range []string{"app.authenticate", "app.authorize"} {
		if want := procedure + `\" raised the exception \"no table bidders`; !strings.Contains(text, want) {
			t.Errorf("the log lacks %s:\n%s", want, text)
		}
	}
	if strings.Contains(text, "\nforged") {
		t.Errorf("the exception's text is not escaped:\n%s", text)
	}
	if count := strings.Count(text, "bidders"); count >= attempts {
		t.Errorf("the log has %d lines about %d exceptions, want a sample", count, attempts)
	}
}

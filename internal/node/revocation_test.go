//go:build !slim

package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	wampclient "kleeblatt/internal/client"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

const revocationSecret = "a secret of at least thirty-two bytes"

const revocationConfig = `
jwt: {secret: "` + revocationSecret + `", role: customer}
users: [{authid: backend, role: backend, ticket: sesame}]
roles:
  customer: [{uri: shop., match: prefix, allow: publish}]
  backend: [{uri: kleeblatt.user.revoke, allow: call}, {uri: kleeblatt.token.revoke, allow: call},
    {uri: kleeblatt.user.recheck, allow: call}, {uri: wamp.session.kill_by_authid, allow: call}]
`

// issueToken returns a token for revocationConfig.
func issueToken(user, jti string) string { return issueTokenOf("", user, jti) }

func issueTokenOf(issuer, user, jti string) string {
	now := time.Now().Unix()
	return certs.Token(revocationSecret,
		fmt.Sprintf(`{"iss":%q,"sub":%q,"jti":%q,"iat":%d,"exp":%d}`, issuer, user, jti, now, now+3600))
}

// postTo sends a request to a node's WebSocket port. authorize may be nil.
func postTo(t *testing.T, n *Node, path, body string, authorize func(*http.Request)) (status int, text string) {
	t.Helper()
	response, text := sendPost(t, n.URLs()[len(n.URLs())-1], path, body, func(r *http.Request) {
		r.Close = true
		if authorize != nil {
			authorize(r)
		}
	})
	return response.StatusCode, text
}

// sendPost sends a request to a path on the port of a ws:// URL, after edit has changed it.
func sendPost(t *testing.T, address, path, body string, edit func(*http.Request)) (*http.Response, string) {
	t.Helper()
	at, _ := url.Parse(address)
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+at.Host+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	edit(r)
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response, string(text)
}

func asBackend(r *http.Request) { r.SetBasicAuth("backend", "sesame") }

// revokeByBridge expects all nodes to confirm.
func revokeByBridge(t *testing.T, nodes []*Node, procedure, id string) {
	t.Helper()
	_, got := postTo(t, nodes[0], "/call", fmt.Sprintf(`{"procedure":%q,"args":[%q]}`, procedure, id), asBackend)
	if !strings.Contains(got, fmt.Sprintf(`{"confirmed":%d,"of":%[1]d,"unconfirmed":[]}`, len(nodes))) {
		t.Fatalf("%s returned %s, want confirmations from all %d nodes", procedure, got, len(nodes))
	}
}

func runForRevocation(t *testing.T, count int) []*Node {
	t.Helper()
	return runCluster(t, count, "--config", configFile(t, revocationConfig),
		"--listen", "ws://127.0.0.1:0/ws", "--bridge", "realm1", "--longpoll", "on")
}

func TestRevocationOverHTTP(t *testing.T) {
	t.Parallel()
	nodes := runForRevocation(t, 2)
	n, token := nodes[1], issueToken("zoe", "1")
	publish := func() (int, string) {
		return postTo(t, n, "/publish", `{"topic":"shop.sold"}`, func(r *http.Request) {
			r.Header.Set("Authorization", "Bearer "+token)
		})
	}
	// pollLogin returns a function that receives the next message, starting with the response to
	// AUTHENTICATE.
	pollLogin := func() (receive func() string) {
		var opened struct{ Transport string }
		if _, response := postTo(t, n,
			"/longpoll/open", `{"protocols":["wamp.2.json"]}`, nil); json.Unmarshal([]byte(response), &opened) != nil {
			t.Fatalf("opening a long-polling transport returned %q, want JSON", response)
		}
		base := "/longpoll/" + opened.Transport
		receive = func() string {
			_, message := postTo(t, n, base+"/receive", "", nil)
			return message
		}
		postTo(t, n, base+"/send", `[1,"realm1",{"authmethods":["ticket"],"roles":{"publisher":{}}}]`, nil)
		receive()
		postTo(t, n, base+"/send", fmt.Sprintf(`[5,%q,{}]`, token), nil)
		return receive
	}
	receive := pollLogin()
	if status, response := publish(); status != http.StatusOK || !strings.HasPrefix(receive(), "[2,") {
		t.Fatalf("the token is refused: %d %s", status, response)
	}

	revokeByBridge(t, nodes, wamp.ProcedureRevokeUser, "zoe")
	if got := receive(); !strings.HasPrefix(got, "[6,") || !strings.Contains(got, wamp.ErrRevoked) {
		t.Errorf("the polling session got %s", got)
	}
	if got := pollLogin()(); !strings.HasPrefix(got, "[3,") || !strings.Contains(got, wamp.ErrRevoked) {
		t.Errorf("the polling login got %s", got)
	}
	// a request fails differently while its cached session closes
	eventually(t, "the bridge responds with 401", func() bool {
		status, response := publish()
		if status == http.StatusOK {
			t.Fatal("the bridge accepts the revoked token")
		}
		return status == http.StatusUnauthorized && strings.Contains(response, wamp.ErrRevoked)
	})
}

func TestRevokedClientStopsOrFetchesAnotherToken(t *testing.T) {
	t.Parallel()
	nodes := runForRevocation(t, 1)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	proof := func(jti string) *auth.Credentials {
		return &auth.Credentials{Method: auth.MethodTicket, Secret: auth.Secret(issueToken("zoe", jti))}
	}
	dial := func(cfg wampclient.Config) *wampclient.Client {
		cfg.URLs = nodes[0].URLs()
		cfg.Serializer = wamp.JSON
		c, err := wampclient.Dial(ctx, cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	var fetched atomic.Int32
	fixed := dial(wampclient.Config{Credentials: proof("old")})
	fetching := dial(wampclient.Config{GetCredentials: func(context.Context) (*auth.Credentials, error) {
		if fetched.Add(1) <= 2 { // for the first login, and once more from a cache
			return proof("old"), nil
		}
		return proof("new"), nil
	}})
	revokeByBridge(t, nodes, wamp.ProcedureRevokeToken, "old")
	eventually(t, "the fixed client has stopped", func() bool { return fixed.Err() != nil })
	if err := fixed.Err(); !errors.Is(err, wampclient.ErrSignedOut) || !wampclient.HasURI(err, wamp.ErrRevoked) {
		t.Errorf("the fixed client has stopped with %v", err)
	}
	eventually(t, "the other client is back", func() bool { return fetched.Load() >= 3 && fetching.SessionID() != 0 })
}

func TestIssuersDoNotShareRevocations(t *testing.T) {
	t.Parallel()
	issuer := func(name string) string {
		return fmt.Sprintf(`{issuer: %s, authid_prefix: "%[1]s:", secret: %q, role: customer}`, name, revocationSecret)
	}
	_, rest, _ := strings.Cut(revocationConfig, "\nusers:")
	file := configFile(t, "jwt: ["+issuer("a")+", "+issuer("b")+"]\nusers:"+rest)
	nodes := runCluster(t, 1, "--config", file, "--listen", "ws://127.0.0.1:0/ws", "--bridge", "realm1")
	tokens := map[string]bool{
		issueTokenOf("a", "zoe", "1"): true, issueTokenOf("b", "zoe", "1"): false,
		issueTokenOf("a", "joe", "2"): false, issueTokenOf("b", "joe", "2"): true,
	}
	revokeByBridge(t, nodes, wamp.ProcedureRevokeToken, "a:1")
	revokeByBridge(t, nodes, wamp.ProcedureRevokeUser, "b:joe")
	for token, revoked := range tokens {
		if err := showToken(t, nodes[0], token); (err != nil) != revoked ||
			wampclient.HasURI(err, wamp.ErrRevoked) != revoked {
			t.Errorf("got %v, want revoked %v", err, revoked)
		}
	}
	status, got := postTo(t, nodes[0], "/call", `{"procedure":"kleeblatt.token.revoke","args":["1"]}`, asBackend)
	if status != http.StatusBadRequest || !strings.Contains(got, "authid_prefix") {
		t.Errorf("a jti without a prefix: %d %s", status, got)
	}
	status, got = postTo(t, nodes[0], "/call", `{"procedure":"kleeblatt.user.revoke","args":["joe"]}`, asBackend)
	if status != http.StatusBadRequest || !strings.Contains(got, "authid_prefix") {
		t.Errorf("an authid without a prefix: %d %s", status, got)
	}
}

// A token in place of its user would end nothing. A name that only looks like a token is a user.
func TestTokenInPlaceOfAUserIsRefused(t *testing.T) {
	t.Parallel()
	adminToken := strings.Repeat("t", 32)
	n, log := runLogged(t, embedderSettings{}, "--config", configFile(t, revocationConfig),
		"--listen", "ws://127.0.0.1:0/ws", "--bridge", "realm1", "--admin", "127.0.0.1:0",
		"--admin-token-file", testutil.TempFile(t, "token", adminToken))
	settle(t, n)

	token := issueToken("ann", "1")
	lookalike := certs.Token("another secret", `{"sub":"ann"}`)
	expired := certs.Token(revocationSecret, `{"sub":"ann","exp":1}`)
	long := issueToken("ann", strings.Repeat("j", 400))
	isRefused := map[string]bool{
		token: true, "Bearer " + token + "\n": true, "corp-" + token: true, expired: true, long: true,
		lookalike: false, "offline": false, "eyal.b.cohen": false,
	}
	namesake := ticketSession(t, n, "realm1", "", issueToken(lookalike, "2"))

	procedures := []string{wamp.ProcedureRecheckUser, wamp.ProcedureRevokeUser, wamp.ProcedureSessionKillByAuthID}
	for name, want := range isRefused {
		for _, procedure := range procedures {
			status, text := postTo(t, n, "/call", fmt.Sprintf(`{"procedure":%q,"args":[%q]}`, procedure, name),
				asBackend)
			if (status != http.StatusOK) != want || strings.Contains(text, "a whole token") != want ||
				strings.Contains(text, "eyJ") {
				t.Errorf("%s(%q): got %d %s", procedure, name, status, text)
			}
		}

		for _, path := range []string{"/explain?uri=a&user=", "/sessions?q=", "/tail?payloads=true&user="} {
			address := fmt.Sprint("http://", n.adminPort.Addr(), path, url.QueryEscape(name))
			r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, address, nil)
			r.Header.Set("Authorization", "Bearer "+adminToken)
			response, err := http.DefaultClient.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			response.Body.Close()

			if (response.StatusCode == http.StatusBadRequest) != want {
				t.Errorf("%s%q: got %s", path, name, response.Status)
			}
		}
	}

	namesake.expect(wamp.Goodbye)
	if log.contains("eyJ") {
		t.Errorf("the log has:\n%s", log)
	}
}

// The client's token function returns a cached token at first, as an identity provider's SDK does.
func TestClientFetchesANewTokenAfterTheRevocationsAreLost(t *testing.T) {
	t.Parallel()
	words := []string{
		"--config", configFile(t, revocationConfig), "--listen", "ws://" + ports.Address(t) + "/ws",
	}
	first := run(t, embedderSettings{}, words...)
	cached := issuePreciseToken("zoe")

	var isRefused atomic.Bool
	c, err := wampclient.Dial(t.Context(), wampclient.Config{
		URLs: first.URLs(), Serializer: wamp.JSON,
		GetCredentials: func(context.Context) (*auth.Credentials, error) {
			token := cached
			if isRefused.Load() {
				token = issuePreciseToken("zoe")
			}
			return &auth.Credentials{Method: auth.MethodTicket, Secret: auth.Secret(token)}, nil
		},
		Notify: func(n wampclient.Notice) {
			if wampclient.HasURI(n.Err, wamp.ErrRevoked) {
				isRefused.Store(true)
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	first.Close()
	run(t, embedderSettings{}, words...)

	eventually(t, "the client is back with a new token", func() bool { return isRefused.Load() && c.SessionID() != 0 })
}

func TestFailedStartRefusesNoToken(t *testing.T) {
	t.Parallel()
	address := ports.Address(t)
	words := []string{
		"--config", configFile(t, revocationConfig), "--listen", "ws://" + address + "/ws",
		"--name", "n1", "--data", t.TempDir(), "--gossip", ports.Address(t),
	}
	n := run(t, embedderSettings{}, words...)
	settle(t, n)
	token := issuePreciseToken("zoe")
	n.Close()

	other, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	if failed, err := launch(slog.New(slog.DiscardHandler), embedderSettings{}, words...); err == nil {
		failed.Close()
		t.Fatal("the node starts although its port is in use")
	}
	other.Close()
	n = run(t, embedderSettings{}, words...)
	settle(t, n)

	if err := showToken(t, n, token); err != nil {
		t.Errorf("the login with a token from before the failed start returns %v, want success", err)
	}
}

// issuePreciseToken is like issueToken, but the token's iat has a fraction.
func issuePreciseToken(user string) string {
	now := time.Now()
	return certs.Token(revocationSecret,
		fmt.Sprintf(`{"sub":%q,"iat":%d.%06d,"exp":%d}`, user, now.Unix(), now.Nanosecond()/1000, now.Unix()+3600))
}

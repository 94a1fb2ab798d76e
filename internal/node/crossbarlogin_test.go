//go:build !slim

package node

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

// crossbarLoginFile has a central authenticator in the realm login. The tenant own provides another
// one for itself.
const crossbarLoginFile = `
longpoll: on
realms:
  login: {}
  shop: {like: crossbar}
  bank: {like: crossbar, login_roles: [teller, backend]}
  small: {like: crossbar, limits: {sessions: 1}}
  picky: {like: crossbar, strict: true}
  own: {like: crossbar}
  plain: {}
  "tenant.*": {like: crossbar}
jwt: {secret: "` + revocationSecret + `", role: member, realms: [shop]}
users:
  - {authid: service, role: backend, ticket: services, realms: [login, own, shop]}
  - {authid: boss, role: teller, ticket: bosses, wampcra: bosses, realms: [bank]}
authenticator:
  - {procedure: central, realm: login, methods: [ticket, wampcra, cryptosign, anonymous], realms: [shop, bank, small, picky, plain, "tenant.*"]}
  - {procedure: tenants, methods: [ticket, scram], realms: [own]}
roles:
  member: []
  teller: []
  backend: [{uri: "", match: prefix, allow: [call, register, subscribe]}, {uri: kleeblatt.user.revoke, allow: call}]
`

// crossbarCluster has two nodes. The authenticators are connected to the first, and the clients to
// the second.
type crossbarCluster struct {
	t                *testing.T
	nodes            []*Node
	central, tenants *jsonPeer
}

func runCrossbarCluster(t *testing.T) *crossbarCluster {
	t.Helper()
	t.Parallel()
	c := &crossbarCluster{
		t:     t,
		nodes: runCluster(t, 2, "--config", configFile(t, crossbarLoginFile), "--listen", "ws://127.0.0.1:0"),
	}
	c.central, c.tenants = c.backend("login"), c.backend("own")
	c.central.register("central")
	c.tenants.register("tenants")
	return c
}

// backend returns a session of the user service on the first node.
func (c *crossbarCluster) backend(realm string) *jsonPeer {
	c.t.Helper()
	p := dialWebSocket(c.t, c.nodes[0].URLs()[1])
	if got := p.login(realm, "service", "services"); got != realm+" backend" {
		c.t.Fatalf("the service's login gave %q, want role backend in %s", got, realm)
	}
	return p
}

func (c *crossbarCluster) dial(headers ...string) *jsonPeer {
	return dialWebSocket(c.t, c.nodes[1].URLs()[1], headers...)
}

// login logs in through the central authenticator, which returns result. It returns WELCOME or
// ABORT, and the authenticator's arguments.
func (c *crossbarCluster) login(p *jsonPeer, realm any, authID, ticket string, result any) (response, args []any) {
	c.t.Helper()
	if refusal := p.startLogin(realm, authID, ticket); refusal != nil {
		return refusal, nil
	}
	args = c.central.answer(result)
	return p.receive(), args
}

func jsonOf(v any) string {
	text, _ := json.Marshal(v)
	return string(text)
}

func TestAuthenticatorAssignsTheRealm(t *testing.T) {
	c := runCrossbarCluster(t)
	const denied, noRealm = "authentication_denied", "no_such_realm"
	for _, x := range []struct {
		realm  any
		result dict
		want   string
	}{
		{"shop", dict{"realm": "shop"}, "shop member"},
		{"shop", dict{"realm": "bank"}, denied},
		{"shop", dict{"realm": ""}, denied},
		{"shop", dict{"realm": nil}, denied},
		{"shop", dict{"realm": 7}, "authentication_failed"},
		{"plain", dict{"realm": "plain"}, "plain member"},
		{"plain", dict{"realm": "shop"}, denied},
		{"plain", dict{"realm": nil}, "plain member"},
		{"tenant.a", dict{"realm": "tenant.b"}, denied},
		{nil, dict{"realm": "shop"}, "shop member"},
		{nil, dict{"realm": "tenant.c"}, "tenant.c member"},
		{nil, dict{}, noRealm},
		{nil, dict{"realm": "nowhere"}, noRealm},
		{nil, dict{"realm": "tenant.a b"}, noRealm},
		{nil, dict{"realm": "tenant.*"}, noRealm},
		{nil, dict{"realm": "own"}, noRealm},   // it uses another authenticator
		{nil, dict{"realm": "login"}, noRealm}, // it uses none
		{nil, dict{"realm": "plain"}, noRealm}, // it is not like Crossbar
		{nil, dict{"realm": "bank"}, "no_such_role"},
		{nil, dict{"realm": "shop", "role": "unknown"}, "no_such_role"},
		{nil, dict{"realm": "bank", "role": "teller"}, "bank teller"},
		{nil, dict{"realm": "bank", "role": "teller", "authid": "boss"}, denied},
		{nil, dict{"realm": "shop", "authid": "boss"}, "shop member"}, // that name is configured only in bank
		{nil, dict{"realm": "small"}, "small member"},
		{nil, dict{"realm": "small"}, "unavailable"},
	} {
		result := dict{"role": "member"}
		maps.Copy(result, x.result)
		authID := "ann"
		if result["authid"] != nil {
			authID = ""
		}
		response, args := c.login(c.dial(), x.realm, authID, "anns", result)
		if got := loginOutcome(response); got != x.want || args[0] != x.realm {
			t.Errorf("HELLO for %v, and the result %v: %s, want %s. The authenticator got the realm %v",
				x.realm, result, got, x.want, args[0])
		}
	}

	tenant := c.dial()
	tenant.startLogin("own", "ann", "anns")
	c.tenants.answer(dict{"role": "member", "realm": "shop"})
	if got := loginOutcome(tenant.receive()); got != denied {
		t.Errorf("a tenant's authenticator returns another realm: %s", got)
	}
	tenant = c.dial()
	tenant.sendHello(nil, dict{"authid": "ann", "authmethods": []string{"scram"}})
	if got := loginOutcome(tenant.receive()); got != noRealm {
		t.Errorf("no realm, and a method that only a tenant's authenticator handles: %s", got)
	}
	if got := c.dial().login("", "ann", "anns"); got != "invalid_uri" {
		t.Errorf("an empty realm: %s", got)
	}

	sloppy := c.dial()
	sloppy.sendHello(nil, dict{"authextra": []any{}})
	c.central.answer(dict{"role": "member", "realm": "picky"})
	if got := loginOutcome(sloppy.receive()); got != "protocol_violation" {
		t.Errorf("a sloppy HELLO, assigned to a strict realm: %s", got)
	}

	revoked := c.dial()
	c.login(revoked, nil, "zoe", "zoes", dict{"role": "member", "realm": "shop"})
	admin := c.dial()
	c.login(admin, "shop", "admin", "admins", "backend")
	admin.ask(48, 1, dict{}, "kleeblatt.user.revoke", []string{"zoe"})
	if got := loginOutcome(revoked.receive()); got != "revoked" {
		t.Errorf("a revocation in the assigned realm: %s", got)
	}
}

func TestAssignedRealmIsCheckedAfterTheChallenge(t *testing.T) {
	c := runCrossbarCluster(t)
	seed, _ := hex.DecodeString(privateKey)
	for _, x := range []struct {
		realm   any
		isValid bool
		want    string
	}{
		{nil, true, "shop member"}, {nil, false, "authentication_denied"}, {"shop", true, "shop member"},
		{"tenant.a", true, "authentication_denied"}, {"plain", true, "authentication_denied"},
	} {
		p := c.dial()
		p.sendHello(x.realm,
			dict{"authmethods": []string{"cryptosign"}, "authextra": dict{"pubkey": publicKey, "channel_binding": nil}})
		c.central.answer(dict{"role": "member", "authid": "ann", "realm": "shop"})
		extra := p.receive()[2].(dict)
		if binding, hasKey := extra["channel_binding"]; binding != nil || hasKey == (x.realm == "plain") {
			t.Errorf("the challenge in %v is %v", x.realm, extra)
		}
		challenge, _ := hex.DecodeString(extra["challenge"].(string))
		signature := ed25519.Sign(ed25519.NewKeyFromSeed(seed), challenge)
		if !x.isValid {
			signature[0]++
		}
		if got := loginOutcome(p.ask(5, hex.EncodeToString(append(signature, challenge...)), dict{})); got != x.want {
			t.Errorf("the login %+v ended with %q, want %q", x, got, x.want)
		}
	}
}

func TestOnlyOneAuthenticatorMayChooseTheRealm(t *testing.T) {
	t.Parallel()
	const first = "{procedure: first, realm: a, realms: [a], methods: [ticket]"
	// authentication_failed means that the authenticator was called
	for authenticators, want := range map[string][2]string{
		first + "}": {"authentication_failed", "authentication_failed"},
		first +
			"}, {procedure: second, realm: b, realms: [b]}": {"no_such_realm", "no_such_realm"},
		first + "}, {procedure: second, realm: b, realms: [b], listeners: [inside]}": {
			"no_such_realm", "authentication_failed",
		},
		first + ", listeners: [inside]}": {
			"authentication_failed", "no_such_realm",
		},
		"{procedure: tenants}": {
			"protocol_violation", "protocol_violation",
		},
		"{procedure: plain, realm: b, realms: [b]}": {
			"protocol_violation", "protocol_violation",
		},
	} {
		// A subtest closes its clients first, so that its node does not wait for them.
		t.Run(authenticators, func(t *testing.T) {
			n, _ := runFile(
				t,
				"listen: [inside=ws://127.0.0.1:0, ws://127.0.0.1:0]\nrealms: {a: {like: crossbar}, b: {}}\nauthenticator: ["+authenticators+"]",
			)
			for i, address := range n.URLs() {
				if got := dialWebSocket(t, address).login(nil, "ann", "anns"); got != want[i] {
					t.Errorf("%s, on listener %d: %s, want %s", authenticators, i, got, want[i])
				}
			}
		})
	}
}

func TestTicketWithoutAuthID(t *testing.T) {
	c := runCrossbarCluster(t)
	token := issueToken("zoe", "1")
	for _, x := range []struct {
		realm          any
		authID, ticket string
		isPassed       bool
	}{
		{"shop", "", "key-123", true},
		{nil, "", "key-123", true},
		{"shop", "", "services", false},
		{"shop", "", "Bearer " + token, false},
		{nil, "", "bosses", false},
		{nil, "boss", "a mistyped password", false},
		{nil, "", token, false},
		{nil, "ann", token, false},
	} {
		result := dict{"role": "member", "realm": "shop"}
		if x.authID == "" {
			result["authid"] = "ann"
		}
		response, args := c.login(c.dial(), x.realm, x.authID, x.ticket, result)
		wantTicket := any(nil)
		want := "authentication_denied"
		if x.isPassed {
			wantTicket = x.ticket
			want = "shop member"
		}
		if ticket := args[2].(dict)["ticket"]; ticket != wantTicket || loginOutcome(response) != want {
			t.Errorf("%+v: the authenticator got %v, and the client %v", x, ticket, response)
		}
	}
	if got := c.dial().login("shop", "", token); got != "shop member" {
		t.Errorf("a token: %s", got)
	}
	if got := c.dial().login("plain", "", "key-123"); got != "authentication_denied" {
		t.Errorf("in a realm that is not like Crossbar: %s", got)
	}
	for result, want := range map[string]string{"": "authentication_failed", "service": "authentication_denied"} {
		if response, _ := c.login(c.dial(),
			"shop", "", "key-123", dict{"role": "member", "authid": result}); loginOutcome(response) != want {
			t.Errorf("the authenticator returns the authid %q: %v", result, response)
		}
	}
}

func TestAuthenticatorsExtraReachesWelcome(t *testing.T) {
	c := runCrossbarCluster(t)
	fits := strings.Repeat("x", 16<<10-6) // MessagePack adds 6 bytes
	for _, x := range []struct {
		realm string
		extra any
		want  string
	}{
		{
			"shop", dict{"name": "Änn \"A\"", "rooms": []any{-1, 2.5, dict{"a": nil}}},
			`{"name":"Änn \"A\"","rooms":[-1,2.5,{"a":null}]}`,
		},
		{
			"shop", dict{"verifier": "forged", "scram_server_signature": "forged", "authrole": "backend"},
			`{"authrole":"backend"}`,
		},
		{"shop", dict{"a": fits}, `{"a":"` + fits + `"}`},
		{"shop", dict{"a": fits + "x"}, "authentication_failed"},
		{"shop", "text", "authentication_failed"},
		{"shop", nil, "null"},
		{"plain", dict{"name": "Ann"}, "null"},
	} {
		response, _ := c.login(c.dial(), x.realm, "ann", "anns", dict{"role": "member", "extra": x.extra})
		got := loginOutcome(response)
		if got == x.realm+" member" {
			got = jsonOf(response[2].(dict)["authextra"])
		}
		if got != x.want {
			t.Errorf("the extra %.80s in %s: %.80s", jsonOf(x.extra), x.realm, got)
		}
	}

	// With a challenge, and in every serializer. The client checks the router's SCRAM signature,
	// which is in the same dict.
	scram, err := auth.NewScramKey(auth.KDFPBKDF2, "pencil", []byte("saltsaltsaltsalt"), 4096, 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR} {
		done := make(chan error)
		go func() {
			done <- login(t, c.nodes[1], "own", s,
				&auth.Credentials{Method: auth.MethodScram, AuthID: "ann", Secret: "pencil"})
		}()
		args := c.tenants.answer(dict{
			"role": "member", "salt": scram.Salt, "iterations": 4096, "stored_key": scram.StoredKey,
			"server_key": scram.ServerKey,
			"extra":      dict{"verifier": "forged", "name": "Ann"},
		})
		if err := <-done; err != nil || args[2].(dict)["authmethod"] != "scram" {
			t.Errorf("SCRAM in %v: %v. The authenticator got %v", s, err, args)
		}
	}

	// The authenticator is also called for a configured user, but its result is ignored.
	boss := c.dial()
	boss.sendHello("bank", dict{"authid": "boss", "authmethods": []string{"wampcra"}})
	c.central.answer(dict{"role": "teller", "secret": "other", "realm": "shop", "extra": dict{"name": "not the boss"}})
	welcome := boss.ask(5, signCRA("bosses", boss.receive()[2].(dict)["challenge"].(string)), dict{})
	if loginOutcome(welcome) != "bank teller" || welcome[2].(dict)["authextra"] != nil {
		t.Errorf("a configured user: %v", welcome)
	}
}

func signCRA(secret, challenge string) string {
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(challenge))
	return base64.StdEncoding.EncodeToString(mac.Sum(nil))
}

func TestAuthenticatorGetsCrossbarsDetails(t *testing.T) {
	c := runCrossbarCluster(t)
	_, args := c.login(c.dial(), "shop", "ann", "anns", "member")
	keysOf := func(d any) string { return strings.Join(slices.Sorted(maps.Keys(d.(dict))), " ") }
	if got := keysOf(args[2]); got != "authextra authid authmethod authrole session ticket transport" {
		t.Errorf("the keys of details: %s", got)
	}
	if got := keysOf(args[2].(dict)["transport"]); got !=
		"channel_framing channel_id channel_serializer channel_type http_cbtid http_headers_received "+
			"http_headers_sent is_secure is_server own own_fd own_pid own_tid peer peer_cert websocket_extensions_in_use websocket_protocol" {
		t.Errorf("the keys of transport: %s", got)
	}
	response, args := c.login(c.dial(), "shop", "chosen-by-the-client", "", "member")
	if authID := response[2].(dict)["authid"]; authID != args[1] || authID == "chosen-by-the-client" {
		t.Errorf("an anonymous client got the authid %v, and the authenticator %v", authID, args[1])
	}
}

func TestOnlyTheAuthenticatorGetsHeaders(t *testing.T) {
	c := runCrossbarCluster(t)
	observer := c.dial()
	c.login(observer, "shop", "observer", "observers", "backend")
	observer.ask(32, 1, dict{"x_barrier": 30000}, "wamp.session.on_join")
	headers := []string{"Cookie: sid=abc123", "X-Twice: a", "x-TWICE: b", "X-Latin: \xe4"}
	longPoll, _ := dialLongPoll(t, c.nodes[1].URLs()[1], headers...)
	for name, p := range map[string]*jsonPeer{"WebSocket": c.dial(headers...), "long polling": longPoll} {
		welcome, args := c.login(p, "shop", "", "", dict{"role": "member", "authid": "ann"})
		got, _ := args[2].(dict)["transport"].(dict)["http_headers_received"].(dict)
		if got["cookie"] != "sid=abc123" || got["x-twice"] != "a, b" || got["x-latin"] != "ä" || got["host"] == nil {
			t.Errorf("%s: the authenticator got %v", name, got)
		}
		joined := observer.receive()
		details := observer.ask(48, 2, dict{}, "wamp.session.get", []any{welcome[1]})
		if all := jsonOf([]any{welcome, joined, details}); strings.Contains(all, "abc123") ||
			strings.Count(all, `"http_headers_received":null`) != 2 {
			t.Errorf("%s: WELCOME, on_join and the session's details are %s", name, all)
		}
	}
	if _, args := c.login(c.dial(headers...), "plain", "ann", "anns", "member"); strings.Contains(fmt.Sprint(args),
		"abc123") {
		t.Errorf("in a realm that is not like Crossbar, the authenticator got %v", args)
	}
}

func TestHeadersAreKeptOnlyWhileAnAuthenticatorNeedsThem(t *testing.T) {
	t.Parallel()
	const settings = "listen: ws://127.0.0.1:0\nrealms: {shop: {like: crossbar}, plain: {}}\nauthenticator: {procedure: who, realms: %s}"
	n, file := runFile(t, fmt.Sprintf(settings, "plain"))
	request := httptest.NewRequest(http.MethodPost, "/", nil)
	for _, realm := range []string{"shop", "plain"} {
		before := n.server.HeadersOf(request)
		if err := reload(t, n, file, fmt.Sprintf(settings, realm)); err != nil {
			t.Fatal(err)
		}
		if after := n.server.HeadersOf(request); (after != "") != (realm == "shop") || before == after {
			t.Errorf("when the authenticator moves to %s, the headers change from %q to %q", realm, before, after)
		}
	}
}

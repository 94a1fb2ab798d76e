//go:build !slim

package node

import (
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	wampclient "kleeblatt/internal/client"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

var web64 = base64.RawURLEncoding.EncodeToString

// signer returns the issuer's key with the given number, which tokens cite in their kid.
func signer(number byte) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed([]byte(strings.Repeat(string(rune('a'+number)), ed25519.SeedSize)))
}

// tokenOf returns a token for zoe, signed with the key of that number.
func tokenOf(key byte, valid time.Duration) string {
	text := web64(fmt.Appendf(nil, `{"alg":"EdDSA","kid":"k%d"}`, key)) + "." + web64(fmt.Appendf(nil,
		`{"iss":"https://login.example/","aud":"kleeblatt","sub":"zoe","role":"customer","exp":%d}`,
		time.Now().Add(valid).Unix()))
	return text + "." + web64(ed25519.Sign(signer(key), []byte(text)))
}

// showKeys writes the keys with the given numbers as a JWKS file.
func showKeys(t *testing.T, file string, numbers ...byte) {
	t.Helper()
	var set []string
	for _, n := range numbers {
		set = append(set, fmt.Sprintf(`{"kty":"OKP","crv":"Ed25519","kid":"k%d","x":%q}`,
			n, web64(signer(n).Public().(ed25519.PublicKey))))
	}
	testutil.WriteFile(t, file, `{"keys":[`+strings.Join(set, ",")+`]}`)
}

// runWithTokens starts a node that accepts one issuer's tokens over WAMP and the HTTP bridge.
func runWithTokens(t *testing.T) (n *Node, log *logbook, keys, file, text string) {
	t.Helper()
	keys = filepath.Join(t.TempDir(), "keys.json")
	showKeys(t, keys, 1)
	text = `
jwt: {keys: ` + keys + `, issuer: "https://login.example/", audience: kleeblatt, roles: [customer]}
roles: {customer: [{uri: shop., match: prefix, allow: publish}]}
`
	file = configFile(t, text)
	n, log = runLogged(t, embedderSettings{}, "--config", file, "--listen", "ws://127.0.0.1:0/ws", "--bridge", "realm1")
	if err := n.WaitReady(patience); err != nil {
		t.Fatal(err)
	}
	return n, log, keys, file, text
}

func showToken(t *testing.T, n *Node, token string) error {
	t.Helper()
	return login(t, n, "realm1", wamp.JSON, &auth.Credentials{Method: auth.MethodTicket, Secret: auth.Secret(token)})
}

// TestTokens checks that a token authenticates a session or a bridge request with the role that it
// names. An invalid token gets a generic error, and only the log has the cause.
func TestTokens(t *testing.T) {
	t.Parallel()
	n, log, _, _, _ := runWithTokens(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	good := tokenOf(1, time.Hour)
	expired := tokenOf(1, -time.Hour)
	zoe := joinAs(t, n, "zoe", good)
	for topic, want := range map[string]string{"shop.sold": "", "bank.paid": wamp.ErrNotAuthorized} {
		_, err := zoe.Publish(ctx, topic, wampclient.Payload{}, &wampclient.PublishOptions{Acknowledge: true})
		if (err == nil) != (want == "") || (want != "" && !wampclient.HasURI(err, want)) {
			t.Errorf("zoe publishes %s: %v", topic, err)
		}
	}
	if err := showToken(t, n, good); err != nil {
		t.Errorf("without an authid: %v", err)
	}
	if err := showToken(t, n, expired); !wampclient.HasURI(err, wamp.ErrAuthenticationDenied) ||
		strings.Contains(err.Error(), "expired") {
		t.Errorf("an expired token: %v", err)
	}
	const line = `msg="login failed: authentication denied"`
	if log.line("level=WARN", line, "token is expired", "sub zoe, iss https://login.example/", "address=127.0.0.1:") ==
		"" ||
		log.count("publish denied") != 1 || log.count("WARN") != 2 {
		t.Errorf("the denied publication and the failed login do not have one line each:\n%s", log)
	}

	at, err := url.Parse(n.URLs()[len(n.URLs())-1])
	if err != nil {
		t.Fatal(err)
	}
	for authorization, want := range map[string]int{
		"Bearer " + good: http.StatusOK, "bearer " + good: http.StatusOK,
		"Bearer " + expired: http.StatusUnauthorized, "Bearer": http.StatusUnauthorized,
		"Bearer ":       http.StatusUnauthorized,
		"Bearer sesame": http.StatusUnauthorized, "": http.StatusUnauthorized,
	} {
		r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+at.Host+"/publish",
			strings.NewReader(`{"topic":"shop.sold"}`))
		if err != nil {
			t.Fatal(err)
		}
		if authorization != "" {
			r.Header.Set("Authorization", authorization)
		}
		a, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		var body struct {
			Error string
			ID    uint64
		}
		err = json.NewDecoder(a.Body).Decode(&body)
		a.Body.Close()
		if a.StatusCode != want || err != nil || (body.ID != 0) != (want == http.StatusOK) {
			t.Errorf("Authorization: %.20s… got %s, %+v, %v", authorization, a.Status, body, err)
		}
		scheme, _, _ := strings.Cut(a.Header.Get("WWW-Authenticate"), " ")
		if asked := authorization != ""; want == http.StatusUnauthorized && (scheme == "Bearer") != asked {
			t.Errorf("Authorization: %.20s… got the WWW-Authenticate scheme %s", authorization, scheme)
		}
	}
}

// TestBadTokenOverHTTP checks that a rejected bridge request logs one line with the cause.
func TestBadTokenOverHTTP(t *testing.T) {
	t.Parallel()
	n, log, _, _, _ := runWithTokens(t)
	status, _ := postToBridge(t, n, "/publish", tokenOf(1, -time.Hour), `{"topic":"shop.sold"}`)
	if log.line("login failed: authentication denied", "token is expired", "address=127.0.0.1") == "" ||
		log.count("WARN") != 1 {
		t.Errorf("got %d and the log\n%s", status, log)
	}
}

// Sessions admitted by an authenticator must end when it is removed, even if tokens can grant the
// same role.
func TestTokenRolesDoNotPreserveAuthenticatorSessions(t *testing.T) {
	cfg := config.Config{JWT: []config.JWT{{Rules: auth.TokenRules{Roles: []string{"customer"}}}}}
	if who := principalsOf(&cfg); len(who.Vouched) > 0 || len(who.Bearers) != 1 {
		t.Errorf("without an authenticator: %+v", who)
	}
}

// TestTokenKeysRotate checks that the node picks up key file changes without a reload, and keeps
// the old keys while the file is incomplete.
func TestTokenKeysRotate(t *testing.T) {
	t.Parallel()
	n, log, keys, _, _ := runWithTokens(t)
	in := func(key byte) bool { return showToken(t, n, tokenOf(key, time.Hour)) == nil }
	if !in(1) || in(2) {
		t.Fatal("initially, only the first key should be accepted")
	}
	showKeys(t, keys, 1, 2)
	eventually(t, "the second key is accepted", func() bool { return in(2) })
	if !in(1) {
		t.Error("adding the second key disabled the first")
	}
	testutil.WriteFile(t, keys, `{"keys":[{"kty"`)
	eventually(t, "the log reports the incomplete file", func() bool { return log.contains("keeps the previous ones") })
	if !in(1) || !in(2) {
		t.Error("an incomplete file removed keys")
	}
	showKeys(t, keys, 2)
	eventually(t, "the first key is rejected", func() bool { return !in(1) })
	if !in(2) {
		t.Error("removing the first key disabled the second")
	}
}

// An unusable key file raises an alarm until it is restored, and does not hold back the other
// files.
func TestBadKeyFile(t *testing.T) {
	t.Parallel()
	first := filepath.Join(t.TempDir(), "first.json")
	second := filepath.Join(t.TempDir(), "second.json")
	showKeys(t, first, 1)
	showKeys(t, second, 2)
	n, log := runLogged(t, embedderSettings{},
		"--config",
		configFile(t, "jwt: {keys: ["+first+", "+second+"], issuer: off, audience: kleeblatt, role: customer}\n"+
			"roles: {customer: []}"))
	if err := n.WaitReady(patience); err != nil {
		t.Fatal(err)
	}
	in := func(key byte) bool { return showToken(t, n, tokenOf(key, time.Hour)) == nil }
	alarmed := func() bool {
		_, alarms := n.Alarms()
		return len(alarms) == 1 && alarms[0].Name == "token_keys_unreadable" && alarms[0].About == first
	}
	if err := os.Remove(first); err != nil {
		t.Fatal(err)
	}
	set := fmt.Sprintf(`{"keys":[{"kty":"AKP","kid":"odd"},{"kty":"OKP","crv":"Ed25519","x":%q}]}`,
		web64(signer(3).Public().(ed25519.PublicKey)))
	testutil.WriteFile(t, second, set)
	eventually(t, "the alarm is raised, and the second file's new key is used", func() bool {
		return alarmed() && in(3)
	})
	if !in(1) || in(2) {
		t.Errorf("the missing file's key is accepted: %v; the replaced key: %v", in(1), in(2))
	}
	showKeys(t, first, 1)
	eventually(t, "the alarm ends", func() bool { return !alarmed() })
	if n := strings.Count(log.String(), "is skipped"); n != 1 {
		t.Errorf("%d warnings about the skipped key:\n%s", n, log)
	}
}

// A session with a shared secret's token and the default role survives a reload.
func TestSharedSecretAndDefaultRole(t *testing.T) {
	t.Parallel()
	const secret = "a-shared-secret-of-at-least-32-bytes"
	const text = "unlisted_roles: allow\njwt: {secret: " + secret + ", roles: operator, default_role: customer}\n"
	file := configFile(t, text)
	n, _ := runLogged(t, embedderSettings{}, "--config", file)
	if err := n.WaitReady(patience); err != nil {
		t.Fatal(err)
	}
	token := certs.Token(secret, fmt.Sprintf(`{"sub":42,"exp":%d}`, time.Now().Add(time.Hour).Unix()))
	c := dial(t, n)
	c.send(codec.AppendHello(nil, ser,
		"realm1", &codec.HelloDetails{Roles: allRoles, AuthMethods: []string{auth.MethodTicket}}))
	c.expect(wamp.Challenge)
	c.send(codec.AppendAuthenticate(nil, ser, token, nil))
	c.expect(wamp.Welcome)
	if err := reload(t, n, file, text); err != nil {
		t.Fatal(err)
	}
	c.publish("shop.sold", 1)
}

// TestSessionEndsWithItsToken checks that a session gets GOODBYE with the reason when its token
// expires, or when a reload removes its role.
func TestSessionEndsWithItsToken(t *testing.T) {
	t.Parallel()
	n, _, _, file, text := runWithTokens(t)
	enter := func(token string) *client {
		c := dial(t, n)
		c.send(codec.AppendHello(nil, ser,
			"realm1", &codec.HelloDetails{Roles: allRoles, AuthMethods: []string{auth.MethodTicket}}))
		c.expect(wamp.Challenge)
		c.send(codec.AppendAuthenticate(nil, ser, token, nil))
		c.expect(wamp.Welcome)
		return c
	}
	ends := func(c *client, reason string) {
		t.Helper()
		if m := c.expect(wamp.Goodbye); string(m.URI) != wamp.CloseKilled ||
			!strings.Contains(string(m.Options.Msg), reason) {
			t.Errorf("%s: %s, want: %s", m.URI, m.Options.Msg, reason)
		}
	}
	stays := enter(tokenOf(1, time.Hour))
	ends(enter(tokenOf(1, -24*time.Second)), "the token has expired") // clocks may differ by 30 s
	stays.publish("shop.sold", 1)
	if err := reload(t, n, file, strings.ReplaceAll(text, "customer", "guest")); err != nil {
		t.Fatal(err)
	}
	ends(stays, "is no longer allowed in this realm")
}

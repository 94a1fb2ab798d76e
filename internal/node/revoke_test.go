//go:build !slim

package node

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	wampclient "kleeblatt/internal/client"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

func ticketSession(t *testing.T, n *Node, realm, authID, ticket string) *client {
	t.Helper()
	c := dial(t, n)
	c.send(codec.AppendHello(nil, ser, realm,
		&codec.HelloDetails{Roles: allRoles, AuthID: authID, AuthMethods: []string{auth.MethodTicket}}))
	c.expect(wamp.Challenge)
	c.send(codec.AppendAuthenticate(nil, ser, ticket, nil))
	c.expect(wamp.Welcome)
	return c
}

// writePEMKeys writes keys that have no kid, so that only the signature shows which one signed a
// token.
func writePEMKeys(t *testing.T, file string, numbers ...byte) {
	t.Helper()
	var text []byte
	for _, n := range numbers {
		der, _ := x509.MarshalPKIXPublicKey(signer(n).Public())
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})...)
	}
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestReloadEndsTokenSessions(t *testing.T) {
	t.Parallel()
	keys := filepath.Join(t.TempDir(), "keys")
	writePEMKeys(t, keys, 1, 2, 3)
	text := `realms: {shop: {}, "bank.*": {}}
unlisted_roles: allow
jwt: {keys: ` + keys +
		`, role: customer, claims: {realms: off}, audience: kleeblatt, realms: [shop, "bank.*"], issuer: off}`
	file := configFile(t, text)
	n := runCluster(t, 1, "--config", file)[0]
	change := func(from, to string) {
		t.Helper()
		text = strings.Replace(text, from, to, 1)
		if err := reload(t, n, file, text); err != nil {
			t.Fatal(err)
		}
	}
	enter := func(realm string, key byte) *client { return ticketSession(t, n, realm, "", tokenOf(key, time.Hour)) }
	first := enter("shop", 1)
	second := enter("shop", 2)
	third := enter("shop", 3)
	bank := enter("bank.a", 1)

	change(`kleeblatt, realms: [shop, "bank.*"], issuer: off`,
		`[other, kleeblatt], realms: [shop], issuer: "https://login.example/"`)
	bank.expect(wamp.Goodbye)
	showKeys(t, keys, 3, 1) // the same keys in another order and format
	change("", "")
	second.expect(wamp.Goodbye)
	first.publish("shop.sold", 1)
	third.publish("shop.sold", 1)

	change("[other, kleeblatt]", "other")
	first.expect(wamp.Goodbye)
	change("audience: other", "audience: kleeblatt")
	again := enter("shop", 1)
	change("login.example", "other.example")
	again.expect(wamp.Goodbye)
}

func TestWithdrawnKeyEndsSessionsWithoutReload(t *testing.T) {
	t.Parallel()
	n, log, keys, _, _ := runWithTokens(t)
	leaked := ticketSession(t, n, "realm1", "", tokenOf(1, time.Hour))
	showKeys(t, keys)
	eventually(t, "the node has read the file without keys", func() bool {
		return log.contains("keeps the previous ones")
	})
	leaked.publish("shop.sold", 1)
	showKeys(t, keys, 2)
	if m := leaked.expect(wamp.Goodbye); !strings.Contains(string(m.Options.Msg),
		"no longer accepts this session's token") {
		t.Errorf("GOODBYE has the message %q", m.Options.Msg)
	}
}

func TestReloadEndsAuthenticatorSessions(t *testing.T) {
	t.Parallel()
	const text = `realms: {realm1: {}, shop: {}, bank: {}}
unlisted_roles: allow
users: [{authid: service, role: backend, ticket: t}]
authenticator: {procedure: com.app.who, realm: realm1, realms: [shop, bank], methods: [ticket], roles: [customer]}`
	file := configFile(t, text)
	n := runCluster(t, 1, "--config", file)[0]
	service := joinAs(t, n, "service", "t")
	if _, err := service.Register(t.Context(), "com.app.who", nil,
		func(context.Context, *wampclient.Invocation) (wampclient.Payload, error) {
			return wampclient.Args("customer"), nil
		}); err != nil {
		t.Fatal(err)
	}
	shop := ticketSession(t, n, "shop", "anna", "x")
	bank := ticketSession(t, n, "bank", "anna", "x")
	service.Close() // an outage of the authenticator revokes nothing
	if err := reload(t, n, file, strings.Replace(text, "[shop, bank]", "[shop]", 1)); err != nil {
		t.Fatal(err)
	}
	bank.expect(wamp.Goodbye)
	shop.publish("shop.sold", 1)
	if err := reload(t, n, file, strings.Replace(text, "[ticket]", "[scram]", 1)); err != nil {
		t.Fatal(err)
	}
	shop.expect(wamp.Goodbye)
}

func TestRemovedSecretEndsItsSessions(t *testing.T) {
	t.Parallel()
	old := strings.Repeat("o", 32)
	current := strings.Repeat("c", 32)
	text := "unlisted_roles: allow\njwt: {secret: [" + old + ", " + current + "], role: customer}"
	file := configFile(t, text)
	n := runCluster(t, 1, "--config", file)[0]
	enter := func(secret string) *client {
		return ticketSession(t, n,
			"realm1", "", certs.Token(secret, fmt.Sprintf(`{"sub":"zoe","exp":%d}`, time.Now().Add(time.Hour).Unix())))
	}
	ends := enter(old)
	stays := enter(current)
	if err := reload(t, n, file, strings.Replace(text, old+", ", "", 1)); err != nil {
		t.Fatal(err)
	}
	ends.expect(wamp.Goodbye)
	stays.publish("shop.sold", 1)
}

func TestMisplacedTokenIsNotLogged(t *testing.T) {
	t.Parallel()
	n, log, _, _, _ := runWithTokens(t)
	token := tokenOf(1, time.Hour)
	if login(t, n, "realm1", wamp.JSON,
		&auth.Credentials{AuthID: token, Method: auth.MethodTicket, Secret: auth.Secret(token)}) == nil {
		t.Fatal("the login succeeded")
	}
	c := dial(t, n)
	c.send(codec.AppendHello(nil, ser,
		"realm1", &codec.HelloDetails{Roles: allRoles, AuthMethods: []string{auth.MethodTicket}}))
	c.expect(wamp.Challenge)
	_, bare := codec.AppendPayload(nil, ser, []any{token}, nil)
	c.send(bare.Raw)
	c.expect(wamp.Abort)
	if !log.contains("(a token)") || !log.contains("protocol violation") || log.contains(token[:16]) {
		t.Errorf("the log has:\n%s", log)
	}
}

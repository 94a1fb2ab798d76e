//go:build !slim

package node

import (
	"crypto/ed25519"
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// issuedBy returns a token for zoe with further header members, signed by the key of that number.
func issuedBy(iss string, key byte, header string) string {
	text := web64(fmt.Appendf(nil, `{"alg":"EdDSA",%s}`, header)) + "." + web64(fmt.Appendf(nil,
		`{"iss":%q,"sub":"zoe","role":"customer","exp":%d}`, iss, time.Now().Add(time.Hour).Unix()))
	return text + "." + web64(ed25519.Sign(signer(key), []byte(text)))
}

func keySetOf(kid string, key byte) string {
	return fmt.Sprintf(`{"keys":[{"kty":"OKP","crv":"Ed25519","kid":%q,"x":%q}]}`,
		kid, web64(signer(key).Public().(ed25519.PublicKey)))
}

// sameKid is the header of all tokens of runWithIssuers.
const sameKid = `"kid":"same"`

// runWithIssuers starts a node with the issuers a, b, c and d, which have the keys 1 to 4 under the
// same kid.
func runWithIssuers(t *testing.T) (n *Node, file, text string) {
	t.Helper()
	text = `realms: {shop: {}, "tenant.*": {}, tenant.admin: {}, "eu.*": {}}` + "\nunlisted_roles: allow\njwt:\n"
	for i, entry := range []string{
		`issuer: a, roles: [customer], realms: [shop, "tenant.*"], authid_prefix: "a:"`,
		`issuer: b, roles: [customer, clerk], realms: [shop, tenant.b], authid_prefix: "b:"`,
		`issuer: c, role: customer, realms: eu.c`,
		`issuer: d, role: customer, realms: eu.d`,
	} {
		keys := testutil.TempFile(t, "keys.json", keySetOf("same", byte(i+1)))
		text += "  - {" + entry + ", audience: off, claims: {realms: off}, keys: " + keys + "}\n"
	}
	file = configFile(t, text)
	return runCluster(t, 1, "--config", file)[0], file, text
}

// tokenLogin returns the router's WELCOME or ABORT as text.
func tokenLogin(t *testing.T, n *Node, realm, authID, token string) string {
	t.Helper()
	c := dial(t, n)
	defer c.conn.Close() // a node waits for open connections when it closes
	c.send(codec.AppendHello(nil, ser, realm,
		&codec.HelloDetails{Roles: allRoles, AuthID: authID, AuthMethods: []string{auth.MethodTicket}}))
	m, err := c.read()
	if err == nil && m.Type == wamp.Challenge {
		c.send(codec.AppendAuthenticate(nil, ser, token, nil))
		m, err = c.read()
	}
	if err != nil {
		t.Fatal(err)
	}
	return m.Type.String() + " " + string(m.URI) + string(m.Dict)
}

func TestIssuersKeepTheirKeysRealmsAndUsers(t *testing.T) {
	t.Parallel()
	n, _, _ := runWithIssuers(t)
	const denied, noTokens = wamp.ErrAuthenticationDenied, wamp.ErrNoMatchingAuthMethod
	for _, c := range []struct {
		realm, authID, iss string
		key                byte
		want               string
	}{
		{"shop", "", "a", 1, "a:zoe"},
		{"shop", "", "b", 2, "b:zoe"},
		{"shop", "zoe", "b", 2, "b:zoe"},
		{"shop", "b:zoe", "b", 2, "b:zoe"},
		{"shop", "a:zoe", "b", 2, denied},
		{"shop", "", "a", 2, denied}, // b signs in the name of a
		{"shop", "", "c", 3, denied},
		{"shop", "", "", 1, denied},
		{"tenant.x", "", "a", 1, "a:zoe"},
		{"tenant.x", "", "b", 2, denied},
		{"tenant.b", "", "a", 1, "a:zoe"},
		{"tenant.b", "", "b", 2, "b:zoe"},
		{"tenant.admin", "", "a", 1, noTokens},
		{"eu.c", "", "c", 3, "zoe"},
		{"eu.c", "", "d", 4, denied},
		{"eu.c", "", "c", 4, denied},
		{"eu.x", "", "c", 3, noTokens},
	} {
		if got := tokenLogin(t, n, c.realm, c.authID, issuedBy(c.iss, c.key, sameKid)); !strings.Contains(got, c.want) {
			t.Errorf("the token login %+v ended with %q, want %q", c, got, c.want)
		}
	}
}

func TestReloadEndsOnlySessionsOfChangedIssuer(t *testing.T) {
	t.Parallel()
	n, file, text := runWithIssuers(t)
	enter := func(realm, iss string, key byte) *client {
		return ticketSession(t, n, realm, "", issuedBy(iss, key, sameKid))
	}
	others := []*client{enter("shop", "a", 1), enter("tenant.b", "a", 1), enter("eu.c", "c", 3)}
	for _, change := range [][2]string{
		{`"b:"`, `"bb:"`},
		{"[customer, clerk]", "[clerk]"}, // a still grants the role
		{"[shop, tenant.b]", "[shop]"},
		{"issuer: b", "issuer: e"},
		{"  - {issuer: b", "  # {issuer: b"},
	} {
		changed := enter("tenant.b", "b", 2)
		if err := reload(t, n, file, strings.Replace(text, change[0], change[1], 1)); err != nil {
			t.Fatal(err)
		}
		changed.expect(wamp.Goodbye)
		if err := reload(t, n, file, text); err != nil {
			t.Fatal(err)
		}
		for _, c := range others {
			c.publish("shop.sold", 1)
		}
	}
}

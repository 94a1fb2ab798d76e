package config

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/testing/testutil"
)

// issuerKey is the public key of the specification's example for Ed25519 (RFC 8037).
const issuerKey = `{"keys":[{"kty":"OKP","crv":"Ed25519","kid":"k1","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}`

const sharedSecret = "a-shared-secret-of-at-least-32-bytes"

func TestJWT(t *testing.T) {
	keys := testutil.TempFile(t, "keys.json", issuerKey)
	for text, want := range map[string]JWT{
		"{keys: KEYS, issuer: i, audience: kleeblatt, role: device, leeway: 30s}": {Keys: []string{keys},
			Rules: auth.TokenRules{
				Issuer: "i", Audience: []string{"kleeblatt"}, Lifetime: 24 * time.Hour, AuthIDClaim: "sub",
				Roles: []string{"device"}, RealmsClaim: "realms",
			}},
		"{keys: [KEYS, KEYS], issuer: 'https://a/', audience: [a, b], roles: [x, y], realms: realm1, lifetime: 1h, claims: {authid: email, role: groups, realms: tenant}}": {
			Keys: []string{keys, keys}, Realms: []string{"realm1"}, Rules: auth.TokenRules{
				Issuer: "https://a/", Audience: []string{"a", "b"}, Lifetime: time.Hour, AuthIDClaim: "email",
				RoleClaim: "groups",
				Roles:     []string{"x", "y"}, RealmsClaim: "tenant", RealmsNeeded: true,
			}},
		"{secret: [" + sharedSecret +
			"], issuer: i, audience: a, roles: x, default_role: y, leeway: 0, claims: {audience: azp}}": {
			Secrets: []auth.Secret{sharedSecret}, Rules: auth.TokenRules{
				Issuer: "i", Audience: []string{"a"}, Lifetime: 24 * time.Hour, AuthIDClaim: "sub", RoleClaim: "role",
				Roles:       []string{"x"},
				RealmsClaim: "realms", DefaultRole: "y", AudienceClaim: "azp", Leeway: new(time.Duration),
			}},
		"{keys: KEYS, issuer: i, audience: a, roles: x}": {Keys: []string{keys}, Rules: auth.TokenRules{
			Issuer: "i", Audience: []string{"a"}, Lifetime: 24 * time.Hour, AuthIDClaim: "sub", RoleClaim: "role",
			Roles: []string{"x"}, RealmsClaim: "realms",
		}},
	} {
		roles := strings.Join(want.Rules.GivenRoles(), ": [], ") + ": []"
		c := fromText(t, "jwt: "+strings.ReplaceAll(text, "KEYS", keys)+"\nroles: {"+roles+"}")
		if !reflect.DeepEqual(c.JWT, []JWT{want}) {
			t.Errorf("%s\ngot  %+v\nwant %+v", text, c.JWT, want)
		}
		if c.Anonymous != "" || len(c.Warnings) != 0 {
			t.Errorf("%s: the anonymous role is %q, warnings %q", text, c.Anonymous, c.Warnings)
		}
	}
	odd := testutil.TempFile(t, "odd.json", strings.Replace(issuerKey, "[", `[{"kty":"AKP","kid":"next"},`, 1))
	c := fromText(t, "jwt: {role: x, issuer: i, audience: a, keys: "+odd+"}\nroles: {x: []}")
	if len(c.Warnings) != 1 || !strings.Contains(c.Warnings[0], `odd.json: key "next" is skipped`) {
		t.Errorf("a key set with an unusable key gave the warnings %q, want one that names the key", c.Warnings)
	}
}

func TestKeysNeedIssuerAndAudience(t *testing.T) {
	keys := "keys: " + testutil.TempFile(t, "keys.json", issuerKey)
	for settings, want := range map[string]string{
		keys + ", issuer: i":                          "k.yaml:1: jwt has no audience",
		keys + ", audience: a":                        "k.yaml:1: jwt has no issuer",
		keys + ", issuer: off":                        "k.yaml:1: jwt has no audience",
		"keys: 'https://a.example/keys', audience: a": "k.yaml:1: jwt has no issuer",
		"issuer: 'https://a.example'":                 "k.yaml:1: jwt has no audience",
		keys + ", issuer: off, audience: off":         "",
		"secret: " + sharedSecret:                     "",
	} {
		expectRefusal(t, "jwt: {role: x, "+settings+"}\nroles: {x: []}", want)
	}
}

func TestTemplateNeedsRealmsClaim(t *testing.T) {
	const (
		want      = "could join every realm of tenant.*: add claims: {realms: realms}"
		templates = "realms: {shop: {}, 'tenant.*': {}}\n"
	)
	file := func(settings string) string {
		return "roles: {x: []}\njwt: {role: x, secret: " + sharedSecret + settings + "}\n"
	}

	expectRefusal(t, templates+file(""), want)
	expectRefusal(t, templates+file(", realms: [shop, 'tenant.*']"), want)
	expectRefusal(t, templates+file(", claims: {authid: email}"), want)
	expectRefusal(t, file(""), want, "--realm", "tenant.*")

	expectRefusal(t, templates+file(", realms: [shop, tenant.a]"), "")
	expectRefusal(t, templates+file(", claims: {realms: realms}"), "")
	expectRefusal(t, templates+file(", claims: {realms: off}"), "")
}

// A node with off must agree with a node of 0.12, whose file omits these keys.
func TestOffEqualsAnAbsentKey(t *testing.T) {
	const start = "roles: {x: []}\njwt: {role: x, secret: " + sharedSecret
	absent := fromText(t, start+"}")
	off := fromText(t, start+", issuer: off, audience: Off, claims: {realms: off}}")

	if !reflect.DeepEqual(off.JWT[0].Rules, absent.JWT[0].Rules) {
		t.Errorf("off gives the rules %+v, want %+v", off.JWT[0].Rules, absent.JWT[0].Rules)
	}
	if off.Shared(nil)["jwt"] != absent.Shared(nil)["jwt"] {
		t.Error("off changes the checksum")
	}
}

func TestOnlyOffTurnsATokenCheckOff(t *testing.T) {
	c := fromText(t, "roles: {x: []}\njwt: {role: x, secret: "+sharedSecret+", issuer: none, audience: [off]}")

	if got := c.JWT[0].Rules; got.Issuer != "none" || !reflect.DeepEqual(got.Audience, []string{"off"}) {
		t.Errorf("got the issuer %q and the audience %q, want none and off as names", got.Issuer, got.Audience)
	}
}

// A shared secret appears neither in the output of check nor in a checksum that is computed without
// a cluster key.
func TestJWTSecretStaysHidden(t *testing.T) {
	for _, value := range []string{" " + sharedSecret, " [" + sharedSecret + "]", "\n    - " + sharedSecret} {
		_, settings, err := Check([]string{
			"--config", testutil.TempFile(t, "k.yaml", "roles: {x: []}\njwt:\n  role: x\n  secret:"+value+"\n"),
		})
		if err != nil || strings.Contains(settings, sharedSecret) {
			t.Errorf("check should succeed and hide secrets, but gave error %v and the settings\n%s", err, settings)
		}
	}
	a := fromText(t, "roles: {x: []}\njwt: {role: x, secret: "+sharedSecret+"}")
	b := fromText(t, "roles: {x: []}\njwt: {role: x, secret: other-"+sharedSecret+"}")
	if key := []byte("key"); a.Shared(nil)["jwt"] != b.Shared(nil)["jwt"] ||
		a.Shared(key)["jwt"] == b.Shared(key)["jwt"] {
		t.Error("the checksum has to depend on the secret with a cluster key, and only then")
	}
}

// Each mistake in the jwt section is rejected and reported with its line.
func TestJWTMistakes(t *testing.T) {
	keys := testutil.TempFile(t, "keys.json", issuerKey)
	private := testutil.TempFile(t, "key.pem", "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n")
	for text, want := range map[string]string{
		"":               "jwt takes a mapping with these keys: keys, issuer",
		" off":           "jwt takes a mapping with these keys: keys, issuer",
		" {}":            "k.yaml:1: jwt requires keys",
		"\n  keys: KEYS": "k.yaml:1: jwt requires either role",
		"\n  keys: KEYS\n  role: a\n  roles: [b]":              "k.yaml:1: jwt requires either role",
		"\n  keys: KEYS\n  roles: []":                          "k.yaml:3: roles is empty",
		"\n  keys: KEYS\n  role: a\n  audience: []":            "k.yaml:4: audience is empty",
		"\n  keys: KEYS\n  role: a\n  audience:":               "k.yaml:4: audience is empty",
		"\n  keys: KEYS\n  role: a\n  issuer: ''":              "k.yaml:4: issuer is empty",
		"\n  keys: KEYS\n  role: a\n  isuer: x":                "k.yaml:4: jwt has an unknown key isuer; did you mean issuer?",
		"\n  keys: KEYS\n  role: a\n  realms: [realm2]":        "jwt is enabled for realm realm2, which is not configured",
		"\n  keys: KEYS\n  role: a\n  lifetime: 60d":           "k.yaml:4: lifetime: ",
		"\n  keys: KEYS\n  role: a\n  lifetime: 0s":            "k.yaml:4: lifetime: ",
		"\n  keys: KEYS\n  role: a\n  claims: {role: x}":       "claims.role requires roles",
		"\n  keys: KEYS\n  role: a\n  claims: {sub: x}":        "k.yaml:4: claims has an unknown key sub",
		"\n  keys: KEYS\n  role: none":                         "the name of role none suggests that it has no permissions",
		"\n  role: a\n  keys: /nowhere/keys.json":              "k.yaml:3: keys: /nowhere/keys.json cannot be read",
		"\n  role: a\n  keys: [KEYS, PRIVATE]":                 `key.pem has no usable key: key 1 is skipped: it is a "PRIVATE KEY"`,
		"\n  role: a\n  secret: short":                         "k.yaml:3: secret: a shared secret must have at least 32 bytes",
		"\n  role: a\n  secret: []":                            "k.yaml:3: secret is empty",
		"\n  role: a\n  secret: {file: KEYS}":                  "k.yaml:3: secret: it is a public key",
		"\n  keys: KEYS\n  role: a\n  leeway: 2h":              "k.yaml:4: leeway: 2h is out of range",
		"\n  keys: KEYS\n  default_role: a":                    "default_role requires roles",
		"\n  keys: KEYS\n  roles: a\n  default_role: none":     "the name of role none suggests that it has no permissions",
		"\n  keys: KEYS\n  role: a\n  claims: {audience: azp}": "claims.audience requires audience",
	} {
		got := refused(t, "jwt:"+strings.NewReplacer("KEYS", keys, "PRIVATE", private).Replace(text)+"\n")
		if !strings.Contains(got, want) {
			t.Errorf("%q: %q, not: %s", text, got, want)
		}
	}
}

// A reload cannot silently drop a restriction on tokens. Token settings take effect immediately,
// and are compared between nodes.
func TestJWTReload(t *testing.T) {
	keys := testutil.TempFile(t, "keys.json", issuerKey)
	read := func(text string) Config {
		return mustParse(t, "--config", testutil.TempFile(t, "k.yaml", strings.ReplaceAll(text, "KEYS", keys)))
	}
	const source = "secret: " + sharedSecret
	const was = "jwt: {" + source + ", issuer: i, audience: a, realms: realm1, claims: {realms: r}, roles: [x]}\n" +
		"roles: {x: [{uri: a.b, allow: call}]}\n"
	before := read(was)
	for _, c := range []struct{ old, now, want string }{
		{"", "", ""},
		{"issuer: i", "issuer: j", ""},
		{"issuer: i, ", "", "jwt no longer has issuer"},
		{"audience: a, ", "", "jwt no longer has audience"},
		{"realms: realm1, ", "", "jwt no longer has realms"},
		{"claims: {realms: r}, ", "", "jwt no longer has claims.realms"},
		{"issuer: i", "issuer: off", ""},
		{"audience: a", "audience: off", ""},
		{"{realms: r}", "{realms: off}", ""},
		{"x: [{uri: a.b, allow: call}]}", "y: []}\nunlisted_roles: allow", "role x no longer has rules"},
		{was, "name: n1\n", "users is missing"},
	} {
		now := read(strings.Replace(was, c.old, c.now, 1))
		if err := before.MayBecome(&now); (err == nil) != (c.want == "") ||
			(err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%q in place of %q: %v, want: %s", c.now, c.old, err, c.want)
		}
	}
	other := read(strings.Replace(was, "audience: a", "audience: b", 1))
	if later := before.ChangedForLater(&other); len(later) > 0 {
		t.Errorf("needs a restart: %v", later)
	}
	if before.Shared(nil)["jwt"] == other.Shared(nil)["jwt"] {
		t.Error("nodes that want other tokens do not notice")
	}
	withKeys := read(strings.Replace(was, source, "keys: KEYS", 1))
	moved := read(strings.Replace(was, source, "keys: "+testutil.TempFile(t, "moved.json", issuerKey), 1))
	if withKeys.Shared(nil)["jwt"] != moved.Shared(nil)["jwt"] {
		t.Error("nodes that have the same keys in other files seem to differ")
	}
	closed := read(
		"unlisted_roles: refuse\njwt: {keys: KEYS, issuer: i, audience: a, roles: [x, y]}\nroles: {x: []}\n",
	)
	if got := fmt.Sprint(closed.Roles[len(closed.Roles)-1]); len(closed.Roles) != 2 ||
		!strings.HasPrefix(got, "{y []") {
		t.Errorf("a role that tokens give and roles does not list: %v", closed.Roles)
	}
}

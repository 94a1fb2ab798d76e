package config

import (
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/testing/testutil"
)

func TestAuthenticatorAtURLWithoutMethodsWarns(t *testing.T) {
	for authenticator, warns := range map[string]bool{
		"app.a": true,
		"{procedure: app.a, realm: realm1, realms: [other]}": true,
		"{procedure: app.a, methods: [ticket]}":              false,
		"{procedure: app.a, realm: other}":                   false,
		"{procedure: app.a, realms: [other]}":                false,
		"app.b":                                              false,
	} {
		text := httpEntryWith("", "") + "realm: [realm1, other]\nauthenticator: " + authenticator
		c, err := Parse([]string{"--config", testutil.TempFile(t, "k.yaml", text)})
		if err != nil || strings.Contains(strings.Join(c.Warnings, "\n"), "has no methods") != warns {
			t.Errorf("%s: error %v, warnings %q", authenticator, err, c.Warnings)
		}
	}
}

func TestAuthenticatorAtURLGetsCryptosignOnlyIfListed(t *testing.T) {
	parseWith := func(authenticator string) *Config {
		c := fromText(t, httpEntryWith("", "")+"authenticator: "+authenticator)
		return &c
	}
	handlesCryptosign := func(c *Config) bool {
		return slices.Contains(c.Authenticators[0].HandledMethods(), auth.MethodCryptosign)
	}
	byDefault := parseWith("app.a")
	listed := parseWith("{procedure: app.a, methods: [ticket, wampcra, scram, cryptosign]}")

	if handlesCryptosign(byDefault) {
		t.Error("a URL gets cryptosign logins by default")
	}
	if !handlesCryptosign(listed) {
		t.Error("a URL gets no cryptosign logins although methods lists them")
	}
	if !handlesCryptosign(parseWith("app.b")) {
		t.Error("a registered authenticator gets no cryptosign logins by default")
	}
	if byDefault.Shared(nil)["authenticators"] != listed.Shared(nil)["authenticators"] {
		t.Error("the checksum differs from that of release 0.12, which had all four methods")
	}
}

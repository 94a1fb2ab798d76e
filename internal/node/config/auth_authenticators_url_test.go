package config

import (
	"strings"
	"testing"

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

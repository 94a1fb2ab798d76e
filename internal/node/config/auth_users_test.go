package config

import (
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

func TestWarnsOfSpacesAroundASecret(t *testing.T) {
	const (
		key  = "0123456789012345678901234567890123456789"
		user = "users: [{authid: app, role: app, ticket: %s}]\nroles: {app: []}\n"
	)
	for _, c := range []struct {
		format, content string
		wantsWarning    bool
	}{
		{user, key + " \r\n", true},
		{user, "\t" + key, true},
		{"jwt: {secret: %s, issuer: a, audience: b, role: app}\nroles: {app: []}", key + " \n", true},
		{user, key + "\r\n", false},
		{user, "two words", false},
		{user, key + "\xff ", false},            // binary
		{"cluster_key: %s", key + " \n", false}, // this setting removes the spaces
	} {
		t.Setenv("THE_SECRET", c.content)
		file := testutil.TempFile(t, "secret", c.content)

		for _, reference := range []string{fmt.Sprintf("{file: %q}", file), "{env: THE_SECRET}"} {
			text := fmt.Sprintf(c.format, reference)
			cfg := mustParse(t, "--config", testutil.TempFile(t, "k.yaml", text))

			warnings := strings.Join(cfg.Warnings, "\n")
			if strings.Contains(warnings, "white space") != c.wantsWarning {
				t.Errorf("%q in %s: the warnings are %q, want one about white space: %v",
					c.content, text, warnings, c.wantsWarning)
			}
			if strings.Contains(warnings, key) {
				t.Errorf("a warning reveals the secret: %s", warnings)
			}

			want := strings.TrimRight(c.content, "\r\n")
			if c.format == user && string(cfg.Users[0].Ticket) != want {
				t.Errorf("%s: the ticket is %q, want %q", reference, string(cfg.Users[0].Ticket), want)
			}
		}
	}
}

package config

import (
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

func TestWarnsOfOpenAccess(t *testing.T) {
	const (
		proxy    = "trusted_proxies: [127.0.0.1]\n"
		rules    = "[{uri: com.example., match: prefix, allow: subscribe}]"
		user     = "users: [{authid: app, role: app, ticket: secret}]\n"
		viaProxy = "anyone who can reach the proxy can join ws://127.0.0.1:8080/ws without a login"
	)
	for _, c := range []struct {
		text string
		want []string // a substring of each warning
	}{
		{proxy, []string{viaProxy}},
		{proxy + "allowed_origins: ['https://app.example']", []string{viaProxy}},
		{proxy + user + "unlisted_roles: allow\nanonymous: guest", []string{"role guest may do everything"}},
		{
			proxy + "listen: ['unix:///run/k.sock', 'rs://[::1]:8081']",
			[]string{"unix:///run/k.sock", "rs://[::1]:8081"},
		},
		{
			proxy + user +
				"listen: ['web=ws://127.0.0.1:8080/ws', 'api=ws://127.0.0.1:8081/ws']\nanonymous: {web: guest}\nunlisted_roles: allow",
			[]string{viaProxy},
		},
		{
			"allowed_origins: ['http://localhost:*', 'https://*.app.example']",
			[]string{`pages from "https://*.app.example"`},
		},
		{"allowed_origins: ['*']", []string{`pages from "*"`}},
		{"allowed_origins: ['null']", []string{`pages from "null"`}},
		{
			"allowed_origins: ['http://localhost:*', 'http://[::1]:3000', 'https://*.localhost', 'capacitor://localhost', 'file://']", nil,
		},
		{"allowed_origins: ['*']\nlisten: ['rs://127.0.0.1:8081']", nil},
		{proxy + user, nil},
		{proxy + "insecure: yes", nil},
		{proxy + "unlisted_roles: refuse", []string{"role anonymous may do nothing"}},
		{proxy + "roles: {anonymous: " + rules + "}", nil},
	} {
		got := mustParse(t, "--config", testutil.TempFile(t, "k.yaml", c.text)).Warnings
		if !slices.EqualFunc(got, c.want, strings.Contains) {
			t.Errorf("%s\nwarnings: %q, want %q", c.text, got, c.want)
		}
	}
}

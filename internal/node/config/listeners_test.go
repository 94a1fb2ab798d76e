package config

import (
	"maps"
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

const namedListeners = "listen: [public=ws://0.0.0.0:8080/ws, local=unix:///run/a=b.sock]\n"

func TestListenerMistakesFailClosed(t *testing.T) {
	const joe = "{authid: joe, role: r, ticket: t, "
	for text, want := range map[string]string{
		"anonymous: {local: backend}":              "",
		"anonymous: {local: backend, public: off}": "",
		"anonymous: {public: guest}":               "anyone who can reach ws://0.0.0.0:8080/ws",
		"anonymous: {lokal: backend}":              "refers to listener lokal",
		"anonymous: {local: }":                     "anonymous.local is empty",
		"anonymous: {local: deny}":                 "is not listed under roles",
		"anonymous: {local: a, local: b}":          "specified twice",
		"anonymous: {}":                            "no client could join",
		"users: [" + joe +
			"listeners: pubic}]": "user joe refers to listener pubic",
		"users: [" + joe + "listeners: }]":                                                     "listeners is empty",
		"users: [" + joe + "listeners: local}, " + joe + "listeners: public}]":                 "",
		"users: [" + joe + "listeners: local}, " + joe + "realms: realm1}]":                    "has the same",
		"authenticator: {procedure: a, listeners: x}":                                          "authenticator a refers to listener x",
		"authenticator: [{procedure: a, listeners: local}, {procedure: b}]":                    "both a and b handle",
		"authenticator: a\nrealms: {r: {login_roles: }}":                                       "login_roles is empty",
		"authenticator: [{procedure: a, listeners: local}, {procedure: b, listeners: public}]": "",
	} {
		_, err := parse([]string{"--config", testutil.TempFile(t, "k.yaml", namedListeners+text)}, testEnv())
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

func TestFlagsAndNamedListeners(t *testing.T) {
	file := testutil.TempFile(t,
		"k.yaml", namedListeners+"anonymous: {local: backend}\nusers: [{authid: joe, role: r, ticket: t}]")
	if c := mustParse(t, "--config", file, "--anonymous", "off"); c.AnonymousRoles() != nil {
		t.Errorf("--anonymous off leaves the roles %v", c.AnonymousRoles())
	}
	if _, err := parse([]string{"--config", file, "--listen", "ws://127.0.0.1:1"}, testEnv()); err == nil {
		t.Error("--listen has replaced the listener to which the file refers")
	}
	if _, err := parse([]string{"--listen", "a b=ws://127.0.0.1:1"}, testEnv()); err == nil {
		t.Error("an invalid name was accepted")
	}
	if l := mustParse(t, "--listen", "unix:///run/a=b").Listen[0]; l.Name != "" || l.Addr != "/run/a=b" {
		t.Errorf("a URL with an equals sign: %+v", l)
	}
}

func TestListenerRestrictionsSurviveCheckAndReload(t *testing.T) {
	const was = `listen: [public=ws://127.0.0.1:8080/ws, local=unix:///run/a.sock]
anonymous: {local: backend}
roles: {backend: [], r: []}
realms: {a: {login_roles: [backend, r]}, b: {}}
users:
  - {authid: joe, role: r, ticket: t, listeners: [public]}
  - {authid: joe, role: r, ticket: t, listeners: [local], realms: [a]}
  - {authid: ann, role: r, ticket: t, listeners: [local]}
authenticator: {procedure: who, listeners: [public]}
`
	before, printed, err := check([]string{"--config", testutil.TempFile(t, "k.yaml", was)}, testEnv())
	if err != nil {
		t.Fatal(err)
	}
	again := mustParse(t, "--config", testutil.TempFile(t, "k.yaml", strings.ReplaceAll(printed, redactedSecret, "t")))
	if !maps.Equal(before.Shared(nil), again.Shared(nil)) || len(before.ChangedForLater(&again)) > 0 {
		t.Errorf("check prints other settings:\n%s", printed)
	}
	for _, c := range []struct{ old, new, changed, problem string }{
		{"", "", "", ""},
		{"{local: backend}", "{public: backend}", "anonymous", ""},
		{"[backend, r]", "[r]", "realms", ""},
		{"login_roles: [backend, r]", "", "realms", "realm a no longer has login_roles"},
		{", listeners: [local]}", "}", "users", "user ann no longer has listeners"},
		{", realms: [a]", "", "users", "user joe no longer has realms"},
		{"who, listeners: [public]", "who", "authenticators", "authenticator who no longer has listeners"},
	} {
		next := mustParse(t, "--config", testutil.TempFile(t, "k.yaml", strings.Replace(was, c.old, c.new, 1)))
		if err := before.MayBecome(&next); (err == nil) != (c.problem == "") ||
			(err != nil && !strings.Contains(err.Error(), c.problem)) {
			t.Errorf("%q in place of %q: %v, want %q", c.new, c.old, err, c.problem)
		}
		if got := strings.Join(before.ChangedByReload(&next), " "); got != c.changed ||
			len(before.ChangedForLater(&next)) > 0 {
			t.Errorf("%q in place of %q: the reload changes %q, and a restart %q",
				c.new, c.old, got, before.ChangedForLater(&next))
		}
	}
	onlyAnonymous := mustParse(t,
		"--config", testutil.TempFile(t, "k.yaml", "listen: local=unix:///run/a.sock\nanonymous: {local: backend}"))
	truncated := mustParse(t, "--config", testutil.TempFile(t, "k.yaml", "listen: local=unix:///run/a.sock\n"))
	if err := onlyAnonymous.MayBecome(&truncated); err == nil ||
		!strings.Contains(err.Error(), "anonymous is missing") {
		t.Errorf("without anonymous: %v", err)
	}
}

func TestOnlyListenersOfOneProtocolConflict(t *testing.T) {
	for first, want := range map[string]bool{"wss://127.0.0.1:443/ws": false, "quic://127.0.0.1:443": true} {
		_, err := parse([]string{"--listen", first, "--listen", "quic://127.0.0.1:443"}, testEnv())

		if got := err != nil && strings.Contains(err.Error(), "specified twice"); got != want {
			t.Errorf("%s conflicts with QUIC on its port: %t, want %t (%v)", first, got, want, err)
		}
	}
}

package config

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

const (
	oneUser    = "users: [{authid: app, role: app, ticket: secret}]\n"
	guestRules = "roles: {anonymous: [{uri: com.example., match: prefix, allow: subscribe}]}\n"
)

// checkRefusals checks that parsing the text reports one problem for each substring in want.
func checkRefusals(t *testing.T, text string, want ...string) {
	t.Helper()
	_, err := ParseEmbedded([]byte(text), "k.yaml", nil)

	problems, _ := errors.AsType[Problems](err)
	matches := func(p Problem, want string) bool { return strings.Contains(p.Text, want) }
	if !slices.EqualFunc(problems, want, matches) {
		t.Errorf("%s\ngot the problems %v, want %q", text, err, want)
	}
}

func TestOpenListenerMustNotBePublic(t *testing.T) {
	const (
		public   = "listen: ['ws://0.0.0.0:8080/ws']\n"
		proxy    = "trusted_proxies: [127.0.0.1]\n"
		guests   = oneUser + "unlisted_roles: allow\n"
		viaProxy = "trusted_proxies: anyone who can reach the proxy of ws://127.0.0.1:8080/ws could join without a login"
	)
	for text, want := range map[string][]string{
		public:                   {"anyone who can reach ws://0.0.0.0:8080/ws"},
		public + guestRules:      nil,
		public + oneUser:         nil,
		public + "insecure: yes": nil,

		proxy: {viaProxy},
		proxy + "allowed_origins: ['https://app.example']":          {viaProxy},
		proxy + guests + "anonymous: guest":                         {"roles: {guest: ["},
		proxy + "listen: ['unix:///run/k.sock', 'rs://[::1]:8081']": {"unix:///run/k.sock", "rs://[::1]:8081"},
		proxy + guests + "listen: ['web=ws://127.0.0.1:8080/ws', 'api=ws://127.0.0.1:8081/ws']\n" +
			"anonymous: {web: guest}": {viaProxy},
		proxy + oneUser:                  nil,
		proxy + guestRules:               nil,
		proxy + "insecure: yes":          nil,
		proxy + "unlisted_roles: refuse": nil,
		proxy + "listen: off":            nil,

		"allowed_origins: ['http://localhost:*', 'https://*.app.example']": {`pages from "https://*.app.example"`},
		"allowed_origins: ['*']":    {`pages from "*"`},
		"allowed_origins: ['null']": {`pages from "null"`},
		"allowed_origins: ['http://[::1]:3000', 'https://*.localhost', 'capacitor://localhost', 'file://']": nil,
		"allowed_origins: ['*']\nlisten: ['rs://127.0.0.1:8081']":                                           nil,

		oneUser + "trusted_proxies: [0.0.0.0/0, '::/0']": {"0.0.0.0/0 matches every address", "::/0 matches"},
	} {
		checkRefusals(t, text, want...)
	}
}

// A reload changes the logins, but not the listeners, proxies and origins.
func TestReloadMustNotOpenAPublicListener(t *testing.T) {
	parseText := func(text string) *Config {
		c := mustParse(t, "--config", testutil.TempFile(t, "k.yaml", text))
		return &c
	}
	open := parseText("users: []\nanonymous: yes")

	for key, value := range map[string]string{
		"listen":          "['ws://0.0.0.0:8080/ws']",
		"trusted_proxies": "[127.0.0.1]",
		"allowed_origins": "['https://app.example']",
	} {
		err := open.CheckRunningExposure(parseText(oneUser + key + ": " + value))
		if err == nil || !strings.Contains(err.Error(), "keeps its setting "+key) {
			t.Errorf("removing the users together with %s: got %v, want a refusal", key, err)
		}
	}
	if err := open.CheckRunningExposure(parseText(oneUser)); err != nil {
		t.Errorf("removing the users of a local node: %v", err)
	}
}

func TestGossipIsOffUnlessPeersAreExpected(t *testing.T) {
	for text, wantsGossip := range map[string]bool{
		"{}":                                    true,
		oneUser:                                 false,
		guestRules:                              false,
		oneUser + "insecure: yes":               false,
		"unlisted_roles: refuse":                false,
		"listen: off":                           false,
		"anonymous: off":                        false,
		"realms: {a: {roles: {anonymous: []}}}": false,
		oneUser + "gossip: 127.0.0.1:7946":      true,
		oneUser + "join: [127.0.0.1:7948]":      true,
		oneUser + "cluster_key: 0123456789abcdefg": true,
	} {
		c, err := ParseEmbedded([]byte(text), "k.yaml", nil)
		if err != nil {
			t.Errorf("%s\nis refused: %v", text, err)
		} else if (c.Gossip != "") != wantsGossip || (c.Link != "") != wantsGossip {
			t.Errorf("%s\ngot gossip %q and link %q, want them set: %v", text, c.Gossip, c.Link, wantsGossip)
		}
	}
}

func TestInsecureWaivesTheKeyOnlyWithoutLoginsAndRules(t *testing.T) {
	const public = "insecure: yes\ngossip: 10.0.0.1:7946\n"
	const refusal = "bypass all logins and rules: set cluster_key or cluster_key_file: FILE, " +
		"or run a single node with gossip: off"

	checkRefusals(t, public)
	checkRefusals(t, public+oneUser, refusal)
	checkRefusals(t, public+guestRules, refusal)
	checkRefusals(t, public+oneUser+"cluster_key: 0123456789abcdefg")
	checkRefusals(t, oneUser+"insecure: yes\nlink: 10.0.0.1:7947", "10.0.0.1:7947 could join the cluster, and bypass")
}

func TestMisspelledVariableOfASafeguardIsRefused(t *testing.T) {
	for name, want := range map[string]string{
		"KLEEBLATT_DATA_DIR": "without the setting data",
		"KLEEBLATT_JOINS":    "did you mean KLEEBLATT_JOIN?",
		"KLEEBLATT_ANONYMUS": "without the setting anonymous",
		"KLEEBLATT_ROLES":    "roles can be set only in the configuration file",
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, "value")

			if _, err := Parse(nil); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("without the setting, got %v, want an error with %q", err, want)
			}

			file := testutil.TempFile(t, "k.yaml", guestRules+"anonymous: yes\njoin: [127.0.0.1:7948]")
			if _, err := Parse([]string{"--config", file, "--data", t.TempDir()}); err != nil {
				t.Errorf("with the setting, got %v, want only a warning", err)
			}
		})
	}
}

func TestReloadDoesNotLeaveTheFirstLoginsOpenToPeers(t *testing.T) {
	const (
		key      = "cluster_key: a-cluster-key-of-enough-bytes\n"
		loopback = "gossip: 127.0.0.1:7946\n"
		rules    = "roles: {anonymous: [{uri: app., match: prefix, allow: subscribe}]}\n"
	)
	for _, c := range []struct {
		running, reloaded string
		isRefused         bool
	}{
		{"{}", oneUser, true},
		{"{}", rules, true},
		{"{}", oneUser + key, true},
		{"{}", oneUser + "gossip: off", true},
		{"insecure: yes\ngossip: 10.0.0.1:7946", oneUser + loopback, true},
		{"{}", "realms: [shop]", false},
		{key, oneUser + key, false},
		{"gossip: off", oneUser + "gossip: off", false},
		{loopback, oneUser + loopback, false}, // a restart would change nothing
	} {
		running := mustParse(t, "--config", testutil.TempFile(t, "k.yaml", c.running))
		reloaded := mustParse(t, "--config", testutil.TempFile(t, "k.yaml", c.reloaded))

		err := reloaded.CheckRunningExposure(&running)
		if isRefused := err != nil && strings.Contains(err.Error(), "restart the node"); isRefused != c.isRefused {
			t.Errorf("reloading %q as %q: got %v, want a refusal: %v", c.running, c.reloaded, err, c.isRefused)
		}
	}
}

package config

import (
	"fmt"
	"slices"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

// Changed keys that require a restart are reported by name. Users, roles and certificates do not
// require one.
func TestRestartRequiredKeys(t *testing.T) {
	read := func(text string) *Config {
		t.Helper()
		file := testutil.TempFile(t, "k.yaml", text)
		c, err := Parse([]string{"--config", file, "--gossip", "off"})
		if err != nil {
			t.Fatal(err)
		}
		return &c
	}
	was := read("users: [{authid: joe, role: r, ticket: x}]")
	for text, want := range map[string]string{
		"users: [{authid: ann, role: s, ticket: y}]\nroles: {s: []}\nanonymous: s":                      "[]",
		"realms: {a: {}}\nallowed_origins: [x.localhost]\nlimits: {outbox: 9MiB}":                       "[allowed_origins limits.outbox]",
		"realms: {realm1: {strict: true}}":                                                              "[realms]",
		"realms: {realm1: {roles: {anonymous: []}}}":                                                    "[]",
		"name: n2\nhistory: ['realm1,com.a']\ncluster: {retain: 1h}\nlimits: {calls: 5, rate_burst: 7}": "[name cluster.retain limits.calls limits.rate_burst]",
	} {
		if got := fmt.Sprint(was.ChangedForLater(read(text))); got != want {
			t.Errorf("%s: %s, not %s", text, got, want)
		}
	}

	// Replacing a certificate takes effect on reload, but adding the first or removing the last
	// does not.
	one := *was
	another := *was
	one.Cert = "one.pem"
	another.Cert = "another.pem"
	one.LinkCert = "one.pem"
	another.LinkCert = "another.pem"
	for _, c := range []struct {
		was, is *Config
		want    string
	}{{&one, &another, "[]"}, {&one, was, "[cert link_cert]"}, {was, &one, "[cert link_cert]"}} {
		if got := fmt.Sprint(c.was.ChangedForLater(c.is)); got != c.want {
			t.Errorf("certificate %q after %q: got %s, want %s", c.is.Cert, c.was.Cert, got, c.want)
		}
	}
}

func TestExplicitPageLimitsNeedARestart(t *testing.T) {
	read := func(text string) *Config {
		c, err := ParseEmbedded([]byte(text), "node.yaml", nil)
		if err != nil {
			t.Fatalf("parse %q: %v", text, err)
		}
		return &c
	}

	for _, text := range []string{
		"limits: {calls: 16384, connections_per_address: 4096}", "limits: {calls: 5, connections_per_address: 5}",
	} {
		keys := read("admin: off").ChangedForLater(read("admin: off\n" + text))

		slices.Sort(keys)
		if want := []string{"limits.calls", "limits.connections_per_address"}; !slices.Equal(keys, want) {
			t.Errorf("adding %q needs a restart for %q, want %q", text, keys, want)
		}
	}
}

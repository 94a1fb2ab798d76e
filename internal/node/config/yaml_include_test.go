package config

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/testutil"
)

// writeIncluding writes shared.yaml and a node.yaml that includes it, and returns the flags that
// select the latter.
func writeIncluding(t *testing.T, dir, shared, own string) []string {
	t.Helper()
	testutil.WriteFile(t, filepath.Join(dir, "shared.yaml"), shared)
	testutil.WriteFile(t, filepath.Join(dir, "node.yaml"), own+"\ninclude: shared.yaml\n")
	return []string{"--config", filepath.Join(dir, "node.yaml")}
}

func TestIncludeMergesOptionsAndResolvesPaths(t *testing.T) {
	dir := t.TempDir()
	const secret = "a secret of sixteen bytes"
	testutil.WriteFile(t, filepath.Join(dir, "secret"), secret)
	c := mustParse(t, writeIncluding(
		t,
		dir,
		"users: [{authid: joe, role: r, ticket: {file: secret}}]\ndata: off\nlimits: {outbox: 2MiB, connections: 5}\njoin: [a:1, b:1]",
		"data: state\ncluster_key_file: secret\nlimits: {connections: 7}\njoin: ['file:seeds']",
	)...)
	if c.Users[0].Ticket != secret || string(c.ClusterKey) != secret || c.Data != filepath.Join(dir, "state") ||
		c.Limits.OutboxBytes != 2<<20 || c.Limits.Connections != 7 ||
		!slices.Equal(c.Join, []string{"file:" + filepath.Join(dir, "seeds")}) {
		t.Errorf("parsing with an include gave %+v, want merged limits, overridden options and paths below %s", c, dir)
	}
	if c := mustParse(t, writeIncluding(t, dir, "data: state", "data: off")...); c.Data != "" {
		t.Errorf("data: off has become %q", c.Data)
	}
	if c := fromText(t, "data: state"); c.Data != "state" {
		t.Errorf("without include, the path has become %q", c.Data)
	}
}

func TestIncludeRejectsMistakes(t *testing.T) {
	for _, c := range []struct{ shared, own, want string }{
		{"", "", "shared.yaml is empty"},
		{"\nlisen: x", "", "shared.yaml:2: unknown key"},
		{"include: node.yaml", "", "cannot include another"},
		{"{}", "include: absent.yaml", "absent.yaml cannot be read"},
		{"{}", "include: [a, b]", "the path of one file"},
		{"roles: {a: []}", "roles: {b: []}", "roles is already specified"},
		{"realms: [a]", "realm: b", "realms is already specified"},
		{"anonymous: off", "anonymous: yes", "anonymous is already specified"},
		{"cluster_key_file: Zm9vYmFyYmF6cXV4", "", "name not shown"},
	} {
		if _, err := Parse(writeIncluding(t, t.TempDir(), c.shared, c.own)); !strings.Contains(fmt.Sprint(err),
			c.want) {
			t.Errorf("%q and %q: got %v, want %q", c.shared, c.own, err, c.want)
		}
	}
}

func TestIncludeReloads(t *testing.T) {
	dir := t.TempDir()
	parse := func(shared string) *Config {
		c := mustParse(t, writeIncluding(t, dir, shared, "")...)
		return &c
	}
	before := parse("anonymous: guest\n")
	after := parse("anonymous: visitor\n")
	if now, later := before.ChangedByReload(after),
		before.ChangedForLater(after); !slices.Equal(now, []string{"anonymous"}) || later != nil {
		t.Errorf("the reload applies %q, and needs a restart for %q", now, later)
	}
	if err := before.MayBecome(parse("anonymous: gue")); !strings.Contains(fmt.Sprint(err),
		"shared.yaml, which is truncated") {
		t.Errorf("a truncated file: %v", err)
	}
}

func TestOverridesAreReported(t *testing.T) {
	t.Chdir(t.TempDir())
	cert, key, err := certs.Loopback().Write(".", "site")
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("KLEEBLATT_ZONE", "b")
	args := writeIncluding(t, ".", "listen: ['wss://127.0.0.1:1/ws']\nworkers: 1\nrealms: [a]", "workers: 2\nzone: a")
	c, err := Parse(append(args, "--cert", cert, "--key", key,
		"--listen", "ws://127.0.0.1:2/ws", "--listen", "ws://127.0.0.1:3/ws", "--realm", "b"))
	want := []string{
		"node.yaml:1 overrides the setting workers of shared.yaml:2",
		"KLEEBLATT_ZONE overrides the setting zone of node.yaml:2",
		"--listen overrides the setting listen of shared.yaml:1",
		"--realm overrides the setting realm of shared.yaml:3",
	}
	if !slices.Equal(c.Overrides, want) ||
		!strings.Contains(fmt.Sprint(c.Warnings), "--listen: overrides the TLS listener of shared.yaml:1") {
		t.Errorf("overrides %q, warnings %q, error %v", c.Overrides, c.Warnings, err)
	}
}

package config

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/store/datadir"
	"kleeblatt/internal/testing/testutil"
)

// The effective settings, written as a file, parse to the same configuration.
func TestSettingsRoundTrip(t *testing.T) {
	key := testutil.TempFile(t, "a key", "0123456789abcdef0123456789abcdef\n")
	file := testutil.TempFile(t, "k.yaml", `
x-all: &all {uri: "", match: prefix, allow: [call, register, publish, subscribe]}
listen: [ws://127.0.0.1:8080/ws, "rs://[::1]:8081"]
trusted_proxies: [10.0.0.0/8, "::1"]
allowed_origins: ["https://*.app.example", "*"]
cluster_key_file: `+key+`
anonymous: "null"
realms:
  realm1: {}
  bank: {strict: true, strict_uri: yes, conflict: standby, disclose: never, like: crossbar, limits: {sessions: 5, message: 64KiB}}
  "tenant.*": {no_passthru: true}
users:
  - {authid: "1e3", role: "0x10", realms: [bank, tenant.a], ticket: {file: `+key+`}}
  - {authid: "joe: the \"first\" #1", role: backend, cryptosign: 4d57d97a68f555696620a6d849c0ce582568518d729eb753dc7c732de2804510}
authenticator: {procedure: com.who, methods: [ticket, scram], roles: [backend]}
roles:
  backend: [*all, {uri: com.a, deny: call}]
  "0x10": {rules: [], limits: {rate: 5}, trustlevel: 0}
  "null": []
limits: {outbox: 2MiB, ping: never}
cluster: {retain: 1h}
`)
	words := []string{
		"--name", "n1", "--config", file, "--admin", "off", "--realm", "bank", "--realm", "tenant.*", "--realm",
		"new,strict",
	}
	was, settings, err := check(words, testEnv())
	if err != nil {
		t.Fatal(err)
	}
	is, again, err := check([]string{"--config", testutil.TempFile(t, "again.yaml", settings)}, testEnv())
	if err != nil {
		t.Fatalf("check rejected the settings that it had shown: %v\n%s", err, settings)
	}
	was.File = ""
	was.Text = nil
	is.File = ""
	is.Text = nil
	was.Overrides = nil // like File, it describes the settings' origin
	if !reflect.DeepEqual(was, is) || settings != again {
		t.Errorf("was %+v\nis  %+v\n%s", was, is, settings)
	}
	if defaults, _, _ := strings.Cut(settings, "realms:"); !strings.Contains(defaults, "\ngossip: 127.0.0.1:7946\n") ||
		!strings.Contains(defaults, "\n  hello: 10s\n") {
		t.Errorf("the defaults are missing:\n%s", settings)
	}
}

// The printed settings contain no secrets, and their placeholders cannot be used to log in.
func TestSettingsHideSecrets(t *testing.T) {
	const key = "f1d2d2f924e986ac86fdf7b36c94bcdf32beec15f1d2d2f924e986ac86fdf7b3"
	secrets := `
  - {authid: a, role: r, ticket: hush1}
  - {authid: b, role: r, wampcra: hush2, scram: &same hush3}
  - {authid: c, role: r, wampcra: {secret: hush4, salt: s}, scram: {password: *same}}
  - {authid: d, role: r, wampcra: {key: hush5, salt: s, iterations: 10}}
  - {authid: e, role: r, scram: {salt: c2FsdA==, iterations: 10, stored_key: ` + key + `, server_key: ` + key + `}}
`
	for _, user := range strings.Split(strings.Trim(secrets, "\n"), "\n") {
		user = strings.Replace(user, "*same", "hush3", 1)
		_, settings, err := check([]string{"--config", testutil.TempFile(t, "k.yaml", "users:\n"+user)}, testEnv())
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(settings, "hush") || strings.Contains(settings, key) ||
			!strings.Contains(settings, redactedSecret) {
			t.Errorf("%s\nis shown as\n%s", user, settings)
		}
		if _, err := parse([]string{"--config", testutil.TempFile(t, "k.yaml", settings)}, testEnv()); err == nil {
			t.Errorf("a node starts with the dots of\n%s", settings)
		}
	}
	if _, settings, err := check([]string{"--config", testutil.TempFile(t, "k.yaml", "users:"+secrets)},
		testEnv()); err != nil || strings.Contains(settings, "hush") {
		t.Errorf("check should succeed and hide secrets, but gave error %v and the settings\n%s", err, settings)
	}
}

// Check reports problems with the data directory without creating or changing it.
func TestCheckInspectsDataDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	file := testutil.TempFile(t, "k.yaml", "x-a: 1\ndata: "+dir+"\n")
	if _, settings, err := check([]string{"--config", file}, testEnv()); err != nil ||
		strings.Contains(settings, "name:") {
		t.Errorf("without a data directory, check should show no name, but gave error %v and\n%s", err, settings)
	}
	if _, err := os.Stat(dir); err == nil {
		t.Error("check created the directory")
	}
	d, err := datadir.Open(dir, "n1")
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close() // a running node holds it open
	if _, err := d.NextEpoch(0, time.UnixMilli(1)); err != nil {
		t.Fatal(err)
	}
	if _, settings, err := check([]string{"--config", file}, testEnv()); err != nil ||
		!strings.HasPrefix(settings, "name: n1\n") {
		t.Errorf("check should show the data directory's name n1 first, but gave error %v and\n%s", err, settings)
	}
	for words, want := range map[string]string{
		"--name n2":      "k.yaml:2: data: data directory " + dir + " belongs to node n1",
		"--data " + file: "is a file: set --data",
	} {
		if _, _, err := check(append([]string{"--config", file}, strings.Fields(words)...), testEnv()); err == nil ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, not: %s", words, err, want)
		}
	}
}

// The default name is the one stored in the data directory, or a generated one if the stored one is
// unreadable.
func TestNameFromDataDirectory(t *testing.T) {
	dir := filepath.Dir(testutil.TempFile(t, "life", "kleeblatt life 1\nname n1\nepoch 1\n"))
	if c := mustParse(t, "--data", dir); c.Name != "n1" {
		t.Errorf("the stored name is not used: %q", c.Name)
	}
	if c := mustParse(t, "--data", filepath.Dir(testutil.TempFile(t, "life", "x"))); c.Name == "" {
		t.Error("no name with a damaged identity file")
	}
}

//go:build unix

package main

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
)

// runInitOK runs init and returns its output.
func runInitOK(t *testing.T, args ...string) string {
	t.Helper()
	status, out, complaints := ask(t.Context(), append([]string{"init"}, args...)...)
	if status != exitOK || complaints != "" {
		t.Fatalf("init %q: status %d: %s", args, status, complaints)
	}
	return out
}

// The configuration passes check without a warning, alone and for each node. A node's file does so
// in any working directory.
func TestInitPassesCheck(t *testing.T) {
	for flags, nodes := range map[string]int{
		"": 3,
		"--nodes 10.0.0.1,10.0.0.2,10.0.0.3 --domain app.example --proxy 10.0.0.9": 3,
		"--backend https://app.example/live?a=1,b":                                 3,
		"--backend http://[::1]:3000/live":                                         3,
		"--nodes fd00::1,fd00::1":                                                  2,
		"--domain " + strings.Repeat("long.", 13) + "example":                      3,
		"--nodes 127.0.0.1":                                                        1,
	} {
		t.Run(flags, func(t *testing.T) {
			dir := t.TempDir()
			t.Chdir(dir)
			commands := e2e.PrintedCommands(runInitOK(t, append(strings.Fields(flags), ".")...), "serve")
			if len(commands) != nodes {
				t.Errorf("the commands start %d nodes, want %d", len(commands), nodes)
			}
			checkSilently(t, "kleeblatt.yaml")
			checkSilently(t, strings.Fields(serveFlagsOf05)...)
			t.Chdir("/")
			for _, args := range commands {
				checkSilently(t, filepath.Join(dir, args[2]))
			}
		})
	}
}

// serveFlagsOf05 are the flags that init of release 0.5 prints for the first node.
const serveFlagsOf05 = "--config kleeblatt.yaml --name n1 --data data/n1 --listen ws://127.0.0.1:8080/ws --gossip 127.0.0.1:7946 --admin 127.0.0.1:9090"

func checkSilently(t *testing.T, args ...string) {
	t.Helper()
	if status, out, complaints := ask(t.Context(), append([]string{"check"}, args...)...); status != exitOK ||
		out+complaints != "" {
		t.Errorf("check %q: status %d: %s%s", args, status, out, complaints)
	}
}

// A clone of a directory from release 0.5 gets its secrets, but no further configuration.
func TestInitKeepsAnEarlierSetUp(t *testing.T) {
	earlier := e2e.ReadFile(t, "testdata/init-0.5.yaml")
	t.Chdir(t.TempDir())
	testutil.WriteFile(t, "kleeblatt.yaml", earlier)
	out := runInitOK(t, ".", "--backend", "https://app.example/api/live")
	files, _ := filepath.Glob("*.yaml")
	if len(files) != 1 || e2e.ReadFile(t, "kleeblatt.yaml") != earlier ||
		!strings.Contains(out, "--backend has no effect") {
		t.Errorf("the configuration has changed, or init does not report that it was kept: %q\n%s", files, out)
	}
	checkSilently(t, strings.Fields(serveFlagsOf05)...)
}

func TestManualShowsTheCommandsOfInit(t *testing.T) {
	steps := e2e.DeploymentSteps(t)
	out := runInitOK(t, t.TempDir(), "--nodes", "10.0.0.1,10.0.0.2,10.0.0.3", "--domain", "app.example")
	out = strings.ReplaceAll(out, "\n  ", "\n")
	for _, commands := range steps[1:3] {
		if !strings.Contains(out, commands) {
			t.Errorf("init does not print:\n%s", commands)
		}
	}
}

func TestInitWritesFreshPrivateSecrets(t *testing.T) {
	seen := map[string]bool{}
	for range 2 {
		dir := filepath.Join(t.TempDir(), "new", "deploy")
		runInitOK(t, dir)
		for name, secret := range e2e.ReadTree(t, dir+"/secrets") {
			if info, err := os.Stat(filepath.Join(dir, "secrets", name)); err != nil || info.Mode().Perm() != 0o600 {
				t.Errorf("%s is not private: %v, %v", name, info.Mode(), err)
			}
			if len(secret) == 64 || (len(secret) == 50 && strings.HasPrefix(secret, "whsec_")) {
				seen[secret] = true
			}
		}
	}
	if len(seen) != 12 {
		t.Errorf("two runs have written %d different secrets, want 12", len(seen))
	}
}

func TestInitOverwritesNothing(t *testing.T) {
	dir := t.TempDir()
	runInitOK(t, dir)
	testutil.WriteFile(t, dir+"/kleeblatt.yaml", "{}")
	before := e2e.ReadTree(t, dir)
	if err := os.Remove(dir + "/secrets/token.secret"); err != nil {
		t.Fatal(err)
	}
	out := runInitOK(t, dir, "--nodes", "10.0.0.1", "--domain", "app.example")
	after := e2e.ReadTree(t, dir)
	if len(after["secrets/token.secret"]) != 64 || strings.Count(out, "created ") != 1 {
		t.Errorf("only the missing secret must be created:\n%s", out)
	}
	before["secrets/token.secret"] = after["secrets/token.secret"]
	if !maps.Equal(before, after) || strings.Contains(out, "10.0.0.1") {
		t.Errorf("a file has changed, or the commands do not match the files:\n%s", out)
	}
}

func TestInitRefusesFilesEmptiedByPowerCut(t *testing.T) {
	for name, text := range map[string]string{
		"kleeblatt.yaml":       "",
		"n2.yaml":              "",
		"secrets/.gitignore":   "",
		"secrets/token.secret": "\x00\x00",
	} {
		dir := t.TempDir()
		runInitOK(t, dir)
		testutil.WriteFile(t, filepath.Join(dir, name), text)
		checkInitRefuses(t, "a full disk: "+name, dir)
	}
}

// checkInitRefuses checks that init fails with the given text, and changes nothing.
func checkInitRefuses(t *testing.T, want, dir string, flags ...string) {
	t.Helper()
	before := e2e.ReadTree(t, dir)
	status, _, complaints := ask(t.Context(), append([]string{"init", dir}, flags...)...)
	if status == exitOK || !strings.Contains(complaints, want) || !maps.Equal(before, e2e.ReadTree(t, dir)) {
		t.Errorf("want an unchanged directory and %q, got status %d: %s", want, status, complaints)
	}
}

func TestInitRejectsInvalidOptions(t *testing.T) {
	for flag, want := range map[string]string{
		"--nodes=db.example":              "not an IP address",
		"--nodes=":                        "at least one node",
		"--nodes=0.0.0.0":                 "not the address of one machine",
		"--proxy=::":                      "not the address of one machine",
		"--nodes=127.0.0.1,10.0.0.2":      "cannot reach each other",
		"--domain=a.example; root /":      "not a host name",
		"--domain=https://a.example/":     "not a host name",
		"--port=65535":                    "port 65536",
		"--admin-port=8081":               "port 8081",
		"--backend=app.example/live":      "must have the form",
		"--backend=https://a:b@a.example": "must have the form",
		"--backend=http://10.0.0.5/live":  "plain HTTP",
		"another":                         "specify one DIR",
	} {
		dir := filepath.Join(t.TempDir(), "deploy")
		status, _, complaints := ask(t.Context(), "init", dir, flag)
		if _, err := os.Stat(dir); status != exitUsage || !strings.Contains(complaints, want) ||
			!errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: status %d, %s, directory: %v", flag, status, complaints, err)
		}
	}
}

//go:build unix

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
)

// crossbarWithFourListeners lets anonymous clients do everything, but only on the local listeners.
const crossbarWithFourListeners = `{"version": 2, "workers": [{"type": "router",
  "realms": [{"name": "lab", "roles": [{"name": "backend", "permissions": [
    {"uri": "*", "allow": {"call": true, "register": true, "publish": true, "subscribe": true}}]}]}],
  "transports": [
    {"id": "web", "type": "websocket", "endpoint": {"type": "tcp", "port": 8080},
     "auth": {"ticket": {"type": "static", "principals": {"joe": {"ticket": "a long secret of joe", "role": "backend"}}}}},
    {"id": "raw", "type": "rawsocket", "endpoint": {"type": "tcp", "port": 8081},
     "auth": {"ticket": {"type": "static", "principals": {"joe": {"ticket": "a long secret of joe", "role": "backend"}}}}},
    {"id": "local", "type": "websocket", "endpoint": {"type": "tcp", "interface": "127.0.0.1", "port": 8090},
     "auth": {"anonymous": {"type": "static", "role": "backend"}}},
    {"id": "socket", "type": "rawsocket", "endpoint": {"type": "unix", "path": "/tmp/lab.sock"},
     "auth": {"anonymous": {"type": "static", "role": "backend"}}}]}]}`

func TestInitFromCrossbarPlacesListeners(t *testing.T) {
	for flags, c := range map[string]struct {
		secondNode string
		servers    int
	}{
		// nginx needs port 8080 on the nodes' machines.
		"--nodes 10.0.0.1,10.0.0.2": {
			`["web=ws://10.0.0.2:8082/ws", "raw=rs://10.0.0.2:8081", "local=ws://127.0.0.1:8090/ws", "socket=unix:///tmp/lab.sock"]`, 1,
		},
		"--nodes 10.0.0.1,10.0.0.2 --proxy 10.0.0.9": {
			`["web=ws://10.0.0.2:8080/ws", "raw=rs://10.0.0.2:8081", "local=ws://127.0.0.1:8090/ws", "socket=unix:///tmp/lab.sock"]`, 1,
		},
		"--nodes 127.0.0.1,127.0.0.1": {
			`["web=ws://127.0.0.1:8083/ws", "raw=rs://127.0.0.1:8084", "local=ws://127.0.0.1:8086/ws", "socket=unix:///tmp/lab.sock-n2"]`, 2,
		},
	} {
		t.Run(flags, func(t *testing.T) {
			dir := t.TempDir()
			original := testutil.TempFile(t, "config.json", crossbarWithFourListeners)

			status, out, messages := ask(t.Context(),
				append([]string{"init", dir, "--crossbar", original}, strings.Fields(flags)...)...)
			if status != exitOK {
				t.Fatalf("status %d: %s", status, messages)
			}

			if got := e2e.ReadFile(t, dir+"/n2.yaml"); !strings.Contains(got, c.secondNode) {
				t.Errorf("want the listeners %s in n2.yaml:\n%s", c.secondNode, got)
			}
			if got := strings.Count(e2e.ReadFile(t, dir+"/nginx.conf"), "\nserver {"); got != c.servers {
				t.Errorf("nginx has %d servers, want %d", got, c.servers)
			}
			if got := strings.Count(out, "nginx cannot replace"); got != 4-c.servers {
				t.Errorf("want %d listeners without a proxy in the output:\n%s", 4-c.servers, out)
			}
			if info, err := os.Stat(dir + "/kleeblatt.yaml"); err != nil || info.Mode().Perm() != 0o600 {
				t.Errorf("the file with the users' secrets is not private: %v, %v", info, err)
			}

			for _, args := range e2e.PrintedCommands(out, "serve") {
				if status, _, problems := ask(t.Context(), "check", filepath.Join(dir, args[2])); status != exitOK {
					t.Errorf("check %s: status %d: %s", args[2], status, problems)
				}
			}
			checkInitRefuses(t, "already has a kleeblatt.yaml", dir, "--crossbar", original)
		})
	}
}

func TestInitFromCrossbarWritesNothingAfterAMistake(t *testing.T) {
	original := testutil.TempFile(t, "config.json", crossbarWithFourListeners)
	for flag, want := range map[string]string{
		"--containers":         "cannot be combined",
		"--admin-port=8090":    "port 8090 is one of Crossbar's",
		"--salted-secrets=yes": "key or password",
		"--crossbar=absent":    "no such file",
	} {
		checkInitRefuses(t, want, t.TempDir(), "--crossbar", original, flag)
	}
}

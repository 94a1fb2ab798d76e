//go:build unix

package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
)

// These tests run real clients on different nodes of a cluster of processes. The scripts are in
// testdata. The tests are skipped unless these variables are set:
//
//	KLEEBLATT_NODE_MODULES  a node_modules directory with the packages that .ci/tools names
//	KLEEBLATT_NODE          Node.js 22 or later, which autobahn needs; wampy uses the "node" in PATH
//	KLEEBLATT_PYTHON        a Python with autobahn and httpx-sse

// Each client is tested with pub/sub, patterns, calls, progressive results and cancellation. All of
// them authenticate with anonymous, ticket, wampcra (plain and salted) and cryptosign. They differ
// in their transports and in their support for SCRAM:
//
//	client        transports and serializers                     SCRAM
//	wampy         WebSocket: JSON, MessagePack, CBOR             not supported
//	autobahn-js   WebSocket: JSON, MessagePack, CBOR             not supported
//	              RawSocket, long polling: supports only JSON
//	autobahn      WebSocket, RawSocket: JSON, MessagePack, CBOR  argon2id; its pbkdf2 is broken
//	kleeblatt.js  WebSocket: JSON, MessagePack                   pbkdf2; browsers lack argon2id

// TestClientsJS runs autobahn-js, wampy and kleeblatt.js in pairs of the same and of different
// libraries.
func TestClientsJS(t *testing.T) {
	dir, node := javaScript(t)
	c := e2e.StartCluster(t, 3, "--longpoll", "on")
	for i, pair := range []struct{ node, first, second string }{
		{"node", "wampy:json", "wampy:msgpack"},
		{node, "autobahn:json", "wampy:cbor"},
		{node, "autobahn:msgpack", "autobahn:json"},
		{node, "autobahn:cbor", "wampy:msgpack"},
		{node, "autobahn:rawsocket", "autobahn:cbor"},
		{node, "autobahn:rawsocket", "wampy:json"},
		{node, "autobahn:longpoll", "wampy:msgpack"},
		{node, "kleeblatt:json", "wampy:msgpack"},
		{node, "kleeblatt:msgpack", "autobahn:cbor"},
		{node, "kleeblatt:msgpack", "kleeblatt:json"},
	} {
		a := c.Nodes[i%3]
		b := c.Nodes[(i+1)%3]
		runClient(t, dir, pair.node, "run.mjs", pair.first, pair.second, a.WS(), b.WS())
	}
	c.AwaitMesh()
}

// javaScript returns a directory with the client scripts and their packages, and the path of
// Node.js.
func javaScript(t *testing.T) (dir, node string) {
	t.Helper()
	modules := os.Getenv("KLEEBLATT_NODE_MODULES")
	node = os.Getenv("KLEEBLATT_NODE")
	if modules == "" || node == "" {
		t.Skip("set KLEEBLATT_NODE_MODULES and KLEEBLATT_NODE")
	}
	dir = t.TempDir()
	copyClients(t, dir)
	if err := os.Symlink(modules, filepath.Join(dir, "node_modules")); err != nil {
		t.Fatal(err)
	}
	return dir, node
}

// TestClientsPython runs autobahn-python over WebSocket and RawSocket with all three serializers.
func TestClientsPython(t *testing.T) {
	python := os.Getenv("KLEEBLATT_PYTHON")
	if python == "" {
		t.Skip("set KLEEBLATT_PYTHON")
	}
	c := e2e.StartCluster(t, 3)
	dir := t.TempDir()
	copyClients(t, dir)
	runClient(t, dir, python, "autobahn_python.py", c.Nodes[0].WS(), c.Nodes[2].RS())
	runClient(t, dir, python, "autobahn_python.py", c.Nodes[1].RS(), c.Nodes[0].WS())
}

// TestClientsAuthenticate logs in the third-party clients with every method that they
// support.
func TestClientsAuthenticate(t *testing.T) {
	dir, js := javaScript(t)
	python := os.Getenv("KLEEBLATT_PYTHON")
	if python == "" {
		t.Skip("set KLEEBLATT_PYTHON")
	}
	file := filepath.Join(dir, "users.yaml")
	const users = `users:
  - {authid: joe, role: backend, ticket: ticket1, wampcra: {secret: secret1, salt: salt123, iterations: 1000},
     cryptosign: 1adfc8bfe1d35616e64dffbd900096f23b066f914c8c2ffbb66f6075b96e116d}
  - {authid: ann, role: guest, wampcra: secret2, scram: {password: ink, kdf: argon2id13, iterations: 1, memory: 64}}
  - {authid: "eva=1,2", role: guest, scram: pencil}
anonymous: anonymous
unlisted_roles: allow
`
	testutil.WriteFile(t, file, users)
	c := e2e.StartCluster(t, 3, "--config", file)
	runClient(t, dir, python, "autobahn_auth.py", c.Nodes[0].WS())
	runClient(t, dir, python, "autobahn_auth.py", c.Nodes[1].RS())
	runClient(t, dir, js, "autobahn_auth.mjs", c.Nodes[1].WS(), c.Nodes[2].RS())
	runClient(t, dir, "node", "wampy_auth.mjs", c.Nodes[2].WS())
}

func copyClients(t *testing.T, dir string) {
	t.Helper()
	for from, to := range map[string]string{"testdata": dir, e2e.Path("docs"): filepath.Join(dir, "docs")} {
		if err := os.CopyFS(to, os.DirFS(from)); err != nil {
			t.Fatal(err)
		}
	}
	client := e2e.Path("transport/js")
	if err := os.Symlink(client, filepath.Join(dir, "kleeblatt")); err != nil {
		t.Fatal(err)
	}
}

// runClient runs a script and turns each of its "ok - …" and "not ok - …" lines into a subtest.
func runClient(t *testing.T, dir string, words ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), words[0], words[1:]...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	ok := 0
	for line := range strings.Lines(string(out)) {
		line = strings.TrimSpace(line)
		if title, failed := strings.CutPrefix(line, "not ok - "); failed {
			t.Run(title, func(t *testing.T) { t.Errorf("the client reported a failed check: %s", line) })
		} else if title, passed := strings.CutPrefix(line, "ok - "); passed {
			ok++
			t.Run(title, func(*testing.T) {})
		}
	}
	if err != nil || ok == 0 {
		t.Errorf("%s: %v, %d scenarios passed\n%s", strings.Join(words, " "), err, ok, out)
	}
}

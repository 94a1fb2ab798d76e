//go:build unix

package operations

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

// TestProcessSlim checks that a slim node serves clients, forms a cluster with a full node, and
// explains why it rejects the features that it lacks.
func TestProcessSlim(t *testing.T) {
	c := e2e.NewCluster(t, 2)
	if text, err := os.ReadFile(e2e.Path("Makefile")); err != nil ||
		!strings.Contains(string(text), e2e.SlimFlags+"\n") {
		t.Errorf("the Makefile does not build slim with %s (%v)", e2e.SlimFlags, err)
	}
	program, err := e2e.BuildSlim()
	if err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(program)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("the slim binary for %s has %d bytes", runtime.GOARCH, info.Size())
	slim := c.Nodes[0]
	full := c.Nodes[1]
	slim.Program = e2e.BuildSlim
	slim.Start()
	full.Start()
	c.AwaitMesh()

	here := e2e.Connect(t, client.Config{}, slim.WS())
	there := e2e.Connect(t, client.Config{}, full.WS())
	heard := e2e.Subscribe(t, here, "com.slim")
	e2e.Register(t, here, "com.who", wamp.Single, "slim")
	e2e.Eventually(t, "the full node has both routes", func() bool {
		e2e.Publish(t, there, "com.slim", "hello")
		who, err := e2e.Call(t, there, "com.who")
		return err == nil && strings.Contains(who, "slim") && len(heard) > 0
	})

	for _, path := range []string{"/kleeblatt.js", "/kleeblatt.tgz"} {
		answer, err := http.Get("http://" + slim.Client + path)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		if text, _ := io.ReadAll(answer.Body); answer.StatusCode != http.StatusNotFound ||
			!strings.Contains(string(text), "slim build") {
			t.Errorf("GET %s returned %d %q, want 404 with a note about the slim build", path, answer.StatusCode, text)
		}
	}

	cert, key, err := certs.Loopback().Write(t.TempDir(), "node")
	if err != nil {
		t.Fatal(err)
	}
	quic := " --listen quic://127.0.0.1:8443 --cert " + cert + " --key " + key
	for words, want := range map[string]string{
		"version": ", slim)", "bench": "unknown command", "serve --bridge realm1": "slim build",
		"serve" + quic: "slim build has no QUIC",
		"check " + testutil.TempFile(t, "node.yaml", "name: n1\n") + quic:   "slim build has no QUIC",
		"check " + testutil.TempFile(t, "sql.yaml", "postgres: {url: x}\n"): "slim build cannot relay",
	} {
		out, _ := exec.Command(program, strings.Fields(words)...).CombinedOutput()
		if !strings.Contains(string(out), want) {
			t.Errorf("%s: %q lacks %q", words, out, want)
		}
	}
}

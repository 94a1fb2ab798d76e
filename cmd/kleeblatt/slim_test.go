//go:build unix

package main

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

// slimFlags are the build flags of "make slim". The second tag omits HTTP/2 from the standard
// library.
const slimFlags = "-tags slim,nethttpomithttp2"

// TestProcessSlim checks that a slim node serves clients, forms a cluster with a full node, and
// explains why it rejects the features that it lacks.
func TestProcessSlim(t *testing.T) {
	c := newCluster(t, 2)
	if text, err := os.ReadFile("../../Makefile"); err != nil || !strings.Contains(string(text), slimFlags+"\n") {
		t.Errorf("the Makefile does not build slim with %s (%v)", slimFlags, err)
	}
	program, err := buildSlim()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(filepath.Dir(program)) })
	info, err := os.Stat(program)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("the slim binary for %s has %d bytes", runtime.GOARCH, info.Size())
	slim, full := c.nodes[0], c.nodes[1]
	slim.program = buildSlim
	slim.start()
	full.start()
	c.awaitMesh()

	here, there := connect(t, client.Config{}, slim.ws()), connect(t, client.Config{}, full.ws())
	heard := subscribe(t, here, "com.slim")
	register(t, here, "com.who", wamp.Single, "slim")
	eventually(t, "the full node has both routes", func() bool {
		publish(t, there, "com.slim", "hello")
		who, err := call(t, there, "com.who")
		return err == nil && strings.Contains(who, "slim") && len(heard) > 0
	})

	for _, path := range []string{"/kleeblatt.js", "/kleeblatt.tgz"} {
		answer, err := http.Get("http://" + slim.client + path)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		if text, _ := io.ReadAll(answer.Body); answer.StatusCode != http.StatusNotFound || !strings.Contains(string(text), "slim build") {
			t.Errorf("%s: %d %s", path, answer.StatusCode, text)
		}
	}

	cert, key, err := certs.Loopback().Write(t.TempDir(), "node")
	if err != nil {
		t.Fatal(err)
	}
	quic := " --listen quic://127.0.0.1:8443 --cert " + cert + " --key " + key
	for words, want := range map[string]string{
		"version": ", slim)", "bench": "unknown command", "serve --bridge realm1": "slim build", "serve" + quic: "slim build has no QUIC",
		"check " + testutil.TempFile(t, "node.yaml", "name: n1\n") + quic: "slim build has no QUIC",
	} {
		out, _ := exec.Command(program, strings.Fields(words)...).CombinedOutput()
		if !strings.Contains(string(out), want) {
			t.Errorf("%s: %q lacks %q", words, out, want)
		}
	}
}

//go:build unix

package proxies

import (
	"encoding/json"
	"maps"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
)

// pathsInSource returns the string literals that look like URL paths in the packages that serve
// pages. A new route is therefore tested without a change to this file.
func pathsInSource(t *testing.T) []string {
	t.Helper()
	literal := regexp.MustCompile(`"(/[a-z][\w./-]*)"`)
	paths := map[string]bool{}
	for _, pattern := range []string{"transport/js/*.go", "internal/web/*/*.go"} {
		files, err := filepath.Glob(e2e.Path(pattern))
		if err != nil {
			t.Fatal(err)
		}

		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			for _, match := range literal.FindAllStringSubmatch(e2e.ReadFile(t, file), -1) {
				paths[match[1]] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(paths))
}

func TestProxiesPassEveryRouteOfANode(t *testing.T) {
	forEachProxy(t, func(t *testing.T, start func(a, b *e2e.Node) *proxied) {
		node := e2e.StartCluster(t, 1,
			"--bridge", "realm1", "--longpoll", "on", "--trusted-proxies", "127.0.0.1", "--insecure").Nodes[0]
		direct := &proxied{t: t, address: node.Client}
		p := start(node, node)
		_, unknownPath := direct.ask("GET", "/unknown", "")

		var routes []string
		for _, path := range pathsInSource(t) {
			want, wantBody := direct.ask("GET", path, "")
			if wantBody == unknownPath {
				continue
			}
			routes = append(routes, path)

			got, gotBody := p.ask("GET", path, "")
			if got.StatusCode != want.StatusCode || gotBody != wantBody {
				t.Errorf("%s: the proxy returns %s %.80q, and the node %s %.80q",
					path, got.Status, gotBody, want.Status, wantBody)
			}
		}

		for _, known := range []string{"/kleeblatt-sync.d.ts", "/publish", "/longpoll/"} {
			if !slices.Contains(routes, known) {
				t.Errorf("the search for routes has found %q, but not %s", routes, known)
			}
		}
	})
}

// The key in the path of a polling request is the session's only credential. nginx would write it
// to the access log, and to the error log when no node responds.
func TestProxiesLogNoKeyOfAPollingSession(t *testing.T) {
	forEachProxy(t, func(t *testing.T, start func(a, b *e2e.Node) *proxied) {
		node := e2e.StartCluster(t, 1, "--longpoll", "on", "--trusted-proxies", "127.0.0.1", "--insecure").Nodes[0]
		p := start(node, node)
		_, body := p.ask("POST", "/longpoll/open", `{"protocols":["wamp.2.json"]}`)
		var opened struct{ Transport string }
		if err := json.Unmarshal([]byte(body), &opened); err != nil || opened.Transport == "" {
			t.Fatalf("opening a transport returned %q", body)
		}
		path := "/longpoll/" + opened.Transport

		p.ask("POST", path+"/send", `[1,"realm1",{"roles":{"caller":{}}}]`)
		if r, body := p.ask("POST", path+"/receive", ""); !strings.HasPrefix(body, "[2,") {
			t.Fatalf("the response to HELLO is %s %q, want WELCOME", r.Status, body)
		}

		node.Kill()
		if r, _ := p.ask("POST", path+"/receive", ""); r.StatusCode < http.StatusInternalServerError {
			t.Fatalf("a poll without a node got %s, want a server error", r.Status)
		}

		p.ask("GET", "/kleeblatt.js", "")
		e2e.Eventually(t, "the proxy logs a later request", func() bool {
			return strings.Contains(p.logs(), "/kleeblatt.js")
		})
		if logs := p.logs(); strings.Contains(logs, opened.Transport) {
			t.Errorf("the logs have the key %s:\n%s", opened.Transport, logs)
		}
	})
}

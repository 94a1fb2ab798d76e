package main

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"kleeblatt/internal/node/nodetest"
	"kleeblatt/internal/testing/testutil"
)

func TestExplainCommand(t *testing.T) {
	n := startNode(t, "rs://127.0.0.1:0")
	url := strings.TrimSuffix(n.URLs()[0], "/")
	sub := startTool(t, "sub", "--url", url, "--match", "prefix", "com.explain.")
	sub.expectDiagnostic("subscribed")
	reg := startTool(t, "register", "--url", url, "--exec", "cat", "com.explain.this")
	reg.expectDiagnostic("registered")
	status, out, complaints := ask(t.Context(), "explain", "--url", url, "com.explain.this")
	if status != exitOK || complaints != "" {
		t.Fatalf("explain exited with %d and stderr %q, want success and no diagnostics", status, complaints)
	}
	for _, want := range []string{
		`prefix "com.explain."`, `exact "com.explain.this"`, "invoke single", "the one owner", "this node",
		"anonymous)",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("no %s in\n%s", want, out)
		}
	}
	status, out, _ = ask(t.Context(), "explain", "--url", url, "-o", "json", "nobody.there")
	var e explainResult
	if err := json.Unmarshal([]byte(out), &e); err != nil || status != exitOK || e.URI != "nobody.there" ||
		e.Call != nil || len(e.Publication) != 0 {
		t.Errorf("explaining an unused URI exited with %d and printed %s (error %v), want JSON without routes",
			status, out, err)
	}
	_, out, _ = ask(t.Context(), "explain", "--url", url, "nobody.there")
	if !strings.Contains(out, "no subscriber: ") || !strings.Contains(out, "no callee: ") {
		t.Errorf("unexpected output: %s", out)
	}
	status, _, complaints = ask(t.Context(), "explain", "--url", url, "a..b")
	if status != exitFailed || !strings.Contains(complaints, "wamp.error.invalid_uri") {
		t.Errorf("explaining a..b exited with %d and stderr %q, want a failure with invalid_uri", status, complaints)
	}
	status, _, _ = ask(t.Context(), "explain")
	if status != exitUsage {
		t.Errorf("%d without a URI", status)
	}
}

func TestExplainShowsTheRolesOfTheRealm(t *testing.T) {
	file := filepath.Join(t.TempDir(), "k.yaml")
	text := `
unlisted_roles: allow
roles: {clerk: [{uri: inbox.ann, allow: call}], guest: {authorizer: com.ask}, teller: [{uri: inbox.ann, allow: call}]}
realms:
  bank: {roles: {teller: [{template: "inbox.{authid}", allow: subscribe}, {uri: inbox., match: prefix, allow: publish}]}}
  shop: {roles: {seller: [{uri: inbox.ann, allow: call}]}}
`
	testutil.WriteFile(t, file, text)
	url := nodetest.Start(t, "--config", file,
		"--admin", "off", "--gossip", "off", "--listen", "ws://127.0.0.1:0/ws").URLs()[0]
	_, out, complaints := ask(t.Context(), "explain", "--url", url, "--realm", "bank", "inbox.ann")
	const want = `
roles
  clerk   global role  may call
  guest   global role  its authorizer decides on call, register, publish, subscribe
  seller  global role  may do nothing
  teller  realm role   may publish; depending on the user, may subscribe
`
	if !strings.Contains(out, want) {
		t.Errorf("got\n%s%s\nwant%s", out, complaints, want)
	}
}

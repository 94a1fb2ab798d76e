package main

import (
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

// TestCheck checks that a valid configuration produces no output, and that each mistake is reported
// with its line.
func TestCheck(t *testing.T) {
	const joe = "users:\n  - {authid: joe, role: backend, ticket: secret}\n"
	for _, c := range []struct {
		text  string
		words []string
		want  []string // line prefixes, with "FILE" in place of the path
	}{
		{"\ufeff# node 1\r\nname: n1\r\n", nil, nil},
		{"\nanonymous: false\n" + joe, nil, nil},
		{"listen: [ws://0.0.0.0:8080/ws]\n" + joe, nil, nil},
		{"users: [{authid: joe, role: r, scram: pencil}]", nil, nil},
		{`
users: [{authid: boss, role: auth, ticket: secret}]
authenticator: {procedure: com.app.who, methods: [ticket], roles: [customer]}
roles:
  auth: [{uri: com.app., match: prefix, allow: [register]}]
  customer: [{uri: com., match: prefix, allow: [call]}]
`, nil, nil},
		{"listen: [ws://0.0.0.0:8080/ws]\n", []string{"--insecure"}, nil},
		{"name: n1\n" + joe,
			strings.Fields("--gossip 127.0.0.1:7946 --join seed.test:7946 --directory query --leave-grace 1s --retain 1s --bridge realm1 " +
				"--allowed-origins capacitor://localhost --trusted-proxies 127.0.0.1 --limit-outbox-total 200MiB --limit-connections-per-address 5 --limit-ping 1s"), nil},
		{"", nil, []string{"--config: FILE is empty"}},
		{"listen: [ws://0.0.0.0:8080/ws, wss://127.0.0.1:8443/ws]\nlimts: {}\n" + joe +
			"anonymous: guest\nunlisted_roles: allow\n", nil,
			[]string{
				"FILE:1: listen: wss://127.0.0.1:8443/ws requires --cert",
				"FILE:1: listen: anyone who can reach ws://0.0.0.0:8080/ws",
				"FILE:2: unknown key limts; did you mean limits?",
			}},
		// detected by the node, not by the parser
		{
			"users: [{authid: " + strings.Repeat("a", 1000) + ", role: r, ticket: x}]", nil,
			[]string{"FILE: auth: the authid"},
		},
		{"name: n1\n", []string{"--nmae", "n2"}, []string{"--nmae: unknown flag"}},
	} {
		file := testutil.TempFile(t, "node.yaml", c.text)
		status, out, stderr := ask(t.Context(), append([]string{"check", file}, c.words...)...)
		lines := strings.Split(strings.TrimSuffix(stderr, "\n"), "\n")
		if stderr == "" {
			lines = nil
		}
		right := out == "" && len(lines) == len(c.want) && (status == exitOK) == (len(c.want) == 0)
		for i, want := range c.want {
			right = right && strings.HasPrefix(lines[i], strings.Replace(want, "FILE", file, 1))
		}
		if !right {
			t.Errorf("%q %q: status %d, stdout %q, stderr\n%s\nwant\n%s",
				c.text, c.words, status, out, stderr, strings.Join(c.want, "\n"))
		}
	}
}

// TestCheckWarns checks that a questionable setting causes a warning, but no failure.
func TestCheckWarns(t *testing.T) {
	file := testutil.TempFile(t, "node.yaml", "users: [{authid: joe, role: r, ticket: “x”}]")
	if status, _, stderr := ask(t.Context(), "check", file); status != exitOK ||
		!strings.HasPrefix(stderr, "warning: "+file+":1: curly quotes") {
		t.Errorf("check exited with %d and stderr %q, want success and a warning about curly quotes", status, stderr)
	}
}

// TestCheckShows checks that --show prints a valid configuration, whether the flag precedes or
// follows the file.
func TestCheckShows(t *testing.T) {
	file := testutil.TempFile(t, "node.yaml",
		"users: [{authid: joe, role: r, cryptosign: 4d57d97a68f555696620a6d849c0ce582568518d729eb753dc7c732de2804510}]")
	t.Setenv("KLEEBLATT_LOG_LEVEL", "warn")
	status, before, stderr := ask(t.Context(), "check", "--show", file, "--limit-outbox", "1MiB")
	if status != exitOK || stderr != "" || !strings.Contains(before, "\n  outbox: 1MiB\n") ||
		!strings.Contains(before, "\nlog_level: warn\n") {
		t.Fatalf("check --show exited with %d and stderr %q, want success with the flag and variable applied:\n%s",
			status, stderr, before)
	}
	if _, behind, _ := ask(t.Context(), "check", file, "--limit-outbox", "1MiB", "--show"); behind != before {
		t.Errorf("with --show after the file, the output is\n%s", behind)
	}
	if status, out, stderr := ask(t.Context(), "check", testutil.TempFile(t, "again.yaml", before)); status != exitOK ||
		out+stderr != "" {
		t.Errorf("checking the shown settings exited with %d and printed %q, want silent success", status, out+stderr)
	}
}

// TestCheckPlugins checks that each plugin is either described, or rejected with its line and the
// reason.
func TestCheckPlugins(t *testing.T) {
	const plugin = "plugins:\n  - file: ../../internal/node/plugin/examples/rules/rules.wasm\n    settings: "
	if status, _, stderr := ask(t.Context(),
		"check", testutil.TempFile(t, "node.yaml", plugin+"{rules: [{uri: a, allow: true}]}")); status != exitOK ||
		!strings.HasPrefix(stderr, "plugin rules: ABI 1, ") || !strings.Contains(stderr, "kb_message") {
		t.Errorf("checking a valid plugin exited with %d and stderr %q, want success, its ABI and its hooks",
			status, stderr)
	}
	file := testutil.TempFile(t, "node.yaml", plugin+"{rule: []}")
	if status, _, stderr := ask(t.Context(), "check", file); status == exitOK ||
		!strings.HasPrefix(stderr, file+":2: plugin rules: the plugin rejected its settings: ") {
		t.Errorf("checking invalid plugin settings exited with %d and stderr %q, want a rejection at line 2",
			status, stderr)
	}
}

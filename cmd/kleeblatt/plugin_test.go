package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

const rulesExample = "../../internal/node/plugin/examples/rules/"

func TestPluginRunsTestFiles(t *testing.T) {
	status, out, complaints := ask(t.Context(), "plugin", "test", rulesExample+"rules.wasm", rulesExample+"story.yaml")
	if status != exitOK || complaints != "" || !strings.Contains(out, " messages, 0 failed; the most expensive took ") {
		t.Errorf("testing the example plugin exited with %d, stdout %q and stderr %q, want success and 0 failed",
			status, out, complaints)
	}
	const rules = "settings: {rules: [{uri: a, allow: false}]}\r\nmessages:\r\n"
	wrong := testutil.TempFile(t,
		"wrong.yaml", "\ufeff"+rules+"  - {call: a, expect: refuse}\r\n  - {call: a, expect: pass}\r\n")
	status, out, complaints = ask(t.Context(), "plugin", "test", rulesExample+"rules.wasm", wrong)
	want := wrong +
		":4: call a\n  expected: pass\n  got:      refuse wamp.error.not_authorized not authorized with these arguments\n" + wrong + ": 2 messages, 1 failed;"
	if status != exitFailed || complaints != "" || !strings.HasPrefix(out, want) {
		t.Errorf("%d %s %s, want %s", status, out, complaints, want)
	}
	for testFile, want := range map[string]string{
		rules + "  - {call: a}":        "line 3: a message needs publish, call or testament with a URI, and expect",
		"messages: [{}]":               "plugin rules: the plugin rejected its settings: no rules are configured",
		rules + " - call: a: b":        "invalid YAML",
		rules + "  - {call: a, no: 1}": "line 3: a message has the unknown key no",
	} {
		file := testutil.TempFile(t, "story.yaml", testFile)
		if status, _, complaints := ask(t.Context(), "plugin", "test", rulesExample+"rules.wasm", file); status !=
			exitFailed || !strings.Contains(complaints, file+": ") || !strings.Contains(complaints, want) {
			t.Errorf("the test file %q gave status %d and stderr %q, want a failure with its name and %q",
				testFile, status, complaints, want)
		}
	}
}

func TestPluginNew(t *testing.T) {
	folder := filepath.Join(t.TempDir(), "chat")
	status, out, complaints := ask(t.Context(), "plugin", "new", "--language", "assemblyscript", folder)
	if status != exitOK || complaints != "" || !strings.Contains(out, "cd "+folder+" && make") ||
		!strings.Contains(out, "- file: "+folder+"/chat.wasm\n") {
		t.Errorf("plugin new exited with %d, stdout %q and stderr %q, want success and the next steps",
			status, out, complaints)
	}
	if _, err := os.Stat(folder + "/chat.ts"); err != nil {
		t.Error(err)
	}
	if status, _, complaints := ask(t.Context(), "plugin", "new", folder); status != exitFailed ||
		!strings.Contains(complaints, "already exists") {
		t.Errorf("the second time: %d %s", status, complaints)
	}
}

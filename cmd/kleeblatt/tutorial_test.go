//go:build unix

package main

import (
	"path/filepath"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
)

// TestChatTutorial checks that the snippets of the example's README are in the example, and that
// its command is that of the Makefile.
func TestChatTutorial(t *testing.T) {
	config := e2e.ReadFile(t, filepath.Join(e2e.ChatDir, "node.yaml"))
	for _, snippet := range e2e.GuideBlocks(t, "examples/chat/README.md", "", "yaml") {
		if !strings.Contains(config, snippet) {
			t.Errorf("the README has a snippet that is not in node.yaml:\n%s", snippet)
		}
	}

	const command = "bin/kleeblatt demo --config docs/examples/chat/node.yaml --exec bin/chat\n"
	for _, name := range []string{"../../Makefile", "../../docs/examples/chat/README.md"} {
		if !strings.Contains(e2e.ReadFile(t, name), command) {
			t.Errorf("%s does not start the chat with %s", name, command)
		}
	}
}

// TestChatConfiguration checks that the example's configuration causes no warning.
func TestChatConfiguration(t *testing.T) {
	t.Setenv("CHAT_SECRET", e2e.ChatSecret)
	status, out, complaints := ask(t.Context(), "check", filepath.Join(e2e.ChatDir, "node.yaml"))
	if status != exitOK || strings.Contains(out+complaints, "warning") {
		t.Errorf("status %d:\n%s%s", status, out, complaints)
	}
}

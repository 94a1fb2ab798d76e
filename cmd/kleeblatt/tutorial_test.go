//go:build unix

package main

import (
	"path/filepath"
	"strings"
	"testing"
)

const chatDir = "../../docs/examples/chat"

// TestChatTutorial checks that each snippet of the tutorial is in the example, and that the snippets add up to the
// files that the tutorial claims to show in full.
func TestChatTutorial(t *testing.T) {
	for language, name := range map[string]string{"yaml": "node.yaml", "go": "main.go", "js": "chat.js", "html": "index.html"} {
		rest := page(t, filepath.Join(chatDir, name))
		for _, snippet := range guideBlocks(t, "start/chat-tutorial.md", "", language) {
			before, after, found := strings.Cut(rest, snippet)
			if !found {
				t.Errorf("the tutorial has a snippet that is not in %s:\n%s", name, snippet)
			}
			rest = before + after
		}
		rest = strings.TrimSpace(rest)
		if rest != "" && language != "html" {
			t.Errorf("the tutorial omits this part of %s:\n%s", name, rest)
		}
	}
	const command = "bin/kleeblatt demo --config docs/examples/chat/node.yaml --exec bin/chat\n"
	for _, name := range []string{"../../Makefile", "../../docs/start/chat-tutorial.md"} {
		if !strings.Contains(page(t, name), command) {
			t.Errorf("%s does not start the chat with %s", name, command)
		}
	}
}

// TestChatBackendIsSmall counts all lines of the backend, including imports, comments and blank lines.
func TestChatBackendIsSmall(t *testing.T) {
	names, _ := filepath.Glob(filepath.Join(chatDir, "*.go"))
	lines := 0
	for _, name := range names {
		lines += strings.Count(page(t, name), "\n")
	}
	if lines == 0 || lines > 120 {
		t.Errorf("the backend has %d lines, want at most 120", lines)
	}
}

// TestChatConfiguration checks that the example's configuration causes no warning.
func TestChatConfiguration(t *testing.T) {
	t.Setenv("CHAT_SECRET", chatSecret)
	status, out, complaints := ask(t.Context(), "check", filepath.Join(chatDir, "node.yaml"))
	if status != exitOK || strings.Contains(out+complaints, "warning") {
		t.Errorf("status %d:\n%s%s", status, out, complaints)
	}
}

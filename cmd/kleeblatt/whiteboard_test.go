//go:build unix

package main

import (
	"path/filepath"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
)

var whiteboardDir = e2e.Path("docs/examples/whiteboard")

// TestMultiplayerTutorial checks that the example's README quotes its fenced write correctly.
func TestMultiplayerTutorial(t *testing.T) {
	source := strings.ReplaceAll(e2e.ReadFile(t, filepath.Join(whiteboardDir, "room.go")), "\t", "")
	for _, statement := range e2e.GuideBlocks(t, "examples/whiteboard/README.md", "", "sql") {
		if !strings.Contains(source, strings.TrimSpace(statement)) {
			t.Errorf("the README has a statement that is not in room.go:\n%s", statement)
		}
	}
}

// TestWhiteboardConfiguration checks that the example's configuration causes no warning.
func TestWhiteboardConfiguration(t *testing.T) {
	t.Setenv("TOKEN_SECRET", e2e.ChatSecret)
	status, out, complaints := ask(t.Context(), "check", filepath.Join(whiteboardDir, "node.yaml"))
	if status != exitOK || strings.Contains(out+complaints, "warning") {
		t.Errorf("status %d:\n%s%s", status, out, complaints)
	}
}

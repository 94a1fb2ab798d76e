//go:build unix

package main

import (
	"path/filepath"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
)

const fleetDir = "../../docs/examples/fleet"

// TestFleetTutorial checks that the snippets of the example's README are in the example.
func TestFleetTutorial(t *testing.T) {
	backend := e2e.ReadFile(t, filepath.Join(fleetDir, "backend.py"))
	for _, snippet := range e2e.GuideBlocks(t, "examples/fleet/README.md", "", "python") {
		if !strings.Contains(backend, snippet) {
			t.Errorf("the README has a snippet that is not in backend.py:\n%s", snippet)
		}
	}
}

//go:build unix

package main

import (
	"path/filepath"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
)

const fleetDir = "../../docs/examples/fleet"

// TestFleetTutorial checks that the snippets of the tutorial are in the example.
func TestFleetTutorial(t *testing.T) {
	for language, names := range map[string][]string{
		"yaml":   {"node.yaml"},
		"python": {"device.py", "backend.py", "configure.py"},
		"js":     {"page/fleet.js"},
	} {
		var code string
		for _, name := range names {
			code += e2e.ReadFile(t, filepath.Join(fleetDir, name))
		}
		for _, snippet := range e2e.GuideBlocks(t, "start/fleet-tutorial.md", "", language) {
			if !strings.Contains(code, snippet) {
				t.Errorf("the tutorial has a snippet that is not in %v:\n%s", names, snippet)
			}
		}
	}
}

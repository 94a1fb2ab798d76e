//go:build linux

package main

import (
	"path/filepath"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
)

// TestStreamTutorial checks that the snippets of the example's README are in the example. The
// section on real models shows a replacement, which is not in the example.
func TestStreamTutorial(t *testing.T) {
	const page = "examples/stream/README.md"
	replacement := e2e.GuideBlocks(t, page, "Use a real model", "python")[0]

	for language, name := range map[string]string{"python": "backend.py", "js": "page/stream.js"} {
		source := e2e.ReadFile(t, filepath.Join(e2e.StreamDir, name))
		for _, snippet := range e2e.GuideBlocks(t, page, "", language) {
			if !strings.Contains(source, snippet) && snippet != replacement {
				t.Errorf("the README has a snippet that is not in %s:\n%s", name, snippet)
			}
		}
	}

	const signature = "async def generate(prompt: str) -> AsyncIterator[str]:\n"
	if !strings.Contains(replacement, signature) ||
		!strings.Contains(e2e.ReadFile(t, e2e.StreamDir+"/model.py"), signature) {
		t.Errorf("both the stand-in and the README's real model must define %s", signature)
	}
}

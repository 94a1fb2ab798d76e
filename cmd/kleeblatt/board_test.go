//go:build unix

package main

import (
	"path/filepath"
	"strings"
	"testing"
)

// TestBoardTutorial checks that each snippet of the tutorial is in the example, which .ci/board tests.
func TestBoardTutorial(t *testing.T) {
	for language, pattern := range map[string]string{"python": "backend/*.py", "tsx": "src/*.ts*", "yaml": "*.yaml"} {
		names, err := filepath.Glob(filepath.Join("../../docs/examples/board", pattern))
		if err != nil {
			t.Fatal(err)
		}
		var sources strings.Builder
		for _, name := range names {
			sources.WriteString(page(t, name))
		}
		for _, snippet := range guideBlocks(t, "start/board-tutorial.md", "", language) {
			if !strings.Contains(sources.String(), snippet) {
				t.Errorf("the tutorial has a snippet that is not in %s:\n%s", pattern, snippet)
			}
		}
	}
}

package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestBundlesAreCurrent fails if a source has changed since the last go generate, or if a bundle
// was edited by hand.
func TestBundlesAreCurrent(t *testing.T) {
	const dir = "../.."
	recorded, err := os.ReadFile(filepath.Join(dir, checksumsFile))
	if err != nil {
		t.Fatal(err)
	}

	current, err := computeChecksums(dir)
	if err != nil {
		t.Fatal(err)
	}

	if !slices.Equal(strings.Fields(current), strings.Fields(string(recorded))) {
		t.Errorf("the bundles are stale: run go generate ./transport/js\nrecorded:\n%scurrent:\n%s", recorded, current)
	}
}

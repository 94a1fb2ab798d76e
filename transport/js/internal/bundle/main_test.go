package main

import (
	"os"
	"path/filepath"
	"regexp"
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

// TestInternalPropertiesAreInternal fails if a name that esbuild shortens is in the public types,
// or in a module of another bundle.
func TestInternalPropertiesAreInternal(t *testing.T) {
	types, _ := filepath.Glob("../../*.d.ts")
	modules, _ := filepath.Glob("../../src/*/*.ts")
	if len(types) == 0 || len(modules) == 0 {
		t.Fatalf("found %d declaration files and %d modules, want some of each", len(types), len(modules))
	}

	internal := regexp.MustCompile(`\b(` + strings.Join(internalProperties, "|") + `)\b`)
	for _, path := range slices.Concat(types, modules) {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if name := internal.Find(text); name != nil {
			t.Errorf("%s uses %s: remove that name from internalProperties", path, name)
		}
	}
}

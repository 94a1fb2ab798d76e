//go:build !slim

package plugin

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestExamples runs the examples' test files against the committed modules, compiled and
// interpreted.
func TestExamples(t *testing.T) {
	scenarios, _ := filepath.Glob("examples/*/story.yaml")
	if len(scenarios) < 2 {
		t.Fatalf("only %q", scenarios)
	}
	bothEngines(t, func(t *testing.T) {
		for _, path := range scenarios {
			folder := filepath.Dir(path)
			name := filepath.Base(folder)
			scenario, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			module, err := os.ReadFile(filepath.Join(folder, name+".wasm"))
			if err != nil {
				t.Fatal(err)
			}
			report, err := RunTestFile(name, module, scenario, func(line int, text string) {
				t.Errorf("the example failed its test at %s:%d: %s", path, line, text)
			})
			if err != nil {
				t.Fatalf("cannot run the test file %s: %v", path, err)
			}
			for _, f := range report.Mismatches {
				t.Errorf("%s:%d: %s: %s, want %s", path, f.Line, f.Subject, f.Got, f.Expected)
			}
		}
	})
}

// TestNewCreatesAllReferencedFiles checks that a new plugin has every file that its sources and its
// Makefile refer to.
func TestNewCreatesAllReferencedFiles(t *testing.T) {
	for _, language := range TemplateLanguages {
		folder := filepath.Join(t.TempDir(), "my-chat")
		files, err := CreateStarterProject(folder, language)
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			text, err := os.ReadFile(filepath.Join(folder, f))
			if err != nil || strings.Contains(string(text), "schema") || strings.Contains(string(text), "rules.") {
				t.Errorf("the new file %s should not mention the schema or rules example; got error %v and\n%s",
					f, err, text)
			}
			if f == "Makefile" && !strings.Contains(string(text), " my-chat.wasm story.yaml") {
				t.Errorf("%s does not play the story:\n%s", f, text)
			}
		}
		if !slices.Contains(files, "story.yaml") || !strings.HasPrefix(files[0], "my-chat.") {
			t.Errorf("the new project has the files %q, want the source my-chat first, and story.yaml", files)
		}
		if _, err := CreateStarterProject(folder, language); err == nil ||
			!strings.Contains(err.Error(), "already exists") {
			t.Errorf("the second time: %v", err)
		}
	}
	for _, name := range []string{"Chat", "a b", "kb"} {
		if _, err := CreateStarterProject(filepath.Join(t.TempDir(), name), "rust"); err == nil {
			t.Errorf("%q is taken as a name", name)
		}
	}
}

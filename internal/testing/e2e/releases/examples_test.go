//go:build unix

package releases

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
)

// documentedPackages are the Go packages that the manual presents as an API.
var documentedPackages = []string{"gossip/node", "transport/client", "transport/client/outbox", "transport/js"}

// upgradeSteps applies the changelog's steps for Go programs to the last release's examples.
var upgradeSteps = strings.NewReplacer()

// TestReleaseExamples checks that the last release's examples of the documented packages still
// build and print the same output.
func TestReleaseExamples(t *testing.T) {
	t.Parallel()
	r := e2e.LastRelease
	e2e.NeedProcesses(t)
	e2e.NeedCommit(t, r.Commit)

	top, err := e2e.Execute("", "git", "rev-parse", "--show-toplevel")
	if err != nil {
		t.Fatal(err)
	}
	files, err := e2e.Execute(top, "git", "ls-tree", "-r", "--name-only", r.Commit)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	words := []string{"go", "test", "-count=1", "-run", "^Example", "-v", "-overlay", ""}
	overlay := struct{ Replace map[string]string }{map[string]string{}}
	for i, file := range strings.Fields(files) {
		if filepath.Base(file) != "example_test.go" || !slices.Contains(documentedPackages, filepath.Dir(file)) {
			continue
		}
		text, err := e2e.Execute(top, "git", "show", r.Commit+":"+file)
		if err != nil {
			t.Fatal(err)
		}
		text = upgradeSteps.Replace(text)
		if current, _ := os.ReadFile(filepath.Join(top, file)); string(current) == text+"\n" {
			continue // make test runs it
		}
		old := filepath.Join(dir, fmt.Sprint(i, ".go"))
		testutil.WriteFile(t, old, text+"\n")
		overlay.Replace[filepath.Join(top, file)] = old
		words = append(words, "./"+filepath.Dir(file))
	}
	if len(overlay.Replace) == 0 {
		return
	}
	b, err := json.Marshal(overlay)
	if err != nil {
		t.Fatal(err)
	}
	words[7] = filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(words[7], b, 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := e2e.Execute(top, words...)
	if n := strings.Count(out, "--- PASS: Example"); err != nil || n < len(overlay.Replace) {
		t.Errorf("%d examples of release %s work: %v\n%s", n, r.Version, err, out)
	}
}

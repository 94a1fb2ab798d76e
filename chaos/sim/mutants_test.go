package sim

import (
	"errors"
	"go/build"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Every mutant must still apply to exactly one place in the current source.
func TestMutantsCanBePlanted(t *testing.T) {
	if len(mutants) < 40 {
		t.Errorf("only %d planted bugs", len(mutants))
	}
	named := map[string]bool{}
	for _, m := range mutants {
		b, err := os.ReadFile(filepath.Join("..", "..", m.file))
		if err != nil {
			t.Error(err)
			continue
		}
		if n := strings.Count(string(b), m.originalText); n != 1 {
			t.Errorf("%s has %q %d times", m.file, m.originalText, n)
		}
		if m.replacementText == m.originalText || m.bugDescription == "" || named[m.bugDescription] {
			t.Errorf("%s: %q changes nothing, or its description %q is empty or not unique", m.file, m.originalText, m.bugDescription)
		}
		named[m.bugDescription] = true
	}
	for breaks := range killingRunsByMutant {
		if !named[breaks] {
			t.Errorf("seeds are known for %q, which is not a mutant", breaks)
		}
	}
}

func TestKillingTestsExist(t *testing.T) {
	for description, test := range killingTestsByMutant {
		if !slices.ContainsFunc(mutants, func(m mutant) bool { return m.bugDescription == description }) {
			t.Errorf("%s is listed for %q, which is not a mutant", test.name, description)
		}
		files, _ := filepath.Glob(filepath.Join("..", "..", test.folder, "*_test.go"))
		declaresTest := func(file string) bool {
			source, _ := os.ReadFile(file)
			return strings.Contains(string(source), "\nfunc "+test.name+"(")
		}
		if !slices.ContainsFunc(files, declaresTest) {
			t.Errorf("%s has no %s, which is listed for %q", test.folder, test.name, description)
		}
	}
}

// The mutants are built in a copy of the module, which has only some of the folders in chaos.
func TestCopyHasThePackagesOfTheSimulator(t *testing.T) {
	own, err := build.ImportDir(".", 0)
	tree := t.TempDir()
	if err = errors.Join(err, copyModule(filepath.Join("..", ".."), tree)); err != nil {
		t.Fatal(err)
	}
	for _, path := range own.Imports {
		if folder, ours := strings.CutPrefix(path, "kleeblatt/"); ours {
			if _, err := os.Stat(filepath.Join(tree, folder, "doc.go")); err != nil {
				t.Error(err)
			}
		}
	}
}

// Without new results, sim --mutants --refresh must reproduce the committed killers.go.
func TestKillersFileIsCurrent(t *testing.T) {
	root := t.TempDir()
	if err := os.MkdirAll(filepath.Join(root, simPackageFolder), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := writeKillingRunsFile(root, nil, nil); err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(filepath.Join(root, simPackageFolder, "killers.go"))
	want, _ := os.ReadFile("killers.go")
	if err != nil || string(got) != string(want) {
		t.Errorf("%v; after a refresh, killers.go is\n%s", err, got)
	}
}

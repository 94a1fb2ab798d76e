package mutants

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Every mutant must still apply to exactly one place in the current source.
func TestMutantsCanBePlanted(t *testing.T) {
	if len(mutants) < 40 {
		t.Errorf("the tables list %d mutants, want at least 40", len(mutants))
	}

	if _, err := mutatedSources(filepath.Join("..", "..", ".."), mutants); err != nil {
		t.Errorf("planting the mutants in the current source failed: %v", err)
	}

	named := map[string]bool{}
	for _, m := range mutants {
		if m.replacementText == m.originalText {
			t.Errorf("%s: the mutant of %q changes nothing", m.file, m.originalText)
		}
		if m.bugDescription == "" {
			t.Errorf("%s: the mutant of %q has no description", m.file, m.originalText)
		}
		if named[m.bugDescription] {
			t.Errorf("%s: the description %q also belongs to an earlier mutant", m.file, m.bugDescription)
		}
		named[m.bugDescription] = true
	}

	for description := range killingRunsByMutant {
		if !named[description] {
			t.Errorf("seeds are known for %q, which is not a mutant", description)
		}
	}
}

func TestKillingTestsExist(t *testing.T) {
	for description, test := range killingTestsByMutant {
		if !slices.ContainsFunc(mutants, func(m mutant) bool { return m.bugDescription == description }) {
			t.Errorf("%s is listed for %q, which is not a mutant", test.name, description)
		}

		files, _ := filepath.Glob(filepath.Join("..", "..", "..", test.folder, "*_test.go"))
		declaresTest := func(file string) bool {
			source, _ := os.ReadFile(file)
			return strings.Contains(string(source), "\nfunc "+test.name+"(")
		}
		if !slices.ContainsFunc(files, declaresTest) {
			t.Errorf("%s has no %s, which is listed for %q", test.folder, test.name, description)
		}
	}
}

// A program with several mutants behaves as if only the selected one had been applied.
func TestOneMutantIsActiveAtATime(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	root := t.TempDir()
	const program = `package main
func sum(_ bool, terms ...int) (n int) { for _, x := range terms { n += x }; return }
func main() { print(sum(true, 2, 3)) }
`
	for name, text := range map[string]string{"go.mod": "module example\n", "main.go": program} {
		if err := os.WriteFile(filepath.Join(root, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	if _, err := mutatedSources(root, []mutant{{"main.go", "(n int)", "(n uint)", "signature"}}); err == nil {
		t.Error("a change outside a function's body is accepted")
	}

	sources, err := mutatedSources(root,
		[]mutant{{"main.go", "+=", "-=", "minus"}, {"main.go", "+=", "=", "last"}, {"main.go", "2, 3", "7", "other"}})
	overlay, writeErr := writeOverlay(t.TempDir(), sources)
	if err := errors.Join(err, writeErr); err != nil {
		t.Fatal(err)
	}

	p := &mutationTest{moduleRoot: root, overlayPath: overlay}
	for description, want := range map[string]string{"": "5", "minus": "-5", "last": "3", "other": "7"} {
		c := p.goCommand(t.Context(), "run", ".")
		c.Env = append(c.Env, mutantVariable+"="+description)
		out, err := c.CombinedOutput()
		if err != nil {
			t.Errorf("running the program with the mutant %q failed: %v", description, err)
		}
		if string(out) != want {
			t.Errorf("with the mutant %q, the program prints %q, want %q", description, out, want)
		}
	}
}

// Without new results, sim --mutants --refresh must reproduce the committed killers.go.
func TestKillersFileIsCurrent(t *testing.T) {
	root := t.TempDir()
	if err := os.MkdirAll(filepath.Join(root, packageFolder), 0o755); err != nil {
		t.Fatal(err)
	}

	if err := writeKillingRunsFile(root, nil); err != nil {
		t.Fatal(err)
	}

	got, err := os.ReadFile(filepath.Join(root, packageFolder, "killers.go"))
	if err != nil {
		t.Fatalf("reading the refreshed killers.go failed: %v", err)
	}
	want, _ := os.ReadFile("killers.go")
	if string(got) != string(want) {
		t.Errorf("a refresh without new results changes the committed killers.go to\n%s", got)
	}
}

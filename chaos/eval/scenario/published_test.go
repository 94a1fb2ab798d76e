package scenario

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/testing/systems"
)

// The published matrix keeps the rules that the method states.
func TestPublished(t *testing.T) {
	cells := Published("abc", 0)
	if total := Takes(cells); total > 29*time.Minute {
		t.Errorf("the matrix takes %v", total)
	}
	files := map[string]bool{}
	for i, c := range cells {
		if files[c.File()] {
			t.Errorf("%s is planned twice", c.File())
		}
		files[c.File()] = true
		s, err := systems.Load(c.System)
		if err != nil {
			t.Fatal(err)
		}
		if s.Name != c.System {
			t.Errorf("the results of %s would be recorded as %s", c.System, s.Name)
		}
		if set := settings(s, c.Spec); set["directory"] != "replicate" ||
			(c.Nodes > 1 && !strings.Contains(set["command"], "--same-host tcp")) {
			t.Errorf("%s has the settings %v", c.File(), set)
		}
		hasFaults := c.Spec.Network || slices.Contains([]string{"L1", "A7", "A8", "A9"}, c.Spec.ID)
		isFifthSeed := func(o Cell) bool {
			return o.Spec == c.Spec && o.System == c.System && o.Nodes == c.Nodes && o.Seed == 5
		}
		if c.Spec.ID != "L2" && !slices.ContainsFunc(cells, isFifthSeed) {
			t.Errorf("%s has fewer than five seeds", c.File())
		}
		if i > 0 && !hasFaults && cells[i-1].RunsBeside(&c) {
			t.Errorf("%s does not run alone", c.File())
		}
	}
}

// A retry replaces neither the first failure nor the second.
func TestKeepFailure(t *testing.T) {
	dir := t.TempDir()
	c := Published("abc", 1)[0]
	for _, void := range []string{"first", "second", ""} {
		w, err := raw.Create(filepath.Join(dir, c.File()),
			raw.Header{Commit: "abc", Seed: c.Seed, Seconds: c.For.Seconds()})
		if err != nil {
			t.Fatal(err)
		}
		if err := w.End(void); err != nil {
			t.Fatal(err)
		}
		if err := c.KeepFailure(dir); err != nil {
			t.Fatal(err)
		}
	}
	runs, err := raw.ReadAll(dir)
	if err != nil || len(runs) != 3 || runs[0].Void != "first" || runs[1].Void != "second" || !c.Complete(dir) {
		t.Errorf("%d runs, complete: %v, error: %v", len(runs), c.Complete(dir), err)
	}
}

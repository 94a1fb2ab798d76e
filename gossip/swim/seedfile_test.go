package swim

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

// A seed file yields the same seeds in every encoding and line-ending style. A file that a crash
// has padded with zero bytes is rejected.
func TestSeedFileEncodings(t *testing.T) {
	const text = "# the others\n10.0.0.2:7946  # rack 4\n\n  node3.example:7946#old\nsrv+_k._tcp.example\n"
	wide := "\xff\xfe"
	for _, r := range strings.ReplaceAll(text, "\n", "\r\n") {
		wide += string([]byte{byte(r), 0})
	}

	path := filepath.Join(t.TempDir(), "seeds")
	read := func(saved string) ([]string, error) {
		testutil.WriteFile(t, path, saved)
		return readSeedFile(path)
	}

	want := []string{"10.0.0.2:7946", "node3.example:7946", "srv+_k._tcp.example"}
	for form, saved := range map[string]string{
		"plain": text, "Windows": "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"),
		"old Mac": strings.ReplaceAll(text, "\n", "\r"), "UTF-16": wide,
		"no newline at the end":    strings.TrimSpace(text),
		"spaces that do not break": strings.ReplaceAll(text, "  ", "\u00a0"),
	} {
		got, err := read(saved)
		if err != nil {
			t.Errorf("%v: reading the seed file failed: %v", form, err)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%v: the file yields the seeds %q, want %q", form, got, want)
		}
	}

	got, err := read("10.0.0.2:7946\n" + strings.Repeat("\x00", 100))
	if want := "zero bytes starting on line 2"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("a padded file yields %q and the error %v, want an error with %q", got, err, want)
	}
}

// An invalid line is reported by its number, and the other lines are still used.
func TestSeedFileProblems(t *testing.T) {
	path := filepath.Join(t.TempDir(), "seeds")
	if err := CheckSeedFile(filePrefix + path); !os.IsNotExist(err) {
		t.Errorf("checking a missing file returned %v, want an error that it does not exist", err)
	}

	for _, c := range []struct {
		text, problem string
		seeds         int
	}{
		{"# none yet\n", "lists no seeds", 0},
		{"10.0.0.2:7946\nhush\n10.0.0.3:7946\n", "seeds:2 is not a seed", 2},
		{"hush 10.0.0.2:7946\n", "seeds:1 is not a seed", 0},
		{"file:" + path, "seeds:1 is not a seed", 0},
		{strings.Repeat("10.0.0.2:7946\n", maxSeedFileLines+1), "the rest is ignored", maxSeedFileLines},
	} {
		testutil.WriteFile(t, path, c.text)
		seeds, err := readSeedFile(path)

		if len(seeds) != c.seeds {
			t.Errorf("the file %.40q yields %d seeds, want %d", c.text, len(seeds), c.seeds)
		}
		if err == nil || !strings.Contains(err.Error(), c.problem) {
			t.Errorf("reading the file %.40q returned %v, want an error with %q", c.text, err, c.problem)
		}
		if err != nil && strings.Contains(err.Error(), "hush") {
			t.Errorf("the error %q reveals the content of the invalid line", err)
		}
	}
}

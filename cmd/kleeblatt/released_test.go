package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// The commands and flags of version 0.1 still exist, with the same defaults. Each line of
// testdata/released.txt has a command, a flag and its default. internal/node/config checks the
// flags of serve.
func TestReleasedFlags(t *testing.T) {
	text, err := os.ReadFile("testdata/released.txt")
	if err != nil {
		t.Fatal(err)
	}
	var (
		flags    = regexp.MustCompile(`(?m)^  (--?[a-z-]+)(?: .*)?\n +(.*)$`)
		standard = regexp.MustCompile(`\(default (.*)\)$`)
		has      = map[string]map[string]string{}
	)
	for _, line := range strings.Split(strings.TrimSpace(string(text)), "\n") {
		f := strings.Split(line, "\t")
		if has[f[0]] == nil {
			has[f[0]] = map[string]string{}
			status, help, _ := ask(t.Context(), f[0], "--help")
			if status != exitOK {
				t.Errorf("%s --help exited with %d", f[0], status)
			}
			for _, m := range flags.FindAllStringSubmatch(help, -1) {
				has[f[0]][m[1]] = ""
				if d := standard.FindStringSubmatch(m[2]); d != nil {
					has[f[0]][m[1]] = d[1]
				}
			}
		}
		if def, ok := has[f[0]][f[1]]; !ok || def != f[2] {
			t.Errorf("%s %s: exists %v, default %q; version 0.1 had %q", f[0], f[1], ok, def, f[2])
		}
	}
	if len(has) != 8 {
		t.Errorf("checked the flags of %d commands, want 8", len(has))
	}
}

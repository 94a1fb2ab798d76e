package main

import (
	"path/filepath"
	"strings"
	"testing"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
)

// manual is the configuration guide.
const manual = "../../docs/operate/configuration.md"

// TestManualConfig checks that the manual's first example is a complete configuration file.
func TestManualConfig(t *testing.T) {
	_, rest, ok := strings.Cut(e2e.ReadFile(t, manual), "```yaml\n")
	example, _, ok2 := strings.Cut(rest, "```")
	if !ok || !ok2 {
		t.Fatal("the manual has no example of a configuration")
	}
	dir := t.TempDir()
	key := filepath.Join(dir, "key")
	file := filepath.Join(dir, "node.yaml")
	example = strings.Replace(example, "/etc/kleeblatt/cluster.key", key, 1)
	example = strings.Replace(example, "/var/lib/kleeblatt", filepath.Join(dir, "data"), 1)
	password := filepath.Join(dir, "password")
	example = strings.Replace(example, "/etc/kleeblatt/joe.password", password, 1)
	for name, text := range map[string]string{key: strings.Repeat("k", 32), password: "pencil", file: example} {
		testutil.WriteFile(t, name, text)
	}
	cfg, err := config.Parse([]string{"--config", file})
	if err != nil {
		t.Fatal(err)
	}
	if cfg.Name != "node1" || len(cfg.Listen) != 2 || len(cfg.Realms) != 3 || !cfg.Realms[2].Template() ||
		len(cfg.Join) != 2 {
		t.Errorf("the example was parsed as %+v, want node1, 2 listeners, 2 seeds and a template as third realm", cfg)
	}
}

// TestManualCommands checks that the manual has the synopsis of each command.
func TestManualCommands(t *testing.T) {
	text := e2e.ReadFile(t, "../../docs/operate/command-line.md")
	for _, c := range commands() {
		if !strings.Contains(text, "\nkleeblatt "+c.name+" ") && !strings.Contains(text, "\nkleeblatt "+c.name+"\n") {
			t.Errorf("the manual does not name %s", c.name)
		}
	}
}

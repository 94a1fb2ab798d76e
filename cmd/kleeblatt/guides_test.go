//go:build unix

package main

import (
	"strings"
	"testing"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/e2e"
)

// TestGuideConfigurations checks that each YAML example of the guides is a valid configuration. An
// example may show only roles or only users, so warnings about that are allowed.
func TestGuideConfigurations(t *testing.T) {
	t.Setenv("TOKEN_SECRET", strings.Repeat("k", 32))

	for _, name := range []string{
		"security/authentication.md", "security/authorization.md", "operate/clustering.md", "build/history.md",
		"operate/monitoring.md", "build/plugins.md", "build/presence.md",
		"operate/resource-limits.md", "build/retained-events.md", "operate/reverse-proxies.md",
		"operate/rolling-restarts.md", "security/tls.md", "operate/transports.md",
		"operate/lost-nodes.md", "operate/zones-and-regions.md",
		"security/tokens.md", "build/http-procedures.md",
	} {
		for _, example := range e2e.GuideBlocks(t, name, "", "yaml") {
			cfg, err := config.Parse([]string{"--config", e2e.GuideConfig(t, example)})
			if err != nil {
				t.Errorf("an example in %s is not a valid configuration: %v\n%s", name, err, example)
				continue
			}
			for _, w := range cfg.Warnings {
				if !strings.Contains(w, "has rules but is not assigned to any client") &&
					!strings.Contains(w, "because it is not listed under roles") {
					t.Errorf("an example in %s causes the unexpected warning %q:\n%s", name, w, example)
				}
			}
		}
	}
}

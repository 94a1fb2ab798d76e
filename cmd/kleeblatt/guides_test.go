//go:build unix

package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
)

// TestGuideConfigurations checks that each block of the language yaml in the manual passes check
// without a warning. Files of other programs have the language yml.
func TestGuideConfigurations(t *testing.T) {
	for _, name := range []string{"TOKEN_SECRET", "CHAT_SECRET", "CHAT_CLUSTER_KEY", "ANN_PASSWORD"} {
		t.Setenv(name, strings.Repeat("k", 32))
	}
	secret := testutil.TempFile(t, "secret", strings.Repeat("k", 32))
	withSecrets := strings.NewReplacer("secrets/backend.password", secret, "secrets/token.secret", secret,
		"/etc/kleeblatt/token.key", secret)

	for _, page := range pagesWithYAML(t) {
		for _, example := range e2e.GuideBlocks(t, page, "", "yaml") {
			if strings.HasPrefix(example, "- ") { // a list of rules
				example = "roles:\n  anonymous:\n    " + strings.ReplaceAll(example, "\n", "\n    ")
			}

			args := []string{"--config", e2e.GuideConfig(t, withSecrets.Replace(example))}
			cfg, _, err := config.Check(args)
			if page == "clients/embedding.md" { // only an embedded node can do without listeners and logins
				cfg, err = config.ParseEmbedded(nil, "", args)
			}

			if err != nil {
				t.Errorf("an example in %s is not a valid configuration: %v\n%s", page, err, example)
			}
			for _, w := range cfg.Warnings {
				t.Errorf("an example in %s causes the warning %q:\n%s", page, w, example)
			}
		}
	}
}

// pagesWithYAML returns the pages that show a configuration, relative to docs.
func pagesWithYAML(t *testing.T) (pages []string) {
	t.Helper()

	docs := e2e.Path("docs")
	err := fs.WalkDir(os.DirFS(docs), ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.Name() == "node_modules", d.Name() == ".venv":
			return fs.SkipDir
		case filepath.Ext(path) == ".md" && strings.Contains(e2e.ReadFile(t, filepath.Join(docs, path)), "```yaml\n"):
			pages = append(pages, path)
		}
		return nil
	})
	if err != nil || len(pages) == 0 {
		t.Fatalf("found %d pages with a configuration: %v", len(pages), err)
	}
	return pages
}

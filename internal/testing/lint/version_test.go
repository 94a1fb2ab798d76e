package lint

import (
	"regexp"
	"strings"
	"testing"
)

// TestVersion checks that every file that states the version agrees with the node.
func TestVersion(t *testing.T) {
	m := regexp.MustCompile(`(?m)^var Version = "(.*)"`).FindStringSubmatch(read(t, "internal/node/build.go"))
	if m == nil {
		t.Fatal("internal/node/build.go does not define Version, which the Makefile reads")
	}
	version := m[1]
	semver := m[1]
	if strings.Count(version, ".") == 1 {
		semver += ".0" // npm requires three numbers
	}
	for path, want := range map[string]string{
		"cmd/kleeblatt-chaos/main.go":                `var version = "` + version + `"`,
		"internal/release/command.go":                `const defaultVersion = "` + version + `"`,
		"cmd/release/kubernetes.yaml":                "image: kleeblatt:" + version + "\n",
		"cmd/release/kubernetes-durable.yaml":        "image: kleeblatt:" + version + "\n",
		"transport/python/src/kleeblatt/__init__.py": `__version__ = "` + version + `"`,
		"docs/clients/python.md":                     "kleeblatt-" + version + "-py3-none-any.whl",
		"docs/start/installation.md":                 "kleeblatt-" + version + "-py3-none-any.whl",
		"README.md":                                  "kleeblatt-" + version + "-py3-none-any.whl",
		"transport/js/package.json":                  `"version": "` + semver + `"`,
	} {
		if !strings.Contains(read(t, path), want) {
			t.Errorf("%s lacks %q", path, want)
		}
	}
}

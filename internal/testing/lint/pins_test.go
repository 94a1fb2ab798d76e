package lint

import (
	"encoding/json"
	"strings"
	"testing"
)

// TestOneVersionPerNpmPackage checks that the client and its test applications agree on the version
// of each package. An application with its own lock file has to repeat the versions.
func TestOneVersionPerNpmPackage(t *testing.T) {
	type pin struct{ version, path string }
	pins := map[string]pin{}
	for _, path := range files(t, func(p string) bool {
		return under(p, "transport/js") && strings.HasSuffix(p, "/package.json")
	}) {
		var manifest struct{ Dependencies, DevDependencies map[string]string }
		if err := json.Unmarshal([]byte(read(t, path)), &manifest); err != nil {
			t.Fatalf("cannot decode the manifest %s: %v", path, err)
		}
		for _, versions := range []map[string]string{manifest.Dependencies, manifest.DevDependencies} {
			for name, version := range versions {
				if other, ok := pins[name]; ok && other.version != version {
					t.Errorf("%s has %s %s, but %s has %s: use one version",
						path, name, version, other.path, other.version)
				}
				pins[name] = pin{version, path}
			}
		}
	}
}

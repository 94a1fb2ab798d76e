//go:build unix

package clients

import (
	"os"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
)

// TestSidecarServesJavaScriptLibraries runs the scenarios of TestClientsJS through two sidecars.
// The clients of a pair take each role in turn.
func TestSidecarServesJavaScriptLibraries(t *testing.T) {
	dir, node := javaScript(t)
	first, second := startTwoSidecars(t)

	runClient(t, dir, "node", "run.mjs", "wampy:json", "wampy:msgpack", first, second)
	runClient(t, dir, node, "run.mjs", "autobahn:json", "autobahn:msgpack", first, second)
}

// TestSidecarServesAutobahnPython runs the scenarios of TestClientsPython through two sidecars.
func TestSidecarServesAutobahnPython(t *testing.T) {
	python := os.Getenv("KLEEBLATT_PYTHON")
	if python == "" {
		t.Skip("set KLEEBLATT_PYTHON")
	}
	dir := t.TempDir()
	copyClients(t, dir)
	first, second := startTwoSidecars(t)
	rawSocket := "rs" + strings.TrimSuffix(strings.TrimPrefix(second, "ws"), "/ws")

	runClient(t, dir, python, "autobahn_python.py", first, second)
	runClient(t, dir, python, "autobahn_python.py", rawSocket, first)
}

// startTwoSidecars returns the URLs of two sidecars that use different nodes.
func startTwoSidecars(t *testing.T) (first, second string) {
	c := e2e.StartCluster(t, 2)
	return e2e.StartSidecar(t, c.Nodes[0]).URL, e2e.StartSidecar(t, c.Nodes[1]).URL
}

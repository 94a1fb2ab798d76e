//go:build unix

package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

const javaScriptTestDir = "../../transport/js/test"

// TestClientsJavaScript runs each test file of the JavaScript client against a real node.
func TestClientsJavaScript(t *testing.T) {
	t.Parallel()
	_, node := javaScript(t)
	scripts, err := filepath.Glob(filepath.Join(javaScriptTestDir, "*.test.mjs"))
	if err != nil || len(scripts) == 0 {
		t.Fatalf("no test files: %v", err)
	}
	config, err := filepath.Abs(filepath.Join(javaScriptTestDir, "node.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	c := startCluster(t, 1, "--config", config)
	for _, script := range scripts {
		t.Run(filepath.Base(script), func(t *testing.T) {
			t.Parallel()
			cmd := exec.CommandContext(t.Context(), node, "--test-reporter=spec", script)
			cmd.Env = append(os.Environ(), "KLEEBLATT_URL="+c.nodes[0].ws(), "KLEEBLATT_BINARY="+c.nodes[0].Cmd.Path)
			out, err := cmd.CombinedOutput()
			switch {
			case err != nil:
				t.Errorf("%v\n%s", err, out)
			case bytes.Contains(out, []byte(" pass 0\n")) && os.Getenv("CI") != "":
				t.Errorf("all tests were skipped, although CI installs their tools:\n%s", out)
			case bytes.Contains(out, []byte(" pass 0\n")):
				t.Skipf("%s", out)
			}
		})
	}
}

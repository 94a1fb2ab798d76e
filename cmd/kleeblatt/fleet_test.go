//go:build unix

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"kleeblatt/internal/testing/ports"
)

const fleetDir = "../../docs/examples/fleet"

// TestFleetTutorial checks that the snippets of the tutorial are in the example.
func TestFleetTutorial(t *testing.T) {
	for language, names := range map[string][]string{
		"yaml":   {"node.yaml"},
		"python": {"device.py", "backend.py", "configure.py"},
		"js":     {"page/fleet.js"},
	} {
		var code string
		for _, name := range names {
			code += page(t, filepath.Join(fleetDir, name))
		}
		for _, snippet := range guideBlocks(t, "start/fleet-tutorial.md", "", language) {
			if !strings.Contains(code, snippet) {
				t.Errorf("the tutorial has a snippet that is not in %v:\n%s", names, snippet)
			}
		}
	}
}

// TestClientsFleet is a short run of "make fleet-test".
func TestClientsFleet(t *testing.T) {
	t.Parallel()
	out, err := runFleet(t, "--devices=10", "--seconds=20")
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	t.Log(out)
}

// TestClientsFleetWithoutSync checks the checker: outboxes that never sync must lose readings.
func TestClientsFleetWithoutSync(t *testing.T) {
	t.Parallel()
	out, err := runFleet(t, "--devices=4", "--seconds=1", "--no-sync")
	if err == nil || !regexp.MustCompile(`(?m)^missing +[1-9]`).MatchString(out) {
		t.Fatalf("want a failure with missing readings, got %v\n%s", err, out)
	}
}

// runFleet runs the fleet test with frequent, short faults, and returns its output.
func runFleet(t *testing.T, flags ...string) (string, error) {
	t.Helper()
	python := os.Getenv("KLEEBLATT_PYTHON")
	if python == "" || os.Getenv("KLEEBLATT_PROCESSES") != "1" {
		t.Skip("set KLEEBLATT_PROCESSES=1 and KLEEBLATT_PYTHON")
	}
	binary := built(t, build)
	client, err := filepath.Abs("../../transport/python/src")
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), python, "../../chaos/fleet/run.py", "--kleeblatt", binary,
		"--interval=0.2", "--uptime=3", "--outage=1", "--max-backoff=1")
	cmd.Args = append(cmd.Args, flags...)
	cmd.Args = append(cmd.Args, "--ports")
	for range 9 {
		cmd.Args = append(cmd.Args, strconv.Itoa(ports.New(t)))
	}
	cmd.Env = append(os.Environ(), "PYTHONPATH="+client, "TMPDIR="+t.TempDir())
	// After SIGTERM, the script stops its nodes and backends.
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	out, err := cmd.CombinedOutput()
	return string(out), err
}

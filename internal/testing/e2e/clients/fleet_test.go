//go:build unix

package clients

import (
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"syscall"
	"testing"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/ports"
)

// TestClientsFleet is a short run of the fleet test in chaos/faults/fleet.
func TestClientsFleet(t *testing.T) {
	t.Parallel()
	out, err := runFleet(t, "--devices=10", "--seconds=20")
	if err != nil {
		t.Fatalf("the fleet example failed: %v\n%s", err, out)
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
	binary := e2e.Built(t, e2e.Build)
	client := e2e.Path("transport/python/src")
	cmd := exec.CommandContext(t.Context(), python, e2e.Path("chaos/faults/fleet/run.py"), "--kleeblatt", binary,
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

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// The documented exit statuses of kleeblatt.
const (
	ExitOK             = 0
	ExitFailed         = 1
	ExitHandoverFailed = 4
)

// Command runs a command of the built binary, and returns its exit status and output.
func Command(t *testing.T, args ...string) (status int, stdout, stderr string) {
	t.Helper()
	binary := Built(t, Build)
	ctx, cancel := Context(t)
	defer cancel()
	cmd := exec.CommandContext(ctx, binary, args...)
	var o, e strings.Builder
	cmd.Stdout = &o
	cmd.Stderr = &e
	err := cmd.Run()
	status = cmd.ProcessState.ExitCode()
	if status < 0 {
		t.Errorf("kleeblatt %s: %v", strings.Join(args, " "), err)
	}
	return status, o.String(), e.String()
}

// Output is like Command for a command that must succeed. It trims stdout.
func Output(t *testing.T, args ...string) (stdout, stderr string) {
	t.Helper()
	status, stdout, stderr := Command(t, args...)
	if status != ExitOK {
		t.Errorf("kleeblatt %s: status %d: %s", strings.Join(args, " "), status, stderr)
	}
	return strings.TrimSpace(stdout), stderr
}

// Shell runs a script, stops the test if a command fails, and returns the standard output.
func Shell(t *testing.T, dir, script string, env ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir = dir
	cmd.Stderr = &stderr
	cmd.Env = append(append(cmd.Environ(), "CGO_ENABLED=0", "GOWORK=off"), env...)
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("the script\n%s\nfailed: %v\n%s%s", script, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// Execute runs a command to its end, and returns what it has printed.
func Execute(dir string, words ...string) (string, error) {
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "CGO_ENABLED=0")
	out, err := cmd.Output()
	if failed := (*exec.ExitError)(nil); errors.As(err, &failed) {
		err = fmt.Errorf("%s: %w\n%s", strings.Join(words, " "), err, failed.Stderr)
	}
	return strings.TrimSpace(string(out)), err
}

//go:build !windows && !slim

package main

import (
	"context"
	"os/exec"
)

// newShell returns a command that runs line in sh, with args as its positional parameters.
func newShell(ctx context.Context, line string, args []string) *exec.Cmd {
	return exec.CommandContext(ctx, "sh", append([]string{"-c", line, "sh"}, args...)...)
}

//go:build !unix

package child

import (
	"errors"
	"os/exec"
)

// OwnGroup does nothing. On platforms without process groups, a node is a single process.
func OwnGroup(*exec.Cmd) {}

// KillGroup does nothing.
func KillGroup(int) {}

// Suspend requires Unix.
func Suspend(*exec.Cmd) error { return errors.ErrUnsupported }

// Resume requires Unix.
func Resume(*exec.Cmd) error { return errors.ErrUnsupported }

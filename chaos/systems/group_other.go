//go:build !unix

package systems

import (
	"errors"
	"syscall"
)

// On platforms without process groups, a node is a single process.
func ownGroup() *syscall.SysProcAttr { return nil }

func killGroup(int) {}

func pauseGroup(int) error { return errors.ErrUnsupported }

func resumeGroup(int) error { return errors.ErrUnsupported }

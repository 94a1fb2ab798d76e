//go:build !unix

package main

import (
	"os"
	"os/exec"
	"time"
)

// setOwnProcessGroup does nothing, because this system has no process groups.
func setOwnProcessGroup(*exec.Cmd) {}

// terminateGroup kills only the process, because there are no process groups.
func terminateGroup(p *os.Process) { p.Kill() }

// killUnlessGroupEnds does nothing, because terminateGroup has killed the process.
func killUnlessGroupEnds(*os.Process, time.Duration) {}

// killGroupOnCancel does nothing on this system, so canceling the command kills only the shell and
// not its children.
func killGroupOnCancel(*exec.Cmd) {}

// disableCoreDumps does nothing, because this system has no resource limit for core dumps.
func disableCoreDumps() {}

//go:build unix

package main

import (
	"os"
	"os/exec"
	"syscall"
	"time"
)

// setOwnProcessGroup starts the process in its own group, so that Ctrl-C in the terminal does not
// reach it.
func setOwnProcessGroup(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }

// terminateGroup sends SIGTERM to a process that has its own group, and to its children.
func terminateGroup(p *os.Process) { syscall.Kill(-p.Pid, syscall.SIGTERM) }

// killUnlessGroupEnds waits until a process that has its own group and its children have exited. It
// kills them after the timeout.
func killUnlessGroupEnds(p *os.Process, timeout time.Duration) {
	const pollInterval = 20 * time.Millisecond // only a parent can wait for a process
	for deadline := time.Now().Add(timeout); syscall.Kill(-p.Pid, 0) == nil; time.Sleep(pollInterval) {
		if time.Now().After(deadline) {
			syscall.Kill(-p.Pid, syscall.SIGKILL)
			return
		}
	}
}

// killGroupOnCancel configures cmd so that canceling its context kills both the process and its
// child processes.
func killGroupOnCancel(cmd *exec.Cmd) {
	setOwnProcessGroup(cmd)
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
}

// disableCoreDumps sets the soft limit for core dumps to zero. Lowering a limit needs no privilege.
func disableCoreDumps() {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_CORE, &limit) == nil {
		limit.Cur = 0
		syscall.Setrlimit(syscall.RLIMIT_CORE, &limit)
	}
}

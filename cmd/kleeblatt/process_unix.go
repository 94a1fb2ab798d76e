//go:build unix

package main

import (
	"os"
	"os/exec"
	"syscall"
)

// ownGroup gives the process a group of its own, out of reach of the terminal's Ctrl-C.
func ownGroup(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }

// askToEnd asks a process to end in good order.
func askToEnd(p *os.Process) { p.Signal(syscall.SIGTERM) }

// askGroupToEnd sends SIGTERM to a process that has its own group, and to its children.
func askGroupToEnd(p *os.Process) { syscall.Kill(-p.Pid, syscall.SIGTERM) }

// killGroup makes the end of the command's context kill its children too.
func killGroup(cmd *exec.Cmd) {
	ownGroup(cmd)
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

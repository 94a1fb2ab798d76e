//go:build unix

package child

import (
	"os/exec"
	"syscall"
)

// OwnGroup makes a command the leader of a new process group.
func OwnGroup(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }

// KillGroup kills the remaining members of a process group.
func KillGroup(pid int) { syscall.Kill(-pid, syscall.SIGKILL) }

// Suspend sends SIGSTOP to a running command, or to its group if it has its own.
func Suspend(cmd *exec.Cmd) error { return signal(cmd, syscall.SIGSTOP) }

// Resume sends SIGCONT to the processes that Suspend has stopped.
func Resume(cmd *exec.Cmd) error { return signal(cmd, syscall.SIGCONT) }

func signal(cmd *exec.Cmd, s syscall.Signal) error {
	if cmd.SysProcAttr != nil && cmd.SysProcAttr.Setpgid {
		return syscall.Kill(-cmd.Process.Pid, s)
	}
	return cmd.Process.Signal(s)
}

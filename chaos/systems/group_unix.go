//go:build unix

package systems

import "syscall"

// ownGroup returns the attributes that make a process the leader of a new
// group.
func ownGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// killGroup kills the remaining members of a process group.
func killGroup(pid int) { syscall.Kill(-pid, syscall.SIGKILL) }

func pauseGroup(pid int) error { return syscall.Kill(-pid, syscall.SIGSTOP) }

func resumeGroup(pid int) error { return syscall.Kill(-pid, syscall.SIGCONT) }

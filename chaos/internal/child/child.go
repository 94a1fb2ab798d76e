package child

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
)

// Process is a child process that has been started. Its methods are safe for concurrent use.
type Process struct {
	Cmd      *exec.Cmd
	exited   chan struct{}
	status   error       // valid once exited is closed
	expected atomic.Bool // it was asked to exit
}

// Command returns a command that writes all its output to log.
func Command(words []string, log *os.File) *exec.Cmd {
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Stdout, cmd.Stderr = log, log
	return cmd
}

// Network starts commands in the network of a node.
type Network interface {
	Start(node int, cmd *exec.Cmd) error
}

// Start starts cmd in a node's network. onExit runs after the process has ended and before it counts as exited. It may be nil.
func Start(network Network, node int, cmd *exec.Cmd, onExit func()) (*Process, error) {
	if err := network.Start(node, cmd); err != nil {
		return nil, err
	}
	p := &Process{Cmd: cmd, exited: make(chan struct{})}
	go func() {
		defer close(p.exited)
		p.status = cmd.Wait()
		if onExit != nil {
			onExit()
		}
	}()
	return p, nil
}

// PID returns the process id.
func (p *Process) PID() int { return p.Cmd.Process.Pid }

// Exited returns a channel that is closed when the process has exited.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Running reports whether the process has not exited. It is false for nil.
func (p *Process) Running() bool {
	if p == nil {
		return false
	}
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// Stop sends a signal that makes the process exit, and does not wait. The exit is then not a crash.
func (p *Process) Stop(signal os.Signal) error {
	p.expected.Store(true)
	return p.Cmd.Process.Signal(signal)
}

// Crash returns an error if the process has exited without a call of Stop. It is nil for nil.
func (p *Process) Crash() error {
	if p == nil || p.Running() || p.expected.Load() {
		return nil
	}
	return fmt.Errorf("exited unexpectedly: %v", p.status)
}

// Run runs a tool such as ip or mount to its end. The error includes the command line and the output.
func Run(cmd *exec.Cmd) error {
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(cmd.Args, " "), err, bytes.TrimSpace(output))
	}
	return nil
}

// Tool is [Run] for a command without input.
func Tool(name string, args ...string) error { return Run(exec.Command(name, args...)) }

//go:build unix

package e2e

import (
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/testing/testutil"
)

// Node is a node process. It keeps its ports and data directory across restarts.
type Node struct {
	T                     *testing.T
	Name                  string
	Client, Gossip, Admin string // host:port
	URL                   string // client URL, if it is not the default WebSocket URL
	HTTP                  *http.Client
	Data                  string
	Seeds                 []string
	Flags                 []string               // additional flags for serve
	Program               func() (string, error) // nil: Build
	Prefix                []string               // command prefix, such as env or ip netns exec
	// Temp is the process's TMPDIR, because a killed process leaves files behind.
	Temp    string
	Process // the latest one
}

// WS returns the node's client URL.
func (p *Node) WS() string {
	if p.URL != "" {
		return p.URL
	}
	return "ws://" + p.Client + "/ws"
}

// RS returns the node's RawSocket URL.
func (p *Node) RS() string { return "rs://" + p.Client }

// Start starts the node. It is killed when the test ends, and its log is printed if the test
// failed.
func (p *Node) Start() {
	p.T.Helper()
	program := p.Program
	if program == nil {
		program = Build
	}
	words := []string{"serve", "--name", p.Name, "--data", p.Data, "--listen", p.WS(), "--gossip", p.Gossip, "--admin", p.Admin}
	for _, s := range p.Seeds {
		words = append(words, "--join", s)
	}
	p.Run(slices.Concat(p.Prefix, []string{Built(p.T, program)}, words, p.Flags))
}

// Run is like Start, with a command line of the caller's choice.
func (p *Node) Run(args []string) {
	p.T.Helper()
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = append(os.Environ(), "TMPDIR="+p.Temp, "XDG_RUNTIME_DIR=") // sockets then go to TMPDIR too
	p.Process = StartProcess(p.T, p.Name, cmd, os.Kill)
}

// Kill sends SIGKILL and waits for the process to exit.
func (p *Node) Kill() { p.WaitOrKill(0) }

// Signal sends a signal to the node's process.
func (p *Node) Signal(s syscall.Signal) {
	p.T.Helper()
	if err := p.Cmd.Process.Signal(s); err != nil {
		p.T.Fatal(err)
	}
}

// Stop sends SIGTERM and waits for a clean exit.
func (p *Node) Stop() {
	p.T.Helper()
	p.Signal(syscall.SIGTERM)
	p.AwaitExit()
}

// AwaitExit waits for the process to exit, and checks that it exited with status 0.
func (p *Node) AwaitExit() {
	p.T.Helper()
	if !p.ExitsWithin(Patience) {
		p.T.Fatalf("%s did not exit", p.Name)
	}
	if err := p.Wait(); err != nil {
		p.T.Errorf("%s exited with %v", p.Name, err)
	}
}

// AwaitFailure waits for the process to exit with an error. Its last line must be a plain message that
// contains words.
func (p *Node) AwaitFailure(words ...string) {
	p.T.Helper()
	if !p.ExitsWithin(Patience) {
		p.T.Fatalf("%s is still running", p.Name)
	}
	lines := strings.Split(strings.TrimSpace(p.Log.String()), "\n")
	last := lines[len(lines)-1]
	if code := p.Cmd.ProcessState.ExitCode(); code != ExitFailed || !strings.HasPrefix(last, "kleeblatt serve: ") {
		p.T.Errorf("%s exited with %d and the last line %q", p.Name, code, last)
	}
	for _, w := range words {
		if !strings.Contains(last, w) {
			p.T.Errorf("%s printed %q, which lacks %q", p.Name, last, w)
		}
	}
}

// Operate runs a command of a release against a node.
func (p *Node) Operate(program func() (string, error), words ...string) string {
	p.T.Helper()
	binary, err := program()
	if err != nil {
		p.T.Fatal(err)
	}
	node := []string{"--admin", p.Admin, "--token-file", testutil.TempFile(p.T, "token", ArchiveToken)}
	out, err := Execute("", slices.Concat([]string{binary}, words, node)...)
	if err != nil {
		p.T.Fatal(err)
	}
	return out
}

// AwaitSafeToStop runs kleeblatt wait.
func (p *Node) AwaitSafeToStop(timeout time.Duration) {
	p.T.Helper()
	p.Operate(Build, "wait", "--timeout", timeout.String())
}

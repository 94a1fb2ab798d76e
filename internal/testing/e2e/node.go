//go:build unix

package e2e

import (
	"net/http"
	"os"
	"os/exec"
	"runtime"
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
func (nd *Node) WS() string {
	if nd.URL != "" {
		return nd.URL
	}
	return "ws://" + nd.Client + "/ws"
}

// RS returns the node's RawSocket URL.
func (nd *Node) RS() string { return "rs://" + nd.Client }

// Start starts the node. It is killed when the test ends, and its log is printed if the test
// failed.
func (nd *Node) Start() {
	nd.T.Helper()
	program := nd.Program
	if program == nil {
		program = Build
	}
	words := []string{
		"serve", "--name", nd.Name, "--data", nd.Data, "--listen", nd.WS(), "--gossip", nd.Gossip, "--admin", nd.Admin,
	}
	for _, s := range nd.Seeds {
		words = append(words, "--join", s)
	}
	nd.Run(slices.Concat(nd.Prefix, []string{Built(nd.T, program)}, words, nd.Flags))
}

// Run is like Start, with a command line of the caller's choice.
func (nd *Node) Run(args []string) {
	nd.T.Helper()
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = append(os.Environ(), "TMPDIR="+nd.Temp, "XDG_RUNTIME_DIR=") // sockets then go to TMPDIR too

	// A node has one worker per CPU unless the test sets their number. Worker 0 alone would hide
	// the faults between a worker and the cluster loop.
	if runtime.GOMAXPROCS(0) == 1 {
		cmd.Env = append(cmd.Env, "GOMAXPROCS=2")
	}
	nd.Process = StartProcess(nd.T, nd.Name, cmd, os.Kill)
}

// Kill sends SIGKILL and waits for the process to exit.
func (nd *Node) Kill() { nd.WaitOrKill(0) }

// Signal sends a signal to the node's process. After SIGSTOP it waits until the process has
// stopped, because its threads keep serving until one of them has been scheduled to take the
// signal. The process must not be stopped already.
func (nd *Node) Signal(s syscall.Signal) {
	nd.T.Helper()
	if err := nd.Cmd.Process.Signal(s); err != nil {
		nd.T.Fatal(err)
	}
	if s != syscall.SIGSTOP {
		return
	}

	testutil.Eventually(nd.T, Patience, time.Millisecond, nd.Name+" has stopped", func() bool {
		pid, err := syscall.Wait4(nd.PID(), nil, syscall.WUNTRACED|syscall.WNOHANG, nil)
		return err == nil && pid == nd.PID()
	})
}

// Stop sends SIGTERM and waits for a clean exit.
func (nd *Node) Stop() {
	nd.T.Helper()
	nd.Signal(syscall.SIGTERM)
	nd.AwaitExit()
}

// AwaitExit waits for the process to exit, and checks that it exited with status 0.
func (nd *Node) AwaitExit() {
	nd.T.Helper()
	if !nd.ExitsWithin(Patience) {
		nd.T.Fatalf("%s did not exit", nd.Name)
	}
	if err := nd.Wait(); err != nil {
		nd.T.Errorf("%s exited with %v", nd.Name, err)
	}
}

// AwaitFailure waits for the process to exit with an error. Its last line must be a plain message
// that contains words.
func (nd *Node) AwaitFailure(words ...string) {
	nd.T.Helper()
	if !nd.ExitsWithin(Patience) {
		nd.T.Fatalf("%s is still running", nd.Name)
	}
	lines := strings.Split(strings.TrimSpace(nd.Log.String()), "\n")
	last := lines[len(lines)-1]
	if code := nd.Cmd.ProcessState.ExitCode(); code != ExitFailed || !strings.HasPrefix(last, "kleeblatt serve: ") {
		nd.T.Errorf("%s exited with %d and the last line %q", nd.Name, code, last)
	}
	for _, w := range words {
		if !strings.Contains(last, w) {
			nd.T.Errorf("%s printed %q, which lacks %q", nd.Name, last, w)
		}
	}
}

// Operate runs a command of a release against a node.
func (nd *Node) Operate(program func() (string, error), words ...string) string {
	nd.T.Helper()
	binary := Built(nd.T, program)
	node := []string{"--admin", nd.Admin, "--token-file", testutil.TempFile(nd.T, "token", ArchiveToken)}
	out, err := Execute("", slices.Concat([]string{binary}, words, node)...)
	if err != nil {
		nd.T.Fatal(err)
	}
	return out
}

// Forget runs kleeblatt forget. Like an operator, it retries while the lost node counts as alive,
// because an alarm can report the silent link before gossip has declared the node failed. The
// command finds the node by itself, as on the node's own machine.
func (nd *Node) Forget(lost *Node) {
	nd.T.Helper()
	binary, err := Build()
	if err != nil {
		nd.T.Fatal(err)
	}

	Eventually(nd.T, nd.Name+" forgets "+lost.Name, func() bool {
		_, err := Execute("", "env", "XDG_RUNTIME_DIR="+nd.Temp, "TMPDIR="+nd.Temp, binary, "forget", lost.Name)
		if err != nil && !strings.Contains(err.Error(), "still counts as alive") {
			nd.T.Fatal(err)
		}
		return err == nil
	})
}

// AwaitSafeToStop runs kleeblatt wait.
func (nd *Node) AwaitSafeToStop(timeout time.Duration) {
	nd.T.Helper()
	nd.Operate(Build, "wait", "--timeout", timeout.String())
}

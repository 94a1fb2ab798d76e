//go:build unix

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"kleeblatt/internal/testing/ports"
)

// DemoNodes is the number of nodes in a demo.
const DemoNodes = 3

// Demo is a process of "kleeblatt demo".
type Demo struct {
	T    *testing.T
	Port int // the first client port
	Env  []string
	Dir  string // the working directory, if it is not the test's
	Process
}

// NewDemo reserves the consecutive ports of a demo: three for clients, three for admin, and three
// pairs that are ten apart.
func NewDemo(t *testing.T) *Demo {
	t.Helper()
	NeedProcesses(t)
	t.Parallel()
	const needed = 3 + 3 + 22
	d := &Demo{T: t}
	row := map[int]int{} // length of the consecutive run that ends at each reserved port
	for d.Port == 0 {
		port := ports.New(t)
		row[port] = row[port-1] + 1
		if row[port] == needed {
			d.Port = port - needed + 1
		}
	}
	return d
}

// Start starts the demo with additional flags.
func (d *Demo) Start(more ...string) {
	d.T.Helper()
	binary := Built(d.T, Build)
	cmd := exec.Command(binary, "demo", "--port", strconv.Itoa(d.Port), "--admin-port", strconv.Itoa(d.Port+3),
		"--gossip-port", strconv.Itoa(d.Port+6))
	cmd.Args = append(cmd.Args, more...)
	cmd.Dir = d.Dir
	cmd.Env = append(os.Environ(), "TMPDIR="+d.T.TempDir(), "XDG_RUNTIME_DIR=")
	cmd.Env = append(cmd.Env, d.Env...)
	d.Process = StartProcess(d.T, "the demo", cmd, syscall.SIGTERM) // SIGTERM lets the demo stop its nodes
}

// Address returns the client address of a node, counting from 1.
func (d *Demo) Address(node int) string { return fmt.Sprintf("127.0.0.1:%d", d.Port+node-1) }

// PID waits until the demo has printed the process id of a node's nth run, and returns it.
func (d *Demo) PID(node, run int) int {
	d.T.Helper()
	named := regexp.MustCompile(fmt.Sprintf(`(?m)^ *n%d [^|].*pid (\d+)`, node))
	var all [][]string
	Eventually(d.T, fmt.Sprintf("the pid of run %d of n%d", run, node), func() bool {
		all = named.FindAllStringSubmatch(d.Log.String(), -1)
		return len(all) >= run
	})
	pid, _ := strconv.Atoi(all[run-1][1])
	return pid
}

// AwaitExit waits for the demo to exit, and checks its exit status and that its output contains
// words.
func (d *Demo) AwaitExit(status int, words ...string) {
	d.T.Helper()
	if !d.ExitsWithin(Patience) {
		d.T.Fatal("the demo did not exit")
	}
	if got := d.Cmd.ProcessState.ExitCode(); got != status {
		d.T.Errorf("exit status %d, want %d", got, status)
	}
	for _, w := range words {
		if !strings.Contains(d.Log.String(), w) {
			d.T.Errorf("the demo's output lacks %q", w)
		}
	}
}

// InitForDemo writes a set-up with the ports of a demo, and returns its directory and the output of
// init.
func InitForDemo(d *Demo, flags ...string) (dir, out string) {
	dir = d.T.TempDir()
	args := append([]string{"init", "--domain", "app.example"}, flags...)
	status, out, stderr := Command(d.T, append(args, dir,
		"--port", strconv.Itoa(d.Port), "--admin-port", strconv.Itoa(d.Port+3),
		"--gossip-port", strconv.Itoa(d.Port+6))...)
	if status != ExitOK || stderr != "" {
		d.T.Fatalf("%q: status %d: %s", args, status, stderr)
	}
	return dir, out
}

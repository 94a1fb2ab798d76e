//go:build unix

package main

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/testing/testutil"
)

// demo is a process of "kleeblatt demo".
type demo struct {
	t    *testing.T
	port int // the first client port
	env  []string
	dir  string // the working directory, if it is not the test's
	process
}

// newDemo reserves the consecutive ports of a demo: three for clients, three for admin, and three
// pairs that are ten apart.
func newDemo(t *testing.T) *demo {
	t.Helper()
	needProcesses(t)
	t.Parallel()
	const needed = 3 + 3 + 22
	d := &demo{t: t}
	row := map[int]int{} // length of the consecutive run that ends at each reserved port
	for d.port == 0 {
		port := ports.New(t)
		row[port] = row[port-1] + 1
		if row[port] == needed {
			d.port = port - needed + 1
		}
	}
	return d
}

func (d *demo) start(more ...string) {
	d.t.Helper()
	binary := built(d.t, build)
	cmd := exec.Command(binary, "demo", "--port", strconv.Itoa(d.port), "--admin-port", strconv.Itoa(d.port+3), "--gossip-port", strconv.Itoa(d.port+6))
	cmd.Args = append(cmd.Args, more...)
	cmd.Dir = d.dir
	cmd.Env = append(os.Environ(), "TMPDIR="+d.t.TempDir(), "XDG_RUNTIME_DIR=")
	cmd.Env = append(cmd.Env, d.env...)
	d.process = startProcess(d.t, "the demo", cmd, syscall.SIGTERM) // SIGTERM lets the demo stop its nodes
}

func (d *demo) address(node int) string { return fmt.Sprintf("127.0.0.1:%d", d.port+node-1) }

// pid waits until the demo has printed the process id of a node's nth run, and returns it.
func (d *demo) pid(node, run int) int {
	d.t.Helper()
	named := regexp.MustCompile(fmt.Sprintf(`(?m)^ *n%d [^|].*pid (\d+)`, node))
	var all [][]string
	eventually(d.t, fmt.Sprintf("the pid of run %d of n%d", run, node), func() bool {
		all = named.FindAllStringSubmatch(d.log.String(), -1)
		return len(all) >= run
	})
	pid, _ := strconv.Atoi(all[run-1][1])
	return pid
}

// ends waits for the demo to exit, and checks its exit status and that its output contains words.
func (d *demo) ends(status int, words ...string) {
	d.t.Helper()
	if !d.ExitsWithin(patience) {
		d.t.Fatal("the demo did not exit")
	}
	if got := d.Cmd.ProcessState.ExitCode(); got != status {
		d.t.Errorf("exit status %d, want %d", got, status)
	}
	for _, w := range words {
		if !strings.Contains(d.log.String(), w) {
			d.t.Errorf("the demo's output lacks %q", w)
		}
	}
}

// occupy binds a node's client port, so that the node cannot start.
func (d *demo) occupy(node int) {
	eventually(d.t, "the port is free", func() bool {
		l, err := net.Listen("tcp", d.address(node))
		if err == nil {
			d.t.Cleanup(func() { l.Close() })
		}
		return err == nil
	})
}

// TestProcessDemoRestartsNodes checks that the demo restarts killed and terminated nodes while the
// third keeps serving, and that Ctrl-C stops them all.
func TestProcessDemoRestartsNodes(t *testing.T) {
	d := newDemo(t)
	d.start()
	first, second, third := d.pid(1, 1), d.pid(2, 1), d.pid(3, 1)
	heard := subscribe(t, connect(t, client.Config{NoReconnect: true}, "ws://"+d.address(3)+"/ws"), "com.demo")
	syscall.Kill(first, syscall.SIGKILL)
	syscall.Kill(second, syscall.SIGTERM)
	running := []int{d.pid(1, 2), d.pid(2, 2), third}
	back := connect(t, client.Config{}, "ws://"+d.address(1)+"/ws")
	eventually(t, "the surviving node's session gets events from the restarted node", func() bool {
		publish(t, back, "com.demo", "hello")
		return len(heard) > 0
	})
	d.Cmd.Process.Signal(syscall.SIGINT)
	d.ends(exitOK, fmt.Sprintf("kill -9 %d", first))
	for _, pid := range running {
		if syscall.Kill(pid, 0) == nil {
			t.Errorf("process %d has outlived the demo", pid)
		}
	}
}

// TestProcessDemoCannotStart checks that the demo exits with the reason when a node fails to start.
func TestProcessDemoCannotStart(t *testing.T) {
	d := newDemo(t)
	d.occupy(2)
	d.start()
	d.ends(exitFailed, "kleeblatt demo: n2 exited", d.address(2))
}

// TestProcessDemoCannotStartAgain checks that the demo exits when a node fails to restart, instead
// of retrying forever.
func TestProcessDemoCannotStartAgain(t *testing.T) {
	d := newDemo(t)
	d.start()
	syscall.Kill(d.pid(2, 1), syscall.SIGKILL)
	d.occupy(2)
	d.ends(exitFailed, "kleeblatt demo: n2 exited: exit status")
}

// TestProcessDemoStopsQuietly checks that nodes that stop together raise no alarms about each
// other.
func TestProcessDemoStopsQuietly(t *testing.T) {
	d := newDemo(t)
	d.start()
	d.pid(3, 1)
	d.Cmd.Process.Signal(syscall.SIGINT)
	d.ends(0)
	if _, after, _ := strings.Cut(d.log.String(), "shutting down"); strings.Contains(after, "alarm=") {
		t.Error("stopping the demo raised an alarm")
	}
}

// TestProcessDemoEndsWithItsCommand checks that the command of --exec finds a ready cluster with the given
// configuration, and that its outcome is the demo's.
func TestProcessDemoEndsWithItsCommand(t *testing.T) {
	for realm, status := range map[string]int{"shop": exitOK, "realm1": exitFailed} {
		t.Run(realm, func(t *testing.T) {
			d := newDemo(t)
			binary, err := build()
			if err != nil {
				t.Fatal(err)
			}
			d.start("--config", testutil.TempFile(t, "node.yaml", "realms: [shop]\n"),
				"--exec", fmt.Sprintf("%q call --url ws://%s/ws --realm %s wamp.session.count", binary, d.address(3), realm))
			d.ends(status, "app | ")
			for node := 1; node <= demoNodeCount; node++ {
				if syscall.Kill(d.pid(node, 1), 0) == nil {
					t.Errorf("n%d has outlived the demo", node)
				}
			}
		})
	}
}

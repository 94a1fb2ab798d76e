//go:build unix

package operations

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
)

// occupy binds a node's client port, so that the node cannot start.
func occupy(d *e2e.Demo, node int) {
	e2e.Eventually(d.T, "the port is free", func() bool {
		l, err := net.Listen("tcp", d.Address(node))
		if err == nil {
			d.T.Cleanup(func() { l.Close() })
		}
		return err == nil
	})
}

// TestProcessDemoRestartsNodes checks that the demo restarts killed and terminated nodes while the
// third keeps serving, and that Ctrl-C stops them all.
func TestProcessDemoRestartsNodes(t *testing.T) {
	d := e2e.NewDemo(t)
	d.Start()
	first := d.PID(1, 1)
	second := d.PID(2, 1)
	third := d.PID(3, 1)
	heard := e2e.Subscribe(t, e2e.Connect(t, client.Config{NoReconnect: true}, "ws://"+d.Address(3)+"/ws"), "com.demo")
	syscall.Kill(first, syscall.SIGKILL)
	syscall.Kill(second, syscall.SIGTERM)
	running := []int{d.PID(1, 2), d.PID(2, 2), third}
	back := e2e.Connect(t, client.Config{}, "ws://"+d.Address(1)+"/ws")
	e2e.Eventually(t, "the surviving node's session gets events from the restarted node", func() bool {
		e2e.Publish(t, back, "com.demo", "hello")
		return len(heard) > 0
	})
	d.Cmd.Process.Signal(syscall.SIGINT)
	// The linked status page must outlive the node that the demo suggests killing.
	statusPageOfN2 := fmt.Sprintf("http://127.0.0.1:%d/#overview", d.Port+4)
	d.AwaitExit(e2e.ExitOK, fmt.Sprintf("kill -9 %d", first), statusPageOfN2)
	for _, pid := range running {
		if syscall.Kill(pid, 0) == nil {
			t.Errorf("process %d has outlived the demo", pid)
		}
	}
}

// TestProcessDemoCannotStart checks that the demo exits with the reason when a node fails to start.
func TestProcessDemoCannotStart(t *testing.T) {
	d := e2e.NewDemo(t)
	d.Start("--config", testutil.TempFile(t, "node.yaml", "no_such_key: 1\n"))
	d.AwaitExit(e2e.ExitFailed, "exited: exit status 2", "no_such_key")
}

// TestProcessDemoWithTakenPort runs the command that the demo suggests when one of its ports is
// taken.
func TestProcessDemoWithTakenPort(t *testing.T) {
	d := e2e.NewDemo(t)
	occupy(d, 2)
	d.Start("--config", testutil.TempFile(t, "ann's node.yaml", "{}\n"))
	d.AwaitExit(e2e.ExitFailed, d.Address(2))
	_, suggested, _ := strings.Cut(d.Log.String(), "\n")
	cmd := exec.Command("sh", "-c", "exec "+strings.TrimSpace(suggested)+" --exec true")
	cmd.Env = d.Cmd.Env
	d.Process = e2e.StartProcess(t, "the suggested command", cmd, syscall.SIGTERM)
	d.AwaitExit(e2e.ExitOK, "three-node cluster is running")
}

// TestProcessDemoCannotStartAgain checks that the demo exits when a node fails to restart, instead
// of retrying forever.
func TestProcessDemoCannotStartAgain(t *testing.T) {
	d := e2e.NewDemo(t)
	d.Start()
	syscall.Kill(d.PID(2, 1), syscall.SIGKILL)
	occupy(d, 2)
	d.AwaitExit(e2e.ExitFailed, "kleeblatt demo: n2 exited: exit status")
}

// Nodes that stop together lose their histories, which is no news to the user who stops them.
func TestProcessDemoStopsQuietly(t *testing.T) {
	d := e2e.NewDemo(t)
	d.Start("--config", testutil.TempFile(t, "node.yaml", "history: ['realm1,room.,match=prefix,per_topic=5']\n"))
	d.PID(3, 1)
	before := d.Log.String()

	d.Cmd.Process.Signal(syscall.SIGINT)
	d.AwaitExit(0)

	after := strings.TrimPrefix(d.Log.String(), before)
	if strings.Contains(after, "shutting down") || strings.Contains(after, "alarm=") {
		t.Errorf("stopping the demo has printed:\n%s", after)
	}
}

func TestProcessDemoWaitsForTheChildrenOfItsCommand(t *testing.T) {
	finished := filepath.Join(t.TempDir(), "finished")
	child := fmt.Sprintf(`trap 'sleep 3; touch %s; exit' TERM; echo started; while :; do sleep 1; done`, finished)
	d := e2e.NewDemo(t)
	d.Start("--exec", fmt.Sprintf("sh %s; true", testutil.TempFile(t, "child.sh", "exec 2>/dev/null; "+child)))
	e2e.Eventually(t, "the child runs", func() bool { return strings.Contains(d.Log.String(), "app | started") })

	d.Cmd.Process.Signal(syscall.SIGINT)
	d.AwaitExit(0)

	if _, err := os.Stat(finished); err != nil {
		t.Errorf("the demo has ended before the child of its command: %v", err)
	}
}

// TestProcessDemoEndsWithItsCommand checks that the command of --exec finds a ready cluster with
// the given configuration, and that its outcome is the demo's.
func TestProcessDemoEndsWithItsCommand(t *testing.T) {
	for realm, status := range map[string]int{"shop": e2e.ExitOK, "realm1": e2e.ExitFailed} {
		t.Run(realm, func(t *testing.T) {
			d := e2e.NewDemo(t)
			binary, err := e2e.Build()
			if err != nil {
				t.Fatal(err)
			}
			d.Start("--config", testutil.TempFile(t, "node.yaml", "realms: [shop]\n"),
				"--exec",
				fmt.Sprintf("%q call --url ws://%s/ws --realm %s wamp.session.count", binary, d.Address(3), realm))
			d.AwaitExit(status, "app | ")
			for node := 1; node <= e2e.DemoNodes; node++ {
				if syscall.Kill(d.PID(node, 1), 0) == nil {
					t.Errorf("n%d has outlived the demo", node)
				}
			}
		})
	}
}

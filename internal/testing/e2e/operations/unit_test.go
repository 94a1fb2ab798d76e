//go:build unix

package operations

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
)

// TestProcessUnitReloads checks that the unit's ExecReload fails when the node rejects a file that
// passes check. A node without an admin port has no command socket, but must still reload.
func TestProcessUnitReloads(t *testing.T) {
	unit, err := os.ReadFile(e2e.Path("cmd/release/kleeblatt.service"))
	if err != nil {
		t.Fatal(err)
	}
	lines := regexp.MustCompile(`(?m)^ExecReload=/bin/sh -c '(.*)'$`).FindSubmatch(unit)
	if lines == nil {
		t.Fatal("the unit has no ExecReload shell command")
	}
	file := func(user, more string) string {
		return "users: [{authid: " + user + ", role: r, ticket: t1" + more + "}]\n"
	}
	for name, more := range map[string][]string{"with a socket": nil, "without": {"--admin", "off"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path := testutil.TempFile(t, "k.yaml", file("joe", ", realms: [realm1]"))
			run := t.TempDir()
			n := e2e.NewCluster(t, 1, append([]string{"--config", path}, more...)...).Nodes[0]
			n.Prefix = []string{"env", "XDG_RUNTIME_DIR=" + run}
			n.Start()
			joins := func(user string) {
				t.Helper()
				e2e.Eventually(t, user+" joins", func() bool {
					c, err := client.Dial(t.Context(), client.Config{
						URLs:        []string{n.WS()},
						NoReconnect: true,
						Credentials: &auth.Credentials{Method: auth.MethodTicket, AuthID: user, Secret: "t1"},
					})
					if err == nil {
						c.Close()
					}
					return err == nil
				})
			}
			reload := func(text string) (string, error) {
				testutil.WriteFile(t, path, text)
				binary, _ := e2e.Build()
				cmd := exec.Command("/bin/sh", "-c",
					strings.NewReplacer("/run/kleeblatt", filepath.Join(run, "kleeblatt"), "/usr/bin/kleeblatt", binary,
						"/etc/kleeblatt/node.yaml", path,
						"${MAINPID}", strconv.Itoa(n.PID())).Replace(string(lines[1])))
				cmd.Env = append(os.Environ(), "XDG_RUNTIME_DIR="+run, "TMPDIR="+run)
				output, err := cmd.CombinedOutput()
				return string(output), err
			}
			joins("joe")
			if output, err := reload(file("zoe", "")); err != nil {
				t.Errorf("the unit's reload command failed for a valid file: %v\n%s", err, output)
			}
			joins("zoe")
			if output, err := reload("users: ["); err == nil || !strings.Contains(output, path) {
				t.Errorf("an invalid file: %v: %s", err, output)
			}
			if more != nil {
				return // without a socket, only the log reports the next failure
			}
			if output, err := reload("name: n1\n"); err == nil || !strings.Contains(output, "users is missing") {
				t.Errorf("a file that the node rejects: %v: %s", err, output)
			}
		})
	}
}

// TestProcessUnitRestarts checks that the unit prevents a restart only after a configuration error
// or a failed handover.
func TestProcessUnitRestarts(t *testing.T) {
	t.Parallel()
	unit, err := os.ReadFile(e2e.Path("cmd/release/kleeblatt.service"))
	if err != nil {
		t.Fatal(err)
	}
	final := strings.Fields(string(regexp.MustCompile(`(?m)^RestartPreventExitStatus=(.*)$`).FindSubmatch(unit)[1]))
	restarts := func(p *e2e.Node) bool {
		return p.Wait() != nil && !slices.Contains(final, strconv.Itoa(p.Cmd.ProcessState.ExitCode()))
	}
	// The Go runtime ends the process in the same way for these signals as for a panic.
	for _, s := range []syscall.Signal{syscall.SIGABRT, syscall.SIGQUIT, syscall.SIGSEGV} {
		p := e2e.StartCluster(t, 1).Nodes[0]
		p.Signal(s)
		if !restarts(p) || !strings.Contains(p.Log.String(), "goroutine ") {
			t.Errorf("%v: the node ended with %v", s, p.Wait())
		}
	}
	for _, text := range []string{
		"lisen: x", "plugins: [{file: " + testutil.TempFile(t, "p.wasm", "no module") + "}]",
	} {
		p := e2e.NewCluster(t, 1, "--config", testutil.TempFile(t, "k.yaml", text)).Nodes[0]
		p.Start()
		if restarts(p) {
			t.Errorf("%s: the node ended with %v", text, p.Wait())
		}
	}
	c := e2e.StartCluster(t, 2, "--history", "realm1,room,per_topic=5", "--drain-timeout", "100ms")
	leaver := c.Nodes[0]
	stalled := c.Nodes[1]
	e2e.Output(t, "pub", "--ack", "--url", leaver.WS(), "room", "1")
	stalled.Signal(syscall.SIGSTOP)
	defer stalled.Kill()
	leaver.Signal(syscall.SIGTERM)
	if restarts(leaver) || leaver.Cmd.ProcessState.ExitCode() != e2e.ExitHandoverFailed {
		t.Errorf("after a failed handover, the node ended with %v", leaver.Wait())
	}
}

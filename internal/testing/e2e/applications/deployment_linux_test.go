package applications

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/netns"
	"kleeblatt/internal/testing/platform"
	"kleeblatt/internal/testing/testutil"
)

const (
	// startTimeout is generous, because several Python programs start at once.
	startTimeout = 3 * time.Minute
	pollInterval = 100 * time.Millisecond
	// crossbarPort is the port in both Crossbar configurations. nginx and the nodes keep it.
	crossbarPort  = "8001"
	bridgeAddress = "10.231.7.254"
	// exitPartialImport is the status of an import that lists something to do.
	exitPartialImport = 3
)

// installPrograms returns the path of a Python that has Buildbot and ocs.
var installPrograms = sync.OnceValues(func() (string, error) {
	return e2e.Execute(e2e.Path("."), "bash", "-c", ". .ci/tools && python_with applications")
})

// deployment is a cluster from kleeblatt init --crossbar, and the programs around it.
type deployment struct {
	e2e.Setup
	network *e2e.Network
	prefix  []string     // runs a command in the programs' namespace
	web     *http.Client // connects in the programs' namespace
	binDir  string       // has python and the programs' commands
}

// newDeployment prepares the network and the programs, and makes the test parallel.
func newDeployment(t *testing.T) *deployment {
	t.Helper()
	e2e.NeedProcesses(t)
	t.Parallel()
	for _, tool := range []string{"ip", "nft", "python3"} {
		e2e.NeedProgram(t, tool)
	}

	cluster, network := e2e.NewNetworkCluster(t)
	python, err := installPrograms()
	if err != nil {
		t.Fatal(err)
	}

	dial := func(ctx context.Context, protocol, address string) (conn net.Conn, err error) {
		err = netns.Within(network.Bridge, func() (err error) {
			conn, err = new(net.Dialer).DialContext(ctx, protocol, address)
			return err
		})
		return conn, err
	}
	return &deployment{
		Setup:   e2e.Setup{Cluster: *cluster, Dir: t.TempDir()},
		network: network,
		prefix:  []string{"ip", "netns", "exec", network.Bridge},
		web: &http.Client{
			Timeout:   e2e.Patience,
			Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true},
		},
		binDir: filepath.Dir(python),
	}
}

// startNodes imports a Crossbar configuration, and starts the nodes with the unedited result.
func (d *deployment) startNodes(crossbarFile string, wantStatus int) {
	d.T.Helper()
	var hosts []string
	for i, node := range d.Nodes {
		hosts = append(hosts, netns.Host(i))
		node.URL = "ws://" + net.JoinHostPort(netns.Host(i), crossbarPort) + "/ws"
		node.Flags = []string{"--config", filepath.Join(d.Dir, node.Name+".yaml")}
		node.Temp = platform.SocketDir(d.T) // kleeblatt wait finds the node's socket there
	}

	status, _, stderr := e2e.Command(d.T, "init", d.Dir, "--crossbar", crossbarFile,
		"--nodes", strings.Join(hosts, ","), "--proxy", bridgeAddress)
	if status != wantStatus {
		d.T.Fatalf("init --crossbar exited with %d, want %d: %s", status, wantStatus, stderr)
	}

	d.Start(d.Nodes...)
}

// startNginx serves Crossbar's port with the generated configuration.
func (d *deployment) startNginx() {
	d.T.Helper()
	dir := d.T.TempDir()
	conf := testutil.TempFile(d.T, "nginx.conf", e2e.NginxMainConfig(dir, d.Read("nginx.conf")))
	e2e.StartProcess(d.T, "nginx", d.command(e2e.NeedProgram(d.T, "nginx"), "-p", dir, "-c", conf), os.Kill)

	e2e.Eventually(d.T, "nginx reaches a node", func() bool {
		response, err := d.web.Get("http://127.0.0.1:" + crossbarPort + "/healthz")
		if err != nil {
			return false
		}
		response.Body.Close()
		return response.StatusCode == http.StatusOK
	})
}

// command returns a command that runs in the programs' namespace. It does not inherit the
// environment, because Buildbot logs that, and ocs would use its proxy settings.
func (d *deployment) command(words ...string) *exec.Cmd {
	words = slices.Concat(d.prefix, words)
	cmd := exec.CommandContext(d.T.Context(), words[0], words[1:]...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "PYTHONUNBUFFERED=1"}
	return cmd
}

// program returns the path of an installed command.
func (d *deployment) program(name string) string { return filepath.Join(d.binDir, name) }

// awaitStart waits for a condition that needs the processes, and fails early if one exits.
func (d *deployment) awaitStart(what string, processes []e2e.Process, holds func() bool) {
	d.T.Helper()
	testutil.Eventually(d.T, startTimeout, pollInterval, what, func() bool {
		for _, p := range processes {
			if err := p.Crash(); err != nil {
				d.T.Fatalf("waiting until %s: %s %v", what, p.Cmd, err)
			}
		}
		return holds()
	})
}

// A route returns the router URL for a program that starts on the given node.
type route func(d *deployment, first *e2e.Node) string

func throughSidecar(d *deployment, first *e2e.Node) string {
	return e2e.StartSidecarWithPrefix(d.T, d.prefix, append([]*e2e.Node{first}, d.Others(first)...)...).URL
}

func direct(_ *deployment, first *e2e.Node) string { return first.WS() }

// throughNginx leaves the choice of the node to nginx.
func throughNginx(*deployment, *e2e.Node) string {
	return fmt.Sprintf("ws://127.0.0.1:%s/ws", crossbarPort)
}

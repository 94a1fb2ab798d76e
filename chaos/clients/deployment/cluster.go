package deployment

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"kleeblatt/chaos/faults/netlab"
	"kleeblatt/internal/testing/child"
	"kleeblatt/internal/testing/procfs"
	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/task"
)

const (
	// formTimeout limits each wait for the nodes.
	formTimeout  = 60 * time.Second
	pollInterval = 200 * time.Millisecond
	// drainTimeout is the time between SIGTERM and SIGKILL, and longer than a drain may take.
	drainTimeout = 30 * time.Second

	adminAddress   = "127.0.0.1:9090" // in each node's namespace
	sidecarAddress = "127.0.0.1:8070"
)

// nginxConfig stands for the main file of a distribution, with the limits that init recommends.
const nginxConfig = `daemon off;
user root;
pid nginx.pid;
error_log stderr;
worker_rlimit_nofile 20000;
events { worker_connections 16000; }
http {
    access_log off;
    include app/nginx.conf;
}
`

// A cluster is the output of kleeblatt init at work: a machine for each node, nginx and a sidecar.
// One further machine has the programs of a site. Its methods are safe for concurrent use.
type cluster struct {
	router  string
	dir     string // has the logs, and the output of init in app
	size    int
	network *netlab.Network

	password, tokenSecret, adminToken string
	zones                             map[int]string // by node; nil for none
	proxyAddresses                    []string       // nginx chooses a backend's node by these

	mu             sync.Mutex
	nodes          []*child.Process
	nginx, sidecar *child.Process
	nodePeakBytes  uint64
}

// newCluster creates the machines and the configuration, but starts no process.
func newCluster(router, dir string, size int) (*cluster, error) {
	network, err := netlab.NewNetwork(size + 1)
	if err != nil {
		return nil, err
	}
	c := &cluster{router: router, dir: dir, size: size, network: network, nodes: make([]*child.Process, size)}

	for i := range RunsPerBatch {
		address, err := network.AddAddress(i)
		if err != nil {
			return nil, err
		}
		c.proxyAddresses = append(c.proxyAddresses, address)
	}

	var hosts []string
	for node := range size {
		hosts = append(hosts, network.Host(node))
	}
	err = child.Tool(
		router,
		"init",
		c.file(""),
		"--nodes",
		strings.Join(hosts, ","),
		"--proxy",
		network.BridgeAddress(),
	)
	if err != nil {
		return nil, err
	}

	c.password = procfs.Read(c.file("secrets/backend.password"))
	c.tokenSecret = procfs.Read(c.file("secrets/token.secret"))
	c.adminToken = procfs.Read(c.file("secrets/admin.token"))
	return c, nil
}

// file returns the path of a file that init has written.
func (c *cluster) file(name string) string { return filepath.Join(c.dir, "app", name) }

// siteMachine returns the number of the machine that runs the site's programs.
func (c *cluster) siteMachine() int { return c.size }

// urls returns the URLs of all nodes, beginning with one. The format has a %s for the host and port.
func (c *cluster) urls(format string, first int) (urls []string) {
	for i := range c.size {
		urls = append(urls, fmt.Sprintf(format, c.network.Host((first+i)%c.size)+":8080"))
	}
	return urls
}

// addToConfig inserts lines at the start of a top-level key of kleeblatt.yaml.
func (c *cluster) addToConfig(key, lines string) error {
	config, err := os.ReadFile(c.file("kleeblatt.yaml"))
	if err != nil {
		return err
	}

	heading := "\n" + key + ":\n"
	before, after, found := strings.Cut(string(config), heading)
	if !found {
		return fmt.Errorf("the kleeblatt.yaml of init has no key %s", key)
	}
	return os.WriteFile(c.file("kleeblatt.yaml"), []byte(before+heading+lines+after), 0o600)
}

// start starts a process that appends to the log with this name.
func (c *cluster) start(name string, command ...string) (*child.Process, error) {
	log, err := os.OpenFile(filepath.Join(c.dir, name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer log.Close()

	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdout = log
	cmd.Stderr = log
	return child.Start(cmd)
}

// startProxies starts nginx, and a sidecar that prefers one node.
func (c *cluster) startProxies(ctx context.Context, sidecarNode int) (err error) {
	if err := os.WriteFile(filepath.Join(c.dir, "nginx.conf"), []byte(nginxConfig), 0o644); err != nil {
		return err
	}

	c.nginx, err = c.start("nginx", "nginx", "-e", "stderr", "-p", c.dir, "-c", "nginx.conf")
	if err != nil {
		return err
	}

	c.sidecar, err = c.start("sidecar", append([]string{c.router, "sidecar"}, c.urls(wsURL, sidecarNode)...)...)
	if err != nil {
		return err
	}

	return errors.Join(awaitListener(ctx, "127.0.0.1:80"), awaitListener(ctx, sidecarAddress))
}

func awaitListener(ctx context.Context, address string) error {
	return task.RetryWithin(ctx, formTimeout, pollInterval, func(context.Context) error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

func (c *cluster) startNode(node int) error {
	name := fmt.Sprint("n", node+1)
	command := []string{c.router, "serve", "--config", c.file(name + ".yaml")}
	if zone := c.zones[node]; zone != "" {
		command = append(command, "--zone", zone)
	}

	process, err := c.start(name, c.network.Command(node, command...)...)

	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes[node] = process
	return err
}

// stopNode returns when the node has exited.
func (c *cluster) stopNode(node int, signal syscall.Signal) error {
	c.measureNodes()

	c.mu.Lock()
	process := c.nodes[node]
	c.mu.Unlock()

	err := process.Stop(signal)
	process.WaitOrKill(drainTimeout)
	return err
}

// switchOff stops a machine without a further packet, not even a reset.
func (c *cluster) switchOff(node int) error {
	return errors.Join(c.network.Unplug(node), c.stopNode(node, syscall.SIGKILL))
}

func (c *cluster) switchOn(node int) error {
	return errors.Join(c.network.Plug(node), c.startNode(node))
}

// cutOff separates some machines from all others. The clients outside the site still reach them.
func (c *cluster) cutOff(machines ...int) error {
	isCutOff := map[int]bool{}
	for _, machine := range machines {
		isCutOff[machine] = true
	}

	var others []int
	for machine := range c.size + 1 {
		if !isCutOff[machine] {
			others = append(others, machine)
		}
	}
	return c.network.Cut(machines, others)
}

// awaitMesh waits until the running nodes are ready and reach each other.
func (c *cluster) awaitMesh(ctx context.Context) error {
	return task.RetryWithin(ctx, formTimeout, pollInterval, func(ctx context.Context) error {
		var views []scrape.View
		for _, node := range c.runningNodes() {
			view, err := c.view(ctx, node)
			if err != nil {
				return fmt.Errorf("n%d does not respond: %w", node+1, err)
			}
			views = append(views, view)
		}
		return scrape.Meshed(views, nil)
	})
}

func (c *cluster) runningNodes() (nodes []int) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for node, process := range c.nodes {
		if process.Running() {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

func (c *cluster) view(ctx context.Context, node int) (scrape.View, error) {
	transport := &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return c.network.Dial(ctx, node, address)
		},
	}
	url := "http://" + adminAddress + "/cluster"
	return scrape.ParseView(scrape.Get(ctx, &http.Client{Transport: transport}, url, c.adminToken))
}

// measureNodes returns the highest peak memory of all nodes so far, in bytes.
func (c *cluster) measureNodes() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, process := range c.nodes {
		if process.Running() {
			c.nodePeakBytes = max(c.nodePeakBytes, peakMemory(process.PID()))
		}
	}
	return c.nodePeakBytes
}

// peakMemory returns 0 for a process that has exited.
func peakMemory(pid int) uint64 {
	bytes, _ := procfs.Memory(pid, procfs.PeakMemory)
	return bytes
}

// crashes returns a line for each process that has exited by itself.
func (c *cluster) crashes() (found []string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, process := range append([]*child.Process{c.nginx, c.sidecar}, c.nodes...) {
		if err := process.Crash(); err != nil {
			found = append(found, fmt.Sprintf("%v has %v", process.Cmd.Args, err))
		}
	}
	return found
}

package systems

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"time"

	"kleeblatt/internal/base/portblock"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/child"
	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
)

const (
	// Node ports lie below Linux's ephemeral range, so that no client can take
	// the port of a node while it is down.
	portLast = 31000
	// readyPoll is the interval between readiness checks, and readyAsk is the
	// timeout of one check.
	readyPoll = 20 * time.Millisecond
	readyAsk  = 2 * time.Second
	// politeTime is the grace period between SIGTERM and SIGKILL.
	politeTime = 5 * time.Second
)

// Cluster is a running instance of a System.
type Cluster struct {
	System *System
	URLs   []string // the client URL of each node; constant after Start
	places []place
	net    Net
	web    http.Client
	lines  []*child.Process // the delay proxies in front of the nodes

	mu      sync.Mutex // guards the fields below
	nodes   []*process
	stopped bool
	// reservedPorts are those of package portblock, which Stop releases.
	reservedPorts []int
}

// process is the state of one node across restarts.
type process struct {
	log         *os.File
	incarnation *child.Process // the current or last incarnation; nil if never started
	cpu         time.Duration  // CPU time of that incarnation; final once it has exited
	starts      int            // successful starts since the cluster was created or reset
	past        time.Duration  // CPU time of earlier incarnations
}

// Net is the network in which nodes run.
type Net interface {
	Host(i int) string                // node i's address
	Far(i int) string                 // a second address of node i, for its delay proxy
	Start(i int, cmd *exec.Cmd) error // starts cmd in node i's network
}

// loopback is the default Net.
type loopback struct{}

func (loopback) Host(int) string                  { return "127.0.0.1" }
func (loopback) Far(int) string                   { return "127.0.0.2" }
func (loopback) Start(_ int, cmd *exec.Cmd) error { return cmd.Start() }

// Each is the argument of [Pinned] that pins node i to CPU i.
const Each = "each"

// Pinned returns a loopback Net that pins nodes to CPUs. processors is a CPU
// list for taskset, or [Each], or "" for no pinning.
func Pinned(cpuList string) Net {
	if cpuList == "" {
		return loopback{}
	}
	return pinned{cpuList: cpuList}
}

type pinned struct {
	loopback
	cpuList string
}

// Start runs cmd through taskset, which execs the program and so keeps its PID.
func (p pinned) Start(i int, cmd *exec.Cmd) error {
	path, err := exec.LookPath("taskset")
	if err != nil {
		return err
	}
	own := p.cpuList
	if own == Each {
		own = strconv.Itoa(i)
	}
	cmd.Path = path
	cmd.Args = append([]string{path, "-c", own}, cmd.Args...)
	cmd.Err = nil
	return cmd.Start()
}

// Start starts n nodes, with their directories and logs under dir. It does not
// wait until they are ready. The returned cluster is never nil, and the caller
// must call Stop even after an error.
func Start(s *System, n int, dir string) (*Cluster, error) { return StartIn(loopback{}, s, n, dir) }

// StartIn is like [Start], but runs the nodes in the given network.
func StartIn(net Net, s *System, n int, dir string) (*Cluster, error) {
	// without a proxy
	c := &Cluster{System: s, net: net, web: http.Client{Timeout: readyAsk, Transport: new(http.Transport)}}
	if n < 1 || n > NodesMax || (s.Nodes != 0 && n != s.Nodes) {
		return c, fmt.Errorf("%s cannot have %d nodes", s.Name, n)
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return c, err
	}
	next := s.FirstPort
	for i := range n {
		if err := c.place(i, n, dir, &next); err != nil {
			return c, err
		}
	}
	if s.Apart > 0 {
		if err := c.openLines(); err != nil {
			return c, err
		}
	}
	for i := range n {
		if err := c.Restart(i); err != nil {
			return c, err
		}
	}
	return c, nil
}

// place creates node i's directory, files and log, and allocates its ports
// starting at *next.
func (c *Cluster) place(i, n int, dir string, next *int) (err error) {
	s, p := c.System, place{host: c.net.Host(i), dir: filepath.Join(dir, fmt.Sprintf("%s-%d", c.System.Name, i))}
	if err := os.MkdirAll(p.dir, 0o755); err != nil {
		return err
	}
	for _, port := range []*int{&p.port, &p.gossip, &p.link, &p.admin, &p.status, &p.log} {
		*port, err = c.takePort(next)
		if err != nil {
			return err
		}
	}
	if s.Apart > 0 {
		p.far = c.net.Far(i)
	}
	for name, text := range s.Files {
		file := filepath.Join(p.dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(file, []byte(s.words(i, n, p).Replace(text)), 0o644); err != nil {
			return err
		}
	}
	log, err := os.Create(filepath.Join(p.dir, "log"))
	if err != nil {
		return err
	}
	c.nodes = append(c.nodes, &process{log: log})
	c.places = append(c.places, p)
	c.URLs = append(c.URLs, s.words(i, n, p).Replace(s.URL))
	return nil
}

// takePort returns a port for a node. Without System.FirstPort it reserves the port, because
// clusters that start together would otherwise find the same ones free.
func (c *Cluster) takePort(next *int) (int, error) {
	if c.System.FirstPort != 0 {
		return freePort(next)
	}

	port, err := portblock.Take()
	if err == nil {
		c.reservedPorts = append(c.reservedPorts, port)
	}
	return port, err
}

// freePort returns the first port from *next on that is free for both TCP and
// UDP, and advances *next past it.
func freePort(next *int) (int, error) {
	for ; *next < portLast; *next++ {
		if portblock.IsFree(*next) {
			*next++
			return *next - 1, nil
		}
	}
	return 0, fmt.Errorf("there is no free port below %d", portLast)
}

// Restart starts node i, which must not be running.
func (c *Cluster) Restart(i int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.nodes[i]
	switch {
	case c.stopped:
		return fmt.Errorf("%s has been stopped", c.System.Name)
	case p.incarnation.Running():
		return fmt.Errorf("node %d of %s is already running", i, c.System.Name)
	}
	incarnation, err := c.startChild(i, c.System.command(i, c.places, p.starts > 0), func() { c.reap(p) })
	if err != nil {
		return err
	}
	p.incarnation = incarnation
	p.past += p.cpu
	p.cpu = 0
	p.starts++
	return nil
}

// startChild starts a process group with the directory, log and network of node i.
func (c *Cluster) startChild(i int, words []string, onExit func()) (*child.Process, error) {
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Dir = c.places[i].dir
	cmd.Stdout = c.nodes[i].log
	cmd.Stderr = c.nodes[i].log
	child.OwnGroup(cmd)
	if err := c.net.Start(i, cmd); err != nil {
		return nil, err
	}
	return child.Watch(cmd, onExit), nil
}

// reap records the CPU time of a node whose process has ended, and kills its
// remaining children.
func (c *Cluster) reap(p *process) {
	c.mu.Lock()
	defer c.mu.Unlock()
	state := p.incarnation.Cmd.ProcessState
	used := state.UserTime() + state.SystemTime() // includes reaped children
	if left := readGroups()[p.incarnation.PID()]; len(left) > 0 {
		used += times(left)
		child.KillGroup(p.incarnation.PID()) // safe, because a group ID is not reused while the group has members
	}
	p.cpu = max(p.cpu, used)
}

// End sends sig to node i, and SIGKILL if it is still running after grace. It
// returns when the process has exited. It does nothing if the node is not
// running.
func (c *Cluster) End(i int, sig syscall.Signal, grace time.Duration) {
	c.mu.Lock()
	p := c.nodes[i]
	l := p.incarnation
	if !l.Running() {
		c.mu.Unlock()
		return
	}
	p.used(readGroups()) // sample now, because the exit status omits children that were not reaped
	l.Stop(sig)
	c.mu.Unlock()
	l.WaitOrKill(grace)
}

// Kill sends SIGKILL to all nodes without delay, and waits until they have ended. Unlike End, it
// does not first read their CPU time.
func (c *Cluster) Kill() {
	var killed []*child.Process
	c.mu.Lock()
	for _, p := range c.nodes {
		if p.incarnation.Running() {
			p.incarnation.Stop(os.Kill)
			killed = append(killed, p.incarnation)
		}
	}
	c.mu.Unlock()
	for _, l := range killed {
		l.Wait()
	}
}

// endAll ends all nodes concurrently.
func (c *Cluster) endAll(sig syscall.Signal) {
	task.Each(len(c.nodes), func(i int) error {
		c.End(i, sig, politeTime)
		return nil
	})
}

// Crashed returns the index of a node that exited unexpectedly and has not been
// restarted, or -1.
func (c *Cluster) Crashed() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, p := range c.nodes {
		if p.incarnation.Crash() != nil {
			return i
		}
	}
	return -1
}

// Stop terminates all nodes concurrently, with a grace period of 5 s.
// Afterwards CPU times can still be read, but nodes cannot be started.
func (c *Cluster) Stop() {
	c.mu.Lock()
	c.stopped = true
	ports := c.reservedPorts
	c.reservedPorts = nil
	c.mu.Unlock()

	c.endAll(syscall.SIGTERM)
	c.closeLines()
	for _, p := range c.nodes {
		p.log.Close()
	}
	c.web.CloseIdleConnections()

	for _, port := range ports {
		portblock.Release(port)
	}
}

// Pause sends SIGSTOP to the process group of node i.
func (c *Cluster) Pause(i int) error { return c.signal(i, child.Suspend) }

// Resume sends SIGCONT to the process group of node i.
func (c *Cluster) Resume(i int) error { return c.signal(i, child.Resume) }

func (c *Cluster) signal(i int, send func(*exec.Cmd) error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l := c.nodes[i].incarnation; l.Running() {
		return send(l.Cmd)
	}
	return fmt.Errorf("node %d of %s is not running", i, c.System.Name)
}

// Ready waits until node i passes its readiness check.
func (c *Cluster) Ready(ctx context.Context, i int) error { return c.until(ctx, i, "ready", c.ask) }

// Settled waits until node i has its final role in the cluster. With Raft, that
// is when all voters have been promoted. For a system without a Settled URL it
// is the same as Ready.
func (c *Cluster) Settled(ctx context.Context, i int) error {
	if c.System.Settled == "" {
		return c.Ready(ctx, i)
	}
	return c.until(ctx, i, "settled", func(ctx context.Context, i int) error {
		_, err := c.Get(ctx, i, c.System.Settled)
		return err
	})
}

func (c *Cluster) until(ctx context.Context, i int, what string, ask func(context.Context, int) error) error {
	if err := task.Retry(ctx, readyPoll, func() error { return ask(ctx, i) }); err != nil {
		return fmt.Errorf("node %d of %s is not %s: %w", i, c.System.Name, what, err)
	}
	return nil
}

// Fill expands the placeholders of [System] in text for node i.
func (c *Cluster) Fill(i int, text string) string {
	return c.System.words(i, len(c.places), c.places[i]).Replace(text)
}

// Get sends an HTTP GET request to node i and returns the response body. The
// address may contain the placeholders of [System], as in
// http://{host}:{admin}/metrics.
func (c *Cluster) Get(ctx context.Context, i int, address string) ([]byte, error) {
	return scrape.Get(ctx, &c.web, c.Fill(i, address), "")
}

func (c *Cluster) ask(ctx context.Context, i int) error {
	if c.System.Ready != "" {
		_, err := c.Get(ctx, i, c.System.Ready)
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, readyAsk)
	defer cancel()
	s, err := client.Dial(ctx,
		client.Config{URLs: c.URLs[i : i+1], Realm: c.System.Realm, Serializer: wamp.MsgPack, NoReconnect: true})
	if err == nil {
		s.Close()
	}
	return err
}

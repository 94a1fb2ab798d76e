package clientsuite

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"kleeblatt/chaos/clients/clientcheck"
	"kleeblatt/internal/testing/degrade"
	"kleeblatt/internal/testing/faultproxy"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
)

//go:embed random.yaml
var randomNodeConfig string

const stageNodes = 3

// hiddenLinkAddress is where a node accepts links. Its peers dial the same port on 127.0.0.1, where
// the stage's proxy listens.
const hiddenLinkAddress = "127.0.0.2:{link}"

// The steps of a scene that the checker needs to know.
const (
	restartBegins = "a rolling restart begins"
	outageBegins  = "an outage begins"
	outageEnds    = "the outage ends"
	sceneEnds     = "the scene ends"
)

// A scene is what happens to the nodes during a batch.
type scene struct {
	name       string
	fault      func(*stage, context.Context) error // may be nil
	bufferSize string                              // of the replay buffers, unless it is the default
	notices    clientcheck.Notices
}

var noticesOfAStall = clientcheck.Notices{AfterFault: []string{"no_start"}}

// The notices follow the table of faults in docs/build/recovery.md.
var scenes = []scene{
	{name: "healthy nodes"},
	{name: "rolling restart", fault: (*stage).restartAll},
	{
		name:    "killed node",
		fault:   (*stage).killOne,
		notices: clientcheck.Notices{Always: []string{"crashed"}, AfterFault: []string{"no_start"}},
	},
	{name: "stopped process", fault: (*stage).suspendOne, notices: noticesOfAStall},
	{name: "partial partition", fault: (*stage).separateTwo, notices: noticesOfAStall},
	{name: "cut-off node", fault: (*stage).cutOffOne, notices: noticesOfAStall},
	{name: "one-way partition", fault: (*stage).cutOffOneDirection, notices: noticesOfAStall},
	{name: "small buffers", bufferSize: "16KiB", notices: clientcheck.Notices{Always: []string{"evicted"}}},
}

// A stage is the cluster of a batch, with proxies on its links.
type stage struct {
	scene
	workers   int
	linkDelay time.Duration // in each direction
	reloads   bool

	random   *rand.Rand
	timeout  time.Duration
	announce func(step string)

	dir        string
	cluster    *systems.Cluster
	links      *faultproxy.Network
	linkPorts  [stageNodes]linkPort
	closeLinks func()
}

// A linkPort is the proxy that a node's peers dial.
type linkPort struct {
	name, address, target string
	listener              net.Listener
}

func newStage(batch uint64, timeout time.Duration, announce func(string)) *stage {
	random := rand.New(rand.NewPCG(batch, 0))
	return &stage{
		scene:     scenes[batch%uint64(len(scenes))],
		workers:   pick(random, 1, 2, 3),
		linkDelay: pick(random, 0, 0, 20*time.Millisecond, 75*time.Millisecond),
		reloads:   pick(random, false, true),
		random:    random, timeout: timeout, announce: announce, closeLinks: func() {},
	}
}

func pick[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

// pickMagnitude draws a number from lo to hi, with the same probability for each order of magnitude.
func pickMagnitude(random *rand.Rand, lo, hi int) int {
	return int(float64(lo) * math.Pow(float64(hi)/float64(lo), random.Float64()))
}

func (s *stage) String() string {
	return fmt.Sprintf("%s, workers: %d, link delay: %v", s.name, s.workers, s.linkDelay)
}

func (s *stage) settings(revision int) string {
	values := strings.NewReplacer("WORKERS", fmt.Sprint(s.workers), "BUFFER", cmp.Or(s.bufferSize, "64MiB"),
		"REVISION", fmt.Sprint(revision))
	return values.Replace(randomNodeConfig)
}

func (s *stage) start(ctx context.Context, launcher *clusterLauncher) (err error) {
	s.cluster, err = launcher.startCustomCluster(ctx, stageNodes, func(cfg *systems.Config) error {
		system, err := systems.Load("kleeblatt-tcp")
		if err != nil {
			return err
		}
		system.Command[slices.Index(system.Command, "--link")+1] = hiddenLinkAddress
		s.dir = cfg.Dir
		cfg.System = system
		cfg.Flags = []string{"--advertise", "{host}"}
		cfg.Settings = s.settings(0)
		cfg.Timeout = s.timeout
		cfg.Await = s.connectNodes
		return nil
	})
	return err
}

// connectNodes starts the proxies on the links, and waits until the nodes reach each other.
func (s *stage) connectNodes(ctx context.Context, cluster *systems.Cluster) error {
	s.closeLinks() // of an earlier attempt
	delaying, stopDelays := context.WithCancel(context.Background())
	s.links = faultproxy.New(faultproxy.ReadLinkDialer)
	s.closeLinks = func() {
		stopDelays()
		s.links.Close()
	}
	for node := range stageNodes {
		target := cluster.Fill(node, hiddenLinkAddress)
		if s.linkDelay > 0 {
			delay, err := degrade.Listen(degrade.Options{
				Profile: degrade.Profile{Delay: s.linkDelay},
				Pairs:   []degrade.Pair{{Listen: "127.0.0.1:0", To: target}},
			})
			if err != nil {
				return err
			}
			go delay.Serve(delaying)
			target = delay.Addr(0)
		}
		s.linkPorts[node] = linkPort{
			name:    cluster.Fill(node, "n{i}"),
			address: cluster.Fill(node, "{host}:{link}"),
			target:  target,
		}
		if err := s.openLinkPort(node); err != nil {
			return err
		}
	}
	return systems.AwaitMesh(ctx, cluster)
}

func (s *stage) openLinkPort(node int) (err error) {
	port := &s.linkPorts[node]
	port.listener, err = net.Listen("tcp", port.address)
	if err == nil {
		s.links.Add(port.listener, port.name, port.target)
	}
	return err
}

func (s *stage) close() {
	if s.cluster != nil {
		s.cluster.Kill()
		s.cluster.Stop()
	}
	s.closeLinks()
}

// play plays the scene, and returns when the cluster is healthy again.
func (s *stage) play(ctx context.Context) error {
	s.pause(ctx)
	if s.reloads {
		if err := s.reloadAll(); err != nil {
			return err
		}
	}
	if s.fault == nil {
		return nil
	}
	return s.fault(s, ctx)
}

// pause waits for 1 to 4 s, or until ctx ends.
func (s *stage) pause(ctx context.Context) {
	task.Pause(ctx, time.Duration(1000+s.random.IntN(3000))*time.Millisecond)
}

// reloadAll changes a rule of the pages' role, so that the nodes review their subscriptions.
func (s *stage) reloadAll() error {
	s.announce("the nodes reload their configuration")
	for node := range stageNodes {
		if err := os.WriteFile(s.cluster.Fill(node, "{dir}/"+systems.SettingsFile), []byte(s.settings(1)),
			0o600); err != nil {
			return err
		}
	}
	for _, pid := range s.cluster.PIDs() {
		process, err := os.FindProcess(pid)
		if err != nil {
			return err
		}
		if err := errors.Join(process.Signal(syscall.SIGHUP), process.Release()); err != nil {
			return err
		}
	}
	return nil
}

func (s *stage) restartAll(ctx context.Context) error {
	s.announce(restartBegins)
	for _, node := range s.random.Perm(stageNodes) {
		s.announce(fmt.Sprintf("the node of URL %d shuts down", node+1))
		s.cluster.End(node, syscall.SIGTERM, s.timeout)
		if err := s.cluster.Restart(node); err != nil {
			return err
		}
		if err := s.awaitMesh(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (s *stage) killOne(ctx context.Context) error {
	return s.outage(ctx, func(node int) error {
		s.linkPorts[node].listener.Close() // the peers recognize a crash by their refused dials
		s.cluster.End(node, syscall.SIGKILL, s.timeout)
		s.pause(ctx)
		return errors.Join(s.cluster.Restart(node), s.openLinkPort(node))
	})
}

func (s *stage) suspendOne(ctx context.Context) error {
	return s.outage(ctx, func(node int) error {
		if err := s.cluster.Pause(node); err != nil {
			return err
		}
		s.pause(ctx)
		return s.cluster.Resume(node)
	})
}

// separateTwo stalls the link between two nodes, which the third then relays.
func (s *stage) separateTwo(ctx context.Context) error {
	return s.partition(ctx, func(p faultproxy.Path, third string) bool { return p.From != third && p.To != third })
}

func (s *stage) cutOffOne(ctx context.Context) error {
	return s.partition(ctx, func(p faultproxy.Path, node string) bool { return p.From == node || p.To == node })
}

// cutOffOneDirection stalls either what a node sends, or what it receives.
func (s *stage) cutOffOneDirection(ctx context.Context) error {
	isOutgoing := pick(s.random, false, true)
	return s.partition(ctx, func(p faultproxy.Path, node string) bool {
		return (isOutgoing && p.From == node) || (!isOutgoing && p.To == node)
	})
}

// partition stalls some paths for 2 to 8 s. Clients start to leave a cut-off node after about 2 s,
// so some partitions end during their move.
func (s *stage) partition(ctx context.Context, stalls func(p faultproxy.Path, node string) bool) error {
	return s.outage(ctx, func(node int) error {
		lift := s.links.Stall(func(p faultproxy.Path) bool { return stalls(p, s.linkPorts[node].name) })
		s.pause(ctx)
		s.pause(ctx)
		lift()
		return nil
	})
}

// outage applies a fault with a random node, and waits until the cluster has recovered.
func (s *stage) outage(ctx context.Context, fault func(node int) error) error {
	node := s.random.IntN(stageNodes)
	s.announce(outageBegins)
	s.announce(fmt.Sprintf("%s: URL %d", s.name, node+1))
	defer s.announce(outageEnds)
	if err := fault(node); err != nil {
		return err
	}
	return s.awaitMesh(ctx)
}

func (s *stage) awaitMesh(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	return systems.AwaitMesh(ctx, s.cluster)
}

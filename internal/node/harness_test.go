package node

import (
	"flag"
	"fmt"
	"log/slog"
	"os"
	"runtime/debug"
	"sync"
	"testing"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/platform"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/worker"

	"go.uber.org/goleak"
	"kleeblatt/transport/link"
)

// patience is the timeout for events that must happen. No test measures time with it.
const patience = time.Minute

// soonAlone shortens the join timeout, for tests in which the seed never responds.
var soonAlone = embedderSettings{joinTimeout: 2 * time.Second}

// reduced reports whether the tests use smaller workloads.
func reduced() bool { return raced || testing.Short() }

func TestMain(m *testing.M) {
	flag.Parse()
	if f := flag.Lookup("test.parallel"); f.Value.String() == f.DefValue {
		parallel := 12 // most tests wait for timers
		if raced {
			parallel = 5 // under the race detector, they are CPU-bound
		}
		f.Value.Set(fmt.Sprint(platform.LimitParallel(parallel)))
	}
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(400) // the tests need little memory
	}
	code := m.Run()
	shared.Range(func(_, c any) bool {
		for _, n := range c.(*sharedNodes).start() {
			n.Close()
		}
		return true
	})
	if code == 0 {
		err := goleak.Find()
		for range 10 { // memberlist's shutdown does not wait for a probe in flight
			if err != nil {
				err = goleak.Find()
			}
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}
	os.Exit(code)
}

// shared holds a three-node cluster for each worker count. Tests use a cluster one at a time,
// because some check for leftover state or count frames.
var shared sync.Map

type sharedNodes struct {
	start func() []*Node
	used  sync.Mutex
}

// sharedCluster reserves a shared cluster until the test ends. The test runs in parallel with those
// that have their own clusters.
func sharedCluster(t *testing.T, workers int) []*Node {
	t.Helper()
	t.Parallel()
	c, _ := shared.LoadOrStore(workers, &sharedNodes{start: sync.OnceValue(func() []*Node {
		var nodes []*Node
		for i := range 3 {
			words := []string{"--name", fmt.Sprintf("n%d", i+1), "--workers", fmt.Sprint(workers)}
			if i > 0 {
				words = append(words, "--join", nodes[0].GossipAddr())
			}
			n, err := launch(slog.New(slog.DiscardHandler), embedderSettings{}, words...)
			if err != nil {
				t.Error(err)
				break
			}
			nodes = append(nodes, n)
		}
		return nodes
	})})
	x := c.(*sharedNodes)
	x.used.Lock()
	t.Cleanup(x.used.Unlock)
	nodes := x.start()
	if len(nodes) < 3 {
		t.Fatal("the shared cluster failed to start")
	}
	settle(t, nodes...)
	return nodes
}

// launch starts a node on free ports.
func launch(log *slog.Logger, h embedderSettings, words ...string) (*Node, error) {
	cfg, err := config.Parse(append([]string{
		"--listen", "rs://127.0.0.1:0", "--admin", "off", "--gossip", "127.0.0.1:0", "--link", "127.0.0.1:0",
	}, words...))
	if err != nil {
		return nil, err
	}
	return startWith(cfg, log, h)
}

// run starts a node and closes it when the test ends. Its gossip port stays reserved until then,
// because its peers keep probing that port and would otherwise join a node of another test.
func run(t *testing.T, h embedderSettings, words ...string) *Node {
	t.Helper()
	n, err := launch(slog.New(slog.DiscardHandler), h, append([]string{"--gossip", ports.Address(t)}, words...)...)
	if err != nil {
		t.Fatal(err)
	}
	closeAtEnd(t, n)
	// it has no peers to wait for, and its URLs are empty until it is ready
	if len(n.cfg.Join) == 0 && n.cfg.Data == "" {
		if err := n.WaitReady(patience); err != nil {
			t.Fatal(err)
		}
	}
	return n
}

// closeAtEnd closes a node when the test ends, and releases its memory. The testing package keeps
// the cleanup functions of parallel tests until all have ended.
func closeAtEnd(t testing.TB, n *Node) {
	t.Cleanup(func() {
		n.Close()
		n = nil
	})
}

// runCluster starts n1, n2, … and waits until they agree.
func runCluster(t *testing.T, count int, words ...string) []*Node {
	t.Helper()
	var nodes []*Node
	for range count {
		nodes = append(nodes, runNext(t, nodes, words...))
	}
	settle(t, nodes...)
	return nodes
}

func runNext(t *testing.T, nodes []*Node, words ...string) *Node {
	t.Helper()
	words = append([]string{"--name", fmt.Sprintf("n%d", len(nodes)+1), "--workers", "2"}, words...)
	if len(nodes) > 0 {
		words = append(words, "--join", nodes[0].GossipAddr())
	}
	return run(t, embedderSettings{}, words...)
}

// eventually polls until holds returns true, for state that other goroutines change asynchronously.
func eventually(t *testing.T, what string, holds func() bool, nodes ...*Node) {
	t.Helper()
	testutil.Eventually(t, patience, 2*time.Millisecond, what, func() bool {
		if holds() {
			return true
		}
		for _, n := range nodes {
			n.WaitForIteration()
		}
		return false
	})
}

// settle waits until the nodes are ready, reach each other and route by equal tables.
func settle(t *testing.T, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		if err := n.WaitReady(patience); err != nil {
			t.Fatalf("node %s did not become ready: %v", n.name, err)
		}
	}
	eventually(t, "all tables are equal", func() bool { return agree(nodes...) }, nodes...)
}

func agree(nodes ...*Node) bool {
	for _, n := range nodes {
		if n.Reachable() != len(nodes)-1 || n.Digest() != nodes[0].Digest() {
			return false
		}
	}
	return true
}

// stats returns the sum of the counters of the node's workers.
func stats(n *Node) (sum worker.Stats) {
	for _, h := range n.executors {
		h.runAndWait(func() {
			s := h.worker.Stats()
			sum.Sessions += s.Sessions
			sum.Subscriptions += s.Subscriptions
			sum.Registrations += s.Registrations
			sum.CallsPending += s.CallsPending
			sum.InvocationsPending += s.InvocationsPending
			sum.EventsDropped += s.EventsDropped
			sum.UnreadDropped += s.UnreadDropped
			sum.SlowClosed += s.SlowClosed
			sum.Pauses += s.Pauses
			sum.Violations += s.Violations
			sum.BadFrames += s.BadFrames
			sum.Published += s.Published
		})
	}
	return sum
}

type linkReport struct {
	link.Stats
	Up        bool
	Suspected uint64
}

// linkTo returns n's counters for its link to other.
func linkTo(n, other *Node) linkReport {
	for _, p := range n.collectTelemetry().Cluster.Peers {
		if p.Name == other.name {
			return linkReport{p.Stats, p.Up, p.Suspected}
		}
	}
	return linkReport{}
}

// configFile writes a temporary configuration file and returns its path.
func configFile(t *testing.T, text string) string {
	return testutil.TempFile(t, "k.yaml", text)
}

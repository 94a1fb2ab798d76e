package bench

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"kleeblatt/internal/client"
	"kleeblatt/internal/node"
	"kleeblatt/internal/node/nodetest"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// patience limits every wait. Only a failing test reaches it.
const patience = 60 * time.Second

// startNode runs a node in this process. It joins the cluster at the gossip addresses in join, if
// there are any.
func startNode(t *testing.T, join ...string) *node.Node {
	t.Helper()
	words := []string{
		"--listen", "ws://127.0.0.1:0/ws", "--admin", "off", "--gossip", "127.0.0.1:0", "--link", "127.0.0.1:0",
		"--workers", "2",
	}
	for _, j := range join {
		words = append(words, "--join", j)
	}
	n := nodetest.Start(t, words...)
	return n
}

// short returns the configuration of a short run.
func short(flow string, urls ...string) Config {
	return Config{
		Flow: flow, Client: client.Config{URLs: urls, Serializer: wamp.MsgPack}, Warmup: 50 * time.Millisecond,
		Duration: testutil.Workload[time.Duration](200, 50) * time.Millisecond,
		Senders:  2, Receivers: 3, Topics: 1, Sessions: 20, Concurrency: 4, PayloadBytes: 64, InFlight: 8,
	}
}

func mustRun(t *testing.T, cfg Config) *Report {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()

	// On a busy machine, the messages of the warm-up can outlast a short measurement.
	rep, err := Run(ctx, cfg)
	for err == nil && rep.Clean() && rep.Sent == 0 && cfg.Duration < time.Second {
		cfg.Duration *= 4
		rep, err = Run(ctx, cfg)
	}

	if err != nil {
		t.Fatal(err)
	}
	if !rep.Clean() || rep.Problem != "" || rep.Sent == 0 {
		t.Fatalf("the benchmark reported %+v, want a clean run that sent messages", rep)
	}
	return rep
}

func TestPubSub(t *testing.T) {
	url := startNode(t).URLs()[0]
	raw := strings.TrimSuffix(strings.Replace(url, "ws://", "rs://", 1), "/ws")
	for name, change := range map[string]func(*Config){
		"closed": func(*Config) {},
		"one": func(c *Config) {
			c.InFlight = 1
			c.Senders = 1
			c.Receivers = 1
		},
		"pairs": func(c *Config) {
			c.Topics = 2
			c.Receivers = 2
		},
		"uneven": func(c *Config) {
			c.Topics = 2
			c.Senders = 3
			c.Receivers = 5
		},
		"acknowledged": func(c *Config) { c.Acknowledge = true },
		"keep, once": func(c *Config) {
			c.Acknowledge = true
			c.KeptSubscriptions = true
			c.Once = true
		},
		"nobody": func(c *Config) {
			c.Acknowledge = true
			c.Receivers = 0
		},
		"open": func(c *Config) { c.Rate = 500 },
		"open, acks": func(c *Config) {
			c.Rate = 500
			c.Acknowledge = true
		},
		"json": func(c *Config) { c.Client.Serializer = wamp.JSON },
		"cbor, raw": func(c *Config) {
			c.Client.Serializer = wamp.CBOR
			c.Client.URLs = []string{raw}
		},
		"large": func(c *Config) {
			c.PayloadBytes = 200_000
			c.InFlight = 2
		},
		"smallest": func(c *Config) { c.PayloadBytes = MinPayloadBytes },
	} {
		t.Run(name, func(t *testing.T) {
			cfg := short(PubSub, url)
			change(&cfg)
			rep := mustRun(t, cfg)
			audience := uint64(cfg.Receivers)
			if cfg.Topics == 1 && rep.Received != audience*rep.Sent {
				t.Errorf("%d publications reached %d subscribers %d times", rep.Sent, audience, rep.Received)
			}
			if cfg.Acknowledge != (rep.Second != nil) {
				t.Errorf("latencies of acknowledgements: %+v", rep.Second)
			}
		})
	}
}

// TestPubSubAcrossNodes checks that no event is missed with publishers and subscribers on different
// nodes, although subscriptions take time to replicate.
func TestPubSubAcrossNodes(t *testing.T) {
	a := startNode(t)
	b := startNode(t, a.GossipAddr())
	cfg := short(PubSub, a.URLs()[0])
	cfg.ReceiverURLs = b.URLs()
	mustRun(t, cfg)
	cfg.Flow = RPC
	cfg.Senders = 4
	mustRun(t, cfg)
	cfg = short(Idle, a.URLs()[0], b.URLs()[0])
	mustRun(t, cfg)
}

func TestRPC(t *testing.T) {
	url := startNode(t).URLs()[0]
	for name, change := range map[string]func(*Config){
		"closed": func(*Config) {},
		"shared": func(c *Config) {
			c.SharedRegistration = true
			c.Receivers = 3
		},
		"open": func(c *Config) { c.Rate = 500 },
	} {
		t.Run(name, func(t *testing.T) {
			cfg := short(RPC, url)
			cfg.Receivers = 2
			change(&cfg)
			rep := mustRun(t, cfg)
			if rep.Sent != rep.Received {
				t.Errorf("%d calls, %d results", rep.Sent, rep.Received)
			}
		})
	}
}

func TestConnect(t *testing.T) {
	n := startNode(t)
	cfg := short(Connect, n.URLs()...)
	mustRun(t, cfg)
	cfg.Rate = 100
	mustRun(t, cfg)
}

func TestIdle(t *testing.T) {
	n := startNode(t)
	rep := mustRun(t, short(Idle, n.URLs()...))
	if rep.Sessions != 20 || rep.Received != 20 || rep.Second == nil || rep.Second.Count != 20 ||
		rep.Latency.Count != 20 {
		t.Errorf("the idle flow reported %+v, want 20 sessions, deliveries and samples of each latency", rep)
	}
}

// TestLostSession checks that the run ends when the router disconnects, and that the report shows
// it.
func TestLostSession(t *testing.T) {
	n := startNode(t)
	cfg := short(PubSub, n.URLs()...)
	cfg.Duration = patience
	var once atomic.Bool
	cfg.ProgressInterval = time.Millisecond
	closed := make(chan struct{})
	cfg.Progress = func(p Progress) {
		if p.Received > 0 && once.CompareAndSwap(false, true) {
			go func() {
				n.Close()
				close(closed)
			}()
		}
	}
	rep, err := Run(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	<-closed
	if rep.Clean() || rep.LostSessions == 0 || !strings.Contains(rep.Problem, "was lost") {
		t.Errorf("after the node closed, the benchmark reported %+v, want lost sessions as its problem", rep)
	}
}

// TestInterrupted checks that an interrupted run reports its measurements so far.
func TestInterrupted(t *testing.T) {
	n := startNode(t)
	cfg := short(PubSub, n.URLs()...)
	cfg.Duration = patience
	cfg.ProgressInterval = time.Millisecond
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	cfg.Progress = func(p Progress) {
		if p.P50 > 0 {
			cancel()
		}
	}
	rep, err := Run(ctx, cfg)
	if err != nil {
		t.Fatal(err)
	}
	if !rep.Clean() || rep.Received == 0 || rep.Latency.Count == 0 || rep.ReceivedRate <= 0 {
		t.Errorf("the interrupted benchmark reported %+v, want a clean run with deliveries, latencies and a rate", rep)
	}
}

func TestUnreachable(t *testing.T) {
	for _, flow := range []string{PubSub, RPC, Connect, Idle} {
		cfg := short(flow, "unix:///nonexistent/socket")
		cfg.Receivers = 2
		if _, err := Run(t.Context(), cfg); err == nil {
			t.Errorf("%s succeeded without a router", flow)
		}
	}
}

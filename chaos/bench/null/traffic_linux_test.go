package null

import (
	"context"
	"testing"
	"time"

	"go.uber.org/goleak"

	"kleeblatt/internal/client"
	"kleeblatt/internal/client/bench"
	"kleeblatt/internal/wamp"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testTimeout bounds the wait for expected events. Only a failing test reaches
// it.
const testTimeout = 60 * time.Second

func start(t *testing.T) *Router {
	t.Helper()
	r, err := Listen("ws://127.0.0.1:0/ws")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- r.Serve(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return r
}

// kleeblatt's load generator can run each of its flows against the null router,
// without losses, duplicates or reordering.
func TestTraffic(t *testing.T) {
	for name, change := range map[string]func(*bench.Config){
		"fan-out": func(*bench.Config) {},
		"large": func(c *bench.Config) {
			c.PayloadBytes = 400_000
			c.InFlight = 8
		},
		"pairs": func(c *bench.Config) {
			c.Topics = 3
			c.Senders = 3
			c.Receivers = 3
		},
		"acknowledged": func(c *bench.Config) { c.Acknowledge = true },
		"unheard": func(c *bench.Config) {
			c.Acknowledge = true
			c.Receivers = 0
		},
		"paced": func(c *bench.Config) { c.Rate = 500 },
		"calls": func(c *bench.Config) {
			c.Flow = bench.RPC
			c.Senders = 5
		},
		"shared calls": func(c *bench.Config) {
			c.Flow = bench.RPC
			c.SharedRegistration = true
		},
		"connect": func(c *bench.Config) { c.Flow = bench.Connect },
		"idle":    func(c *bench.Config) { c.Flow = bench.Idle },
	} {
		t.Run(name, func(t *testing.T) {
			cfg := bench.Config{
				Flow: bench.PubSub, Client: client.Config{URLs: []string{start(t).URL()}, Serializer: wamp.MsgPack},
				Duration: 100 * time.Millisecond, Warmup: 20 * time.Millisecond, Senders: 2, Receivers: 3, Topics: 1,
				Sessions: 50, Concurrency: 4, PayloadBytes: 128, InFlight: 16,
			}
			change(&cfg)
			ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
			defer cancel()
			for { // on a busy machine, double the duration until messages get through
				rep, err := bench.Run(ctx, cfg)
				if err != nil {
					t.Fatal(err)
				}
				if !rep.Clean() {
					t.Errorf("the benchmark reported %+v, want a clean run", rep)
				}
				if rep.Sent > 0 && (rep.Received > 0 || cfg.Receivers == 0) {
					return
				}
				cfg.Duration *= 2
			}
		})
	}
}

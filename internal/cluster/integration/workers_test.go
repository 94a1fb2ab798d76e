package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp/codec"
)

func sendFormatted(w *simtest.World, c *simtest.Client, format string, args ...any) {
	m, err := codec.FromJSON(nil, simtest.Serializer, fmt.Appendf(nil, format, args...))
	if err != nil {
		w.T.Fatal(err)
	}
	c.Send(m)
	w.Advance(10 * time.Millisecond)
}

func TestOnePublisherUsesTheReplayBudgetOfAllWorkers(t *testing.T) {
	t.Parallel()
	const workers, budget = 8, 512 << 10
	w := simtest.NewWorld(t, 1)
	w.Configure = func(c *simnode.Config) {
		c.Config = func(c *config.Config) { c.Limits.KeptBytes = budget }
	}
	w.StartCluster(workers, "a", "b", "c")
	w.Advance(2 * time.Second)
	sendFormatted(w, w.Join(w.Nodes[1], 1), `[32,1,{"x_keep":true},"room"]`)
	for worker := 1; worker <= 3; worker++ {
		publisher := w.Join(w.Nodes[0], worker)
		for range 150 {
			sendFormatted(w, publisher, `[16,1,{},"room",[%q]]`, strings.Repeat("x", 4000))
		}
		for _, n := range w.Nodes {
			used := 0
			for _, stats := range n.SampleWithWorkers().Workers {
				used += stats.Store.Bytes
			}
			if used < budget*3/4 || used > budget {
				t.Errorf("after publisher %d, node %s uses %d of %d bytes", worker, n.Name(), used, budget)
			}
		}
	}
}

func TestNewestDelaysEventsWithManyWorkers(t *testing.T) {
	t.Parallel()
	const topics = 9
	w := simtest.NewWorld(t, 1)
	w.Configure = func(c *simnode.Config) {
		c.Config = func(c *config.Config) { c.Limits.OutboxTotalBytes = 32 << 20 }
	}
	w.StartCluster(64, "a")
	subscriber := w.Join(w.Nodes[0], 1)
	publisher := w.Join(w.Nodes[0], 2)
	sendFormatted(w, subscriber, `[32,1,{"match":"prefix","x_newest":60000},"gauge"]`)
	received := 0
	subscriber.OnEvent(func(*codec.Message) { received++ })
	for i := range 2 * topics {
		sendFormatted(w, publisher, `[16,1,{},"gauge.%d",[%q]]`, i%topics, strings.Repeat("x", 100_000))
	}
	if received != topics {
		t.Errorf("%d events of %d topics arrived in one interval", received, topics)
	}
}

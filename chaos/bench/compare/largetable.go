package compare

import (
	"context"
	"fmt"
	"os"
	"syscall"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/wamp"
)

const (
	largeTable = 1_000_000 // subscriptions
	// tableBytes is a node's estimate of the size of the whole cluster's tables.
	tableBytes = "kleeblatt_budget_used_bytes"
	// ownSeed is a seed file with only the node itself, which then starts without waiting for a
	// peer.
	ownSeed = "{host}:{gossip}\n"
)

// fillTable subscribes clients at a node to n distinct topics.
func (p startedProgram) fillTable(ctx context.Context, node, n int) error {
	at, err := p.clientsAt(node, wamp.MsgPack, false)
	if err != nil {
		return err
	}
	_, err = at.openMany(ctx, (n+perHolder-1)/perHolder, func(i int, b *client.BareSession) error {
		first := i * perHolder
		return subscribePipelined(b, min(perHolder, n-first), func(k int) (string, wamp.Match) {
			return fmt.Sprint("compare.topic.", first+k), wamp.Exact
		})
	})
	return err
}

// largePeer gives the second of two separate nodes a million distinct subscriptions. It returns the
// delay of events at the first node while the second joins it, the delay from the second's crash
// until its entries are dropped, and the second's live heap per subscription in bytes.
func (t *trial) largePeer(ctx context.Context) ([]float64, error) {
	c, err := t.launch(ctx, setup{
		nodes: 2, apart: true, files: map[string]string{"seeds": ownSeed},
		flags: []string{"--join", "file:{dir}/seeds", "--leave-grace", "1s", "--retain", "2s"},
	})
	if err != nil {
		return nil, err
	}
	heap := func() (float64, error) { return systems.Metric(ctx, c.Cluster, 1, "go_memstats_alloc_bytes") }
	n := t.scaled(largeTable)
	grown, err := c.process(1).grownBy(ctx, heap, func() error { return c.fillTable(ctx, 1, n) })
	if err != nil {
		return nil, err
	}
	size, err := systems.Metric(ctx, c.Cluster, 1, tableBytes)
	if err != nil {
		return nil, err
	}
	await := func(metric string, reached func(float64) bool) error {
		if err := systems.AwaitMetric(ctx, c.Cluster, 0, metric, reached); err != nil {
			return err
		}
		return c.process(0).awaitIdle(ctx)
	}
	joins, err := c.longestDelay(ctx, func() error {
		if err := os.WriteFile(c.Fill(1, "{dir}/seeds"), []byte(c.Fill(0, ownSeed)), 0o644); err != nil {
			return err
		}
		if err := await(`kleeblatt_nodes{state="reachable"}`, func(n float64) bool { return n == 1 }); err != nil {
			return err
		}
		// a peer's entries are smaller than a node's own
		return await(tableBytes, func(n float64) bool { return n > size/2 })
	})
	if err != nil {
		return nil, err
	}
	dies, err := c.longestDelay(ctx, func() error {
		c.End(1, syscall.SIGKILL, 0)
		return await(tableBytes, func(n float64) bool { return n < size/20 })
	})
	return []float64{joins, dies, grown / float64(n)}, err
}

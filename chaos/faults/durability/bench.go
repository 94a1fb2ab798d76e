package durability

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/testing/stats"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
)

const (
	storedRetained = 65536
	storedRooms    = 100_000

	// batchSize publications are sent before the publisher waits for the node.
	batchSize = 1000

	speedTime = 2 * time.Second
	// A neighbor sends a batch at this interval while another realm is measured.
	neighborInterval = 200 * time.Millisecond

	benchSettings = `realms:
  plant: {retain_for: 30d}
  volatile: {durable: no, retain_for: 30d}
  other: {durable: no, retain_for: 30d}
history: ["plant,room.,match=prefix,per_topic=10"]
limits: {rate: 0}
`
)

// populate publishes one event to each topic.
func (c cluster) populate(ctx context.Context, realm, prefix string, topics int, retain bool) error {
	p, err := c.newPublisher(ctx, realm, prefix, topics, retain)
	if err != nil {
		return err
	}
	defer p.Close()
	for err == nil && p.sent < topics {
		err = p.batch(min(batchSize, topics-p.sent))
	}
	return err
}

// Startup measures how long nodes with a large store need from the start of their processes until
// all are ready.
func Startup(ctx context.Context, cfg Config) error {
	c, err := startCluster(ctx, cfg, benchSettings)
	if err != nil {
		return err
	}
	defer c.Stop()
	if err := errors.Join(c.populate(ctx, durableRealm, "state.", storedRetained, true),
		c.populate(ctx, durableRealm, "room.", storedRooms, false)); err != nil {
		return err
	}
	var wall, cpu []float64
	for range cfg.Rounds {
		if err := c.awaitPopulated(ctx); err != nil {
			return err
		}
		c.shutDown()
		began := time.Now()
		used := c.CPUs()
		if err := c.restart(ctx); err != nil {
			return err
		}
		wall = append(wall, time.Since(began).Seconds())
		cpu = append(cpu, (c.CPUs()-used).Seconds()/float64(cfg.Nodes))
	}
	if err := c.awaitPopulated(ctx); err != nil {
		return err
	}
	size, err := systems.Metric(ctx, c.Cluster, 0, "kleeblatt_store_bytes")
	fmt.Fprintf(
		cfg.Out,
		"%d retained events and %d topic histories, a store of %.0f MiB: ready after %.2f s and %.2f CPU-seconds per node "+
			"(median of %d starts, slowest %.2f s)\n",
		storedRetained,
		storedRooms,
		size/(1<<20),
		stats.Median(wall),
		stats.Median(cpu),
		cfg.Rounds,
		slices.Max(wall),
	)
	return err
}

// awaitPopulated waits until the nodes have and have committed everything that Startup has
// published.
func (c cluster) awaitPopulated(ctx context.Context) error {
	return errors.Join(eventually(ctx, func(ctx context.Context) error {
		copies := 0.0
		for node := range c.URLs {
			retained, err1 := systems.Metric(ctx, c.Cluster, node, "kleeblatt_retained_events")
			topics, err2 := systems.Metric(ctx, c.Cluster, node, "kleeblatt_history_topics")
			if err := errors.Join(err1, err2); err != nil {
				return err
			}
			copies += topics
			if retained != storedRetained {
				return fmt.Errorf("node %d has %v retained events, want %d", node, retained, storedRetained)
			}
		}
		if want := storedRooms * min(2, len(c.URLs)); int(copies) != want {
			return fmt.Errorf("the nodes hold %v copies of topic histories, want %d", copies, want)
		}
		return nil
	}), c.awaitCommitted(ctx))
}

// Speed compares the rate of retained publications with and without durability. It alternates
// between the two on the same nodes.
func Speed(ctx context.Context, cfg Config) error {
	c, err := startCluster(ctx, cfg, benchSettings)
	if err != nil {
		return err
	}
	defer c.Stop()
	const few, many = 100, 50_000
	for _, realm := range []string{"volatile", durableRealm} {
		if err := c.populate(ctx, realm, "state.", many, true); err != nil {
			return err
		}
	}
	fmt.Fprintf(cfg.Out, "%-36s %12s %12s %6s %10s\n",
		"retained publications per second", "not durable", "durable", "ratio", "CPU ratio")
	for _, row := range []struct {
		name     string
		topics   int
		neighbor bool
	}{{"100 topics", few, false}, {"50,000 topics", many, false}, {"another realm, next to 5,000/s", few, true}} {
		var rates, perCPU [2][]float64
		for range cfg.Rounds {
			for i, realm := range []string{"volatile", durableRealm} {
				stop := func() error { return nil }
				if row.neighbor {
					stop, err = c.startNeighbor(ctx, realm, many)
					if err != nil {
						return err
					}
					realm = "other"
				}
				rate, efficiency, err := c.measure(ctx, realm, row.topics, stop)
				if err != nil {
					return err
				}
				rates[i], perCPU[i] = append(rates[i], rate), append(perCPU[i], efficiency)
			}
		}
		without := stats.Median(rates[0])
		with := stats.Median(rates[1])
		fmt.Fprintf(cfg.Out, "%-36s %12.0f %12.0f %6.2f %10.2f\n",
			row.name, without, with, with/without, stats.Median(perCPU[1])/stats.Median(perCPU[0]))
	}
	return nil
}

// measure retains events as fast as possible, and then calls done. It returns the publications per
// second, and per CPU-second of the nodes including their last commit.
func (c cluster) measure(
	ctx context.Context,
	realm string,
	topics int,
	done func() error,
) (rate, perCPU float64, err error) {
	p, err := c.newPublisher(ctx, realm, "state.", topics, true)
	if err != nil {
		return 0, 0, errors.Join(err, done())
	}
	defer p.Close()
	began := time.Now()
	used := c.CPUs()
	for err == nil && ctx.Err() == nil && time.Since(began) < speedTime {
		err = p.batch(batchSize)
	}
	rate = float64(p.sent) / time.Since(began).Seconds()
	err = errors.Join(err, done(), c.awaitCommitted(ctx))
	return rate, float64(p.sent) / (c.CPUs() - used).Seconds(), err
}

// startNeighbor retains events in a realm at a fixed rate until stop is called.
func (c cluster) startNeighbor(ctx context.Context, realm string, topics int) (stop func() error, err error) {
	p, err := c.newPublisher(ctx, realm, "state.", topics, true)
	if err != nil {
		return nil, err
	}
	running, cancel := context.WithCancel(ctx)
	result := make(chan error)
	go func() {
		var err error
		for next := time.Now(); err == nil &&
			task.Pause(running, time.Until(next)) == nil; next = next.Add(neighborInterval) {
			err = p.batch(batchSize)
		}
		p.Close()
		result <- err
	}()
	return func() error {
		cancel()
		return <-result
	}, nil
}

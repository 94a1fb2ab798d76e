package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"time"

	"kleeblatt/chaos/faults/netlab"
	"kleeblatt/internal/testing/netns"
	"kleeblatt/internal/testing/stats"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/testing/testbed"
)

const (
	slowNode = nodeCount - 1

	// The operations run from the start of the fault, and count after noticeTime.
	noticeTime       = 10 * time.Second
	slowNodeTime     = 30 * time.Second
	attemptInterval  = 50 * time.Millisecond
	attemptsPerFault = int((noticeTime + slowNodeTime) / attemptInterval)
	attemptTimeout   = 5 * time.Second

	goalP99            = time.Second
	goalFailurePercent = 1

	feedTopics     = 4
	feedEventBytes = 25_000 // one per attemptInterval makes 500 KB/s
	roomCount      = 200
)

// nodeFault slows the last node down until ctx ends.
type nodeFault struct {
	title  string
	inject func(ctx context.Context, nodes *systems.Cluster) error
}

var nodeFaults = []nodeFault{
	{"has a line of 2 Mbit/s", func(ctx context.Context, _ *systems.Cluster) error {
		if err := changeQdisc("add", "tbf rate 2mbit burst 16k limit 40k"); err != nil {
			return err
		}
		<-ctx.Done()
		return changeQdisc("del", "")
	}},
	{"runs for 0.5 s of every 3 s", func(ctx context.Context, nodes *systems.Cluster) (err error) {
		for ctx.Err() == nil && err == nil {
			err = nodes.Pause(slowNode)
			task.Pause(ctx, 2500*time.Millisecond)
			err = errors.Join(err, nodes.Resume(slowNode))
			task.Pause(ctx, 500*time.Millisecond)
		}
		return err
	}},
}

func changeQdisc(verb, qdisc string) error {
	args := strings.Fields("qdisc " + verb + " dev " + netns.Port(slowNode) + " root " + qdisc)
	if output, err := exec.Command("tc", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("tc: %w: %s", err, output)
	}
	return nil
}

// nodeOperations are attempted on the two healthy nodes in turn.
var nodeOperations = []struct {
	title   string
	attempt func(ctx context.Context, c nodeClient, n int) error
}{
	{"publication", func(ctx context.Context, c nodeClient, n int) error { return c.publish(ctx, feedTopic(n), "x") }},
	{"shared call", func(ctx context.Context, c nodeClient, _ int) error { return c.call(ctx) }},
	{"room join", func(ctx context.Context, c nodeClient, n int) error { return c.joinRoom(ctx, roomTopic(n)) }},
}

func feedTopic(n int) string { return fmt.Sprint("app.feed.", n%feedTopics) }

func roomTopic(n int) string { return fmt.Sprint("app.room.", n%roomCount) }

// latencies summarizes the attempts of one operation. A failed attempt counts as attemptTimeout.
type latencies struct {
	p99            time.Duration
	failurePercent float64
}

func (l latencies) String() string {
	return fmt.Sprintf("%.2f s | %.1f %%", l.p99.Seconds(), l.failurePercent)
}

// runSlowNodes starts this program again in new namespaces, where it prints the manual's table.
func runSlowNodes(binary, natsServer string) error {
	ctx, stop := netlab.Interrupted()
	defer stop()

	if netlab.Inside() {
		return reportSlowNodes(ctx, &initCluster{binary: binary}, &jetStreamCluster{binary: natsServer})
	}

	status, err := netlab.Enter(ctx, os.Stdout, os.Stderr)
	if err == nil && status != 0 {
		err = errors.New("the run has failed")
	}
	return err
}

func reportSlowNodes(ctx context.Context, kleeblatt, nats nodeSystem) error {
	network, err := netlab.NewNetwork(nodeCount)
	if err != nil {
		return err
	}
	if err := netns.Network("").Bypass(slowNode); err != nil {
		return err
	}

	fmt.Println(
		"| one of three nodes | operation | kleeblatt: p99 | failed | NATS: p99 | failed |\n|---|---|---|---|---|---|",
	)
	var missed []error
	for _, fault := range nodeFaults {
		var results [2][]latencies
		for i, system := range []nodeSystem{kleeblatt, nats} {
			err := testbed.WithLogDir("", "kleeblatt-slow-node", func(dir string) (err error) {
				results[i], err = measureNodeFault(ctx, system, fault, network, dir)
				return err
			})
			if err != nil {
				return err
			}
		}

		for i, operation := range nodeOperations {
			own := results[0][i]
			fmt.Printf("| %s | %s | %v | %v |\n", fault.title, operation.title, own, results[1][i])
			if own.p99 >= goalP99 || own.failurePercent >= goalFailurePercent {
				missed = append(missed, fmt.Errorf("a %s misses its goal if a node %s", operation.title, fault.title))
			}
		}
	}
	return errors.Join(missed...)
}

func measureNodeFault(
	ctx context.Context,
	system nodeSystem,
	fault nodeFault,
	network systems.Net,
	dir string,
) ([]latencies, error) {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()

	cfg := testbed.Config{Nodes: nodeCount, Dir: dir, Net: network}
	if err := system.configure(ctx, &cfg); err != nil {
		return nil, err
	}
	nodes, err := testbed.Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	defer nodes.Kill()

	clients, err := connectNodeClients(ctx, system, nodes)
	if err != nil {
		return nil, err
	}

	faultCtx, repair := context.WithCancel(ctx)
	repaired := make(chan error)
	go func() { repaired <- fault.inject(faultCtx, nodes) }()
	results := clients.measure(ctx)
	repair()
	return results, errors.Join(<-repaired, ctx.Err())
}

// nodeClients has the clients of each node: one per operation, and then a backend that serves calls
// and views the feed.
type nodeClients [nodeCount][]nodeClient

func connectNodeClients(ctx context.Context, system nodeSystem, nodes *systems.Cluster) (all nodeClients, _ error) {
	for node := range all {
		for range len(nodeOperations) + 1 {
			c, err := system.connect(ctx, nodes.Fill(node, "{host}:{port}"))
			if err != nil {
				return all, err
			}
			all[node] = append(all[node], c)
		}

		if err := all[node][len(nodeOperations)].serveAndView(ctx); err != nil {
			return all, err
		}
	}

	if err := task.RetryWithin(ctx, time.Minute, time.Second, all[0][0].fillRooms); err != nil {
		return all, fmt.Errorf("filling the rooms: %w", err)
	}
	return all, task.Pause(ctx, time.Second)
}

func (nc nodeClients) measure(ctx context.Context) []latencies {
	// The feed shares its connection with the measured publications of the first node.
	event := strings.Repeat("x", feedEventBytes)
	go attemptSteadily(ctx, func(ctx context.Context, n int) error {
		return nc[0][0].publish(ctx, feedTopic(n), event)
	})
	go attemptSteadily(ctx, func(ctx context.Context, _ int) error { return nc[slowNode][0].call(ctx) })

	results := make([]latencies, len(nodeOperations))
	task.Each(len(results), func(i int) error {
		results[i] = attemptSteadily(ctx, func(ctx context.Context, n int) error {
			return nodeOperations[i].attempt(ctx, nc[n%slowNode][i], n)
		})
		return nil
	})
	return results
}

// attemptSteadily starts attempts at a fixed rate, and times each from when it was due.
func attemptSteadily(ctx context.Context, attempt func(ctx context.Context, n int) error) latencies {
	const firstCounted = int(noticeTime / attemptInterval)
	began := time.Now()
	durations := make([]time.Duration, attemptsPerFault)
	var failures atomic.Int64

	task.Each(attemptsPerFault, func(n int) error {
		due := began.Add(time.Duration(n) * attemptInterval)
		task.Pause(ctx, time.Until(due))
		ctx, cancel := context.WithDeadline(ctx, due.Add(attemptTimeout))
		defer cancel()

		err := attempt(ctx, n)
		durations[n] = time.Since(due)
		if err != nil && n >= firstCounted {
			durations[n] = attemptTimeout
			failures.Add(1)
		}
		return nil
	})

	counted := durations[firstCounted:]
	return latencies{stats.Quantile(counted, 0.99), 100 * float64(failures.Load()) / float64(len(counted))}
}

package histories

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"

	"kleeblatt/chaos/faults/netlab"
	"kleeblatt/internal/testing/child"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/testing/testbed"
)

const (
	// HandoverNodes is the number of nodes that the network passed to Handover must have.
	HandoverNodes = 3
	handoverRooms = 500 // the number of chat rooms; each has 20 messages of 20 kB

	slowLinkQdisc = "tbf rate 100mbit burst 128k latency 20ms"
	// handoverWarning is the start of the message that a node logs if it exits before it has
	// transferred its histories to other nodes. docs/operate/rolling-restarts.md quotes the
	// message.
	handoverWarning = "the handover of the histories is incomplete"
)

// NewHandoverBenchmark returns a benchmark of how stopping nodes transfer their histories to other
// nodes. It restarts all nodes one after another on slow links, and then shuts one down with a
// drain_timeout that is too short for the transfer.
func NewHandoverBenchmark(network *netlab.Network) Benchmark {
	return func(ctx context.Context, t *Trial) error {
		c, err := t.startCluster(ctx, network, HandoverNodes, "drain_timeout: 60s\n")
		if err != nil {
			return err
		}
		defer c.Kill()
		ch := chatContent{roomCount: t.scaledCount(handoverRooms), messagesPerRoom: 20, messageBytes: 20_000}
		if err := ch.publishMessages(ctx, c); err != nil {
			return err
		}
		c.awaitIdle(ctx)

		cpuAtStart := c.CPUs()
		began := time.Now()
		if err := withSlowLinks(func() error {
			return c.restartAllWithConfig(ctx, "drain_timeout: 1s\n")
		}); err != nil {
			return err
		}
		t.recordMeasurement("rolling restart: seconds", time.Since(began).Seconds())
		t.recordMeasurement("rolling restart: CPU-seconds of the nodes", (c.CPUs() - cpuAtStart).Seconds())
		t.recordErrorCount("rolling restart: warnings", c.countHandoverWarnings())
		reads, err := ch.readAllHistories(ctx, c)
		if err != nil {
			return err
		}
		reads.recordInTrial(t, "rolling restart", false)

		warningsBefore := c.countHandoverWarnings()
		err = withSlowLinks(func() error {
			c.End(0, syscall.SIGTERM, nodeWaitTimeout)
			return nil
		})
		t.recordErrorCount("short timeout: exits without a warning", 1-min(1, c.countHandoverWarnings()-warningsBefore))
		return err
	}
}

// restartAllWithConfig appends the given text to the base configuration and restarts the nodes one
// after another. Each node still shuts down under its old configuration.
func (c cluster) restartAllWithConfig(ctx context.Context, extraConfig string) error {
	for node := range c.URLs {
		if err := os.WriteFile(c.Fill(node, "{dir}/"+testbed.SettingsFile), []byte(baseConfigYAML+extraConfig),
			0o600); err != nil {
			return err
		}
		if err := c.restart(ctx, node, func() {}); err != nil {
			return err
		}
	}
	return nil
}

// countHandoverWarnings counts, in the logs of all nodes, the warnings that a stopping node did not
// transfer all its histories.
func (c cluster) countHandoverWarnings() int { return testbed.CountInLogs(c.Cluster, handoverWarning) }

// readAllHistories reads the history of every chat room and counts the reads that were incomplete,
// failed or wrong. It uses one client per node, and each client subscribes to one room at a time.
func (ch chatContent) readAllHistories(ctx context.Context, c cluster) (reads faultyReadCounts, err error) {
	ctx, cancel := context.WithTimeout(ctx, nodeWaitTimeout)
	defer cancel()
	pageClients, err := dialClients(ctx, c.URLs, len(c.URLs))
	if err != nil {
		return reads, err
	}
	defer task.CloseAll(pageClients)
	subscriptions := make([]*roomSubscription, ch.roomCount)
	task.Parallel(ch.roomCount, len(pageClients), func(room int) error {
		subscriptions[room] = openRoom(ctx, pageClients[room%len(pageClients)], room)
		return nil
	})
	reads.awaitAndCount(ctx, subscriptions, ch.messagesPerRoom)
	return reads, nil
}

// withSlowLinks calls f while each node's link is slow in both directions.
func withSlowLinks(f func() error) error {
	if err := changeLinkQdiscs("add", slowLinkQdisc); err != nil {
		return err
	}
	return errors.Join(f(), changeLinkQdiscs("delete", ""))
}

// changeLinkQdiscs runs tc to add or delete a queueing discipline at both ends of each node's
// virtual network link. It relies on the device and namespace names that package netlab assigns.
func changeLinkQdiscs(verb, discipline string) error {
	for node := range HandoverNodes {
		for _, end := range []string{"-n n%d qdisc %s dev eth0 root %s", "qdisc %[2]s dev port%[1]d root %[3]s"} {
			args := fmt.Sprintf(end, node+1, verb, discipline)
			if err := child.Tool("tc", strings.Fields(args)...); err != nil {
				return err
			}
		}
	}
	return nil
}

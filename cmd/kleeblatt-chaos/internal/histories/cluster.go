package histories

import (
	"context"
	"slices"
	"syscall"
	"time"

	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/testing/testbed"
	"kleeblatt/transport/client"
)

const (
	// nodeWaitTimeout limits each wait for a node.
	nodeWaitTimeout = 2 * time.Minute
	pollInterval    = 250 * time.Millisecond

	// The nodes count as idle when they use less than idleCPUFraction of one CPU during a
	// pollInterval. Before a measurement, the benchmark waits up to maxIdleWait for them to become
	// idle.
	idleCPUFraction = 0.2
	maxIdleWait     = 10 * time.Second

	// baseConfigYAML is the nodes' configuration file. Its limits are so high that no benchmark
	// reaches them. The links use TCP, as they would between machines.
	baseConfigYAML = `history: ["realm1,room.,match=prefix,per_topic=50"]
same_host: tcp
limits: {rate: 0, history_bytes: 512MiB}
`
)

// cluster holds the node processes of one benchmark run.
type cluster struct{ *systems.Cluster }

// startCluster starts nodes that are configured with baseConfigYAML followed by extraConfig, and
// waits until they all reach each other. If startCluster succeeds, the caller must stop the
// cluster.
func (t *Trial) startCluster(ctx context.Context, network systems.Net, nodes int, extraConfig string) (cluster, error) {
	started, err := testbed.Start(ctx, testbed.Config{
		Binary: t.binary, Nodes: nodes, Dir: t.dir, Net: network, Settings: baseConfigYAML + extraConfig,
		Await: testbed.AwaitMesh, Timeout: nodeWaitTimeout,
	})
	return cluster{started}, err
}

// awaitIdle waits until the nodes have finished the work that earlier steps have caused.
func (c cluster) awaitIdle(ctx context.Context) {
	for began := time.Now(); time.Since(began) < maxIdleWait; {
		cpuAtStart := c.CPUs()
		if task.Pause(ctx, pollInterval) != nil ||
			(c.CPUs()-cpuAtStart).Seconds() < idleCPUFraction*pollInterval.Seconds() {
			return
		}
	}
}

// restart shuts a node down gracefully, calls stopped, starts the node again, and waits until it is
// ready.
func (c cluster) restart(ctx context.Context, node int, stopped func()) error {
	c.End(node, syscall.SIGTERM, nodeWaitTimeout)
	stopped()
	return testbed.Restart(ctx, c.Cluster, nodeWaitTimeout, node)
}

// dialClients connects n clients, distributed evenly over the URLs. The clients get the other URLs
// as fallbacks in varying orders, so that the clients of a failed node spread over the remaining
// nodes.
func dialClients(ctx context.Context, urls []string, n int) ([]*client.Client, error) {
	const dialers = 64
	ctx, cancel := context.WithTimeout(ctx, nodeWaitTimeout)
	defer cancel()
	clients := make([]*client.Client, n)
	options := &client.Options{Serializer: client.MsgPack, Wait: true, Notify: func(client.Notice) {}}
	err := task.Parallel(n, dialers, func(i int) (err error) {
		rotatedURLs := testbed.Rotate(urls, i)
		clients[i], err = client.Dial(ctx, slices.Concat(rotatedURLs[:1], testbed.Rotate(rotatedURLs[1:], i/len(urls))),
			options)
		return err
	})
	if err != nil {
		task.CloseAll(clients)
		return nil, err
	}
	return clients, nil
}

package capacity

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"runtime/debug"
	"time"

	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
	"kleeblatt/transport/client"
)

const (
	generatedPeerCount = 15
	sessionsPerPeer    = 625_000
	// sessionChurnPerSecond is the number of imitated sessions that end per second in the whole
	// cluster. A new session replaces each one.
	sessionChurnPerSecond = 1000
	// tablesTimeout bounds the whole benchmark.
	tablesTimeout = 40 * time.Minute
	// generatorGCPercent is the GOGC value of the process that runs the generated peers. It is low,
	// to leave most of the machine's memory to the real node.
	generatorGCPercent = 25
	// steadyStateDuration is how long the node is measured without a fault. peerOutageDuration is
	// how long a peer stays disconnected; it is shorter than cluster.leave_grace, so the peer's
	// sessions do not end.
	steadyStateDuration = 30 * time.Second
	peerOutageDuration  = 20 * time.Second
	// keptTopicExpiryWait is slightly longer than the time for which the cluster buffers events for
	// a kept subscription after the subscriber's session has ended.
	keptTopicExpiryWait  = 95 * time.Second
	latencyProbeInterval = 5 * time.Millisecond

	tablesConfigYAML = "workers: 1\nlimits: {tables_total: 12GiB, rate: 0}\n"
)

// tablesRun holds the state of one run of the Tables benchmark.
type tablesRun struct {
	*Config
	node               nodeProcesses
	peers              []*peer
	peerSessionCount   int // the number of sessions of each generated peer
	latencyProbeClient *client.Client
}

// BenchmarkTables measures the memory, CPU time and latency of one real node that joins a cluster
// of imitated peers, whose sessions continually start and end.
func BenchmarkTables(ctx context.Context, cfg Config) error {
	ctx, cancel := context.WithTimeout(ctx, tablesTimeout)
	defer cancel()
	defer debug.SetGCPercent(debug.SetGCPercent(generatorGCPercent))
	r := &tablesRun{Config: &cfg, peerSessionCount: cfg.scaledSessionCount(sessionsPerPeer)}
	if err := r.generatePeers(ctx); err != nil {
		return err
	}
	var err error
	r.node, err = cfg.startNodes(ctx, 1, tablesConfigYAML, map[string]string{}, "--join", r.peers[0].swim.Addr())
	if err != nil {
		return err
	}
	defer r.node.Kill()
	if err := r.awaitClusterJoin(ctx); err != nil {
		return err
	}
	r.latencyProbeClient, err = client.Dial(ctx, r.node.URLs, &client.Options{Notify: func(client.Notice) {}})
	if err != nil {
		return err
	}
	defer r.latencyProbeClient.Close()
	return r.runFaultScenarios(ctx)
}

func (r *tablesRun) generatePeers(ctx context.Context) (err error) {
	r.peers = make([]*peer, generatedPeerCount)
	r.peers[0], err = newPeer(ctx, 0, generatedPeerCount, r.peerSessionCount, nil)
	if err != nil {
		return err
	}
	err = task.Parallel(generatedPeerCount-1, runtime.GOMAXPROCS(0), func(i int) (err error) {
		r.peers[i+1], err = newPeer(ctx, i+1, generatedPeerCount, r.peerSessionCount, []string{r.peers[0].swim.Addr()})
		return err
	})
	if err != nil {
		return err
	}
	for _, p := range r.peers {
		p.runTaskAndWait(func() { p.startChurn(float64(sessionChurnPerSecond) / generatedPeerCount) })
	}
	r.printf("%d peers with %d sessions each, and %d sessions per second coming and going",
		generatedPeerCount, r.peerSessionCount, sessionChurnPerSecond)
	return nil
}

// awaitClusterJoin waits until the node routes to all peers, and reports its memory.
func (r *tablesRun) awaitClusterJoin(ctx context.Context) error {
	began := time.Now()
	if err := systems.AwaitMetric(ctx, r.node.Cluster, 0, reachablePeersMetric, func(n float64) bool {
		return n == generatedPeerCount
	}); err != nil {
		return err
	}
	if err := r.node.Ready(ctx, 0); err != nil {
		return err
	}
	r.printf("join: ready after %.0f s and %.0f CPU-s", time.Since(began).Seconds(), r.node.CPU(0).Seconds())
	return r.printMemoryUsage(ctx)
}

func (r *tablesRun) printMemoryUsage(ctx context.Context) error {
	heap, err1 := r.node.liveHeapBytes(ctx, 0)
	tableBudgetBytes, err2 := r.node.readMetric(ctx, 0, `kleeblatt_budget_used_bytes{limit="limits.tables_total"}`)
	snapshots, err3 := r.node.readMetric(ctx, 0, "kleeblatt_gossip_snapshots_in_total")
	if err := cmp.Or(err1, err2, err3); err != nil {
		return err
	}
	sessions := float64(generatedPeerCount * r.peerSessionCount)
	r.printf("  live heap %.2f GB (%.0f bytes per session), charged %.2f GB (%.0f), %.0f snapshots so far",
		heap/1e9, heap/sessions, tableBudgetBytes/1e9, tableBudgetBytes/sessions, snapshots)
	return nil
}

func (r *tablesRun) runFaultScenarios(ctx context.Context) error {
	failingPeer := r.peers[len(r.peers)-1]
	awaitPeers := func(want float64) error {
		return systems.AwaitMetric(ctx, r.node.Cluster, 0, reachablePeersMetric, func(n float64) bool {
			return n == want
		})
	}
	err := r.measureScenario(ctx, "no fault", func() error { return task.Pause(ctx, r.scaleWait(steadyStateDuration)) })
	if err != nil {
		return err
	}
	err = r.measureScenario(ctx, "a peer is hidden", func() error {
		failingPeer.runTaskAndWait(failingPeer.disconnect)
		return cmp.Or(awaitPeers(generatedPeerCount-1), task.Pause(ctx, r.scaleWait(peerOutageDuration)))
	})
	if err != nil {
		return err
	}
	err = r.measureScenario(ctx, "it is restored", func() (err error) {
		failingPeer.runTaskAndWait(func() { err = failingPeer.listen() })
		if err != nil {
			return err
		}
		return cmp.Or(awaitPeers(generatedPeerCount), task.Pause(ctx, r.scaleWait(steadyStateDuration/3)))
	})
	if err != nil {
		return err
	}
	if err := r.printMemoryUsage(ctx); err != nil {
		return err
	}
	return r.measureScenario(ctx, "it dies, and its sessions and topics expire", func() error {
		failingPeer.runTaskAndWait(failingPeer.disconnect)
		failingPeer.swim.Shutdown()
		maxKeptTopics := float64((generatedPeerCount-1)*r.peerSessionCount) +
			keptTopicExpiryWait.Seconds()*sessionChurnPerSecond
		return cmp.Or(task.Pause(ctx, keptTopicExpiryWait), systems.AwaitMetric(ctx, r.node.Cluster, 0,
			"kleeblatt_kept_topics", func(n float64) bool { return n <= maxKeptTopics }))
	})
}

// measureScenario calls the scene function and meanwhile publishes acknowledged events, one at a
// time. It prints the highest latency of these publications.
//
// It also prints an upper bound for the duration of a loop iteration. The node has one event loop,
// so an iteration cannot take longer than the time between two acknowledgements, nor more than the
// CPU time that the whole process used in that time.
func (r *tablesRun) measureScenario(ctx context.Context, name string, scene func() error) error {
	began := time.Now()
	cpuAtStart := r.node.CPU(0)
	done := make(chan error, 1)
	go func() { done <- scene() }()
	var mostCPU, longest, iteration time.Duration
	respondedAt := began
	for cpuBefore := cpuAtStart; ; {
		sentAt := time.Now()
		if _, err := r.latencyProbeClient.PublishAcknowledged(ctx,
			"app.probe", &client.PublishOptions{NoOnce: true}); err != nil {
			return fmt.Errorf("%s: %w", name, cmp.Or(<-done, err))
		}
		longest = max(longest, time.Since(sentAt))
		cpuAfter := r.node.CPU(0)
		mostCPU = max(mostCPU, cpuAfter-cpuBefore)
		iteration = max(iteration, min(cpuAfter-cpuBefore, time.Since(respondedAt)))
		cpuBefore = cpuAfter
		respondedAt = time.Now()
		select {
		case err := <-done:
			r.printf(
				"%s: %.0f s, %.1f CPU-s; a publication took at most %d ms, and %d ms of the node's CPU time; a loop iteration at most %d ms",
				name,
				time.Since(began).Seconds(),
				(r.node.CPU(0) - cpuAtStart).Seconds(),
				longest.Milliseconds(),
				mostCPU.Milliseconds(),
				iteration.Milliseconds(),
			)
			return err
		case <-time.After(latencyProbeInterval):
		}
	}
}

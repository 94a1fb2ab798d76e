//go:build linux

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"syscall"
	"time"

	"kleeblatt/chaos/eval/jetstream/ledger"
	"kleeblatt/chaos/eval/jetstream/results"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
)

const (
	// leadTime is the shortest time from the start of the load to the fault, and where the timeline
	// begins.
	leadTime = 4 * time.Second
	// writebackInterval is the age at which Linux writes dirty pages back by default.
	writebackInterval = 30 * time.Second
	// recoveryTime is how long the load continues after the fault.
	recoveryTime = 15 * time.Second
	// rejoinTime is added after a partition, because the node that returns may cause another
	// election.
	rejoinTime = 5 * time.Second
	// rollbackTime is added after a loss of power, because a consumer waits until the stream has
	// reused the lost sequence numbers.
	rollbackTime = 25 * time.Second
	// settleTimeout bounds each wait after the load: for overdue publications, for missing events
	// and for readable nodes. kleeblatt reports an unreachable node after 30 s.
	settleTimeout = 40 * time.Second
	// patience is the shortest time for which the harness waits for events that are missing, even
	// after a gap notice.
	patience = 10 * time.Second
)

// runFault injects one fault. Each node starts with one publisher and one subscriber, which
// receives all events.
func runFault(ctx context.Context, t *traffic) (*results.FaultResult, error) {
	c := t.cluster
	if err := forNodes(c.all, func(node int) error { return t.subscribe(ctx, node, allTopics) }); err != nil {
		return nil, err
	}
	random := newRandom(c.spec)
	t.sleepUntil(ctx, t.start(ctx, false)+leadTime+time.Duration(random.Int64N(int64(time.Second))))
	if c.spec.Scene == results.PowerLoss {
		// Machines differ in when they write back, so the harness does it. The seeds divide the
		// time until the next writeback evenly. A system that does not sync loses what it has
		// written in that time.
		if err := c.syncDisks(); err != nil {
			return nil, err
		}
		task.Pause(ctx, writebackInterval*time.Duration(2*c.spec.Seed-1)/(2*shortFaultSeeds))
	}

	result, err := chooseTarget(ctx, c, random)
	if err != nil {
		return nil, err
	}

	var calls *callLoad
	if c.spec.Part == results.Moves {
		calls, err = startCalls(ctx, t, result.Target)
		if err != nil {
			return nil, err
		}
	}

	if c.spec.Scene == results.Partition || c.spec.Scene == results.Destroy {
		// The cut comes first, so that no earlier acknowledgement counts as one during the fault.
		if err := c.isolate(result.Target); err != nil {
			return nil, err
		}
	}
	result.Start = t.now()
	if err := inject(ctx, c, result.Target); err != nil {
		return nil, fmt.Errorf("injecting the fault: %w", err)
	}
	result.End = t.now() // before the partition heals, so that no later acknowledgement counts as one during the fault
	if c.spec.Scene == results.Partition {
		if err := c.network.Mend(); err != nil {
			return nil, err
		}
		task.Pause(ctx, rejoinTime)
	}
	if c.spec.Scene == results.PowerLoss {
		task.Pause(ctx, rollbackTime)
	}
	task.Pause(ctx, recoveryTime)
	period := ledger.Period{Start: result.Start - leadTime, End: t.stop(settleTimeout)}
	if calls != nil {
		result.CallOutages = calls.stop()
	}

	stopped := t.now()
	task.Within(ctx, settleTimeout, 500*time.Millisecond, func() bool {
		result.Live = t.ledger.Audit()
		return result.Live.Lost == 0 || (result.Live.LostSilently == 0 && t.now()-stopped > patience)
	})
	result.TimelineStart = period.Start
	result.TargetSide = t.ledger.Timing(period, result.Target)
	result.OtherSide = t.ledger.Timing(period, otherNodes(result.Target)...)
	result.TargetAcknowledgements = t.ledger.Timing(ledger.Period{Start: result.Start, End: result.End},
		result.Target).Acknowledgements
	result.Unsent = int(t.unsent.Load())
	readBack(ctx, t, result, c.all, readStored)
	return result, nil
}

func newRandom(spec results.Spec) *rand.Rand { return rand.New(rand.NewPCG(uint64(spec.Seed), 0)) }

// chooseTarget picks the stream's leader or a follower, as the seed requires. Without a leader it
// picks any node: each is the node of one publisher, and a replica for the others.
func chooseTarget(ctx context.Context, c *cluster, random *rand.Rand) (*results.FaultResult, error) {
	stream, meta, err := c.system.leaders(ctx)
	if err != nil {
		return nil, fmt.Errorf("finding the leader: %w", err)
	}
	result := &results.FaultResult{StreamLeader: stream, MetaLeader: meta}
	switch {
	case c.spec.System == results.Disks:
		result.Target = c.spec.Seed % len(c.all)
	case stream < 0:
		result.Target = random.IntN(nodeCount)
	case c.spec.HitsLeader():
		result.Target = stream
	default:
		result.Target = otherNodes(stream % nodeCount)[random.IntN(nodeCount-1)] // with zones, it is in another zone
	}
	return result, nil
}

// inject carries out the scene's fault, and returns when it is over. The caller begins and ends a
// partition.
func inject(ctx context.Context, c *cluster, target int) error {
	end := time.Now().Add(time.Duration(c.spec.Seconds) * time.Second)
	wait := func() error { return task.Pause(ctx, time.Until(end)) }
	kill := func() error {
		c.end(target, syscall.SIGKILL)
		return nil
	}
	killAll := func() error {
		c.killAll()
		return nil
	}
	destroy := func() error { return c.destroy(target) }
	startAll := func() error { return forNodes(c.all, c.Restart) }
	steps := map[results.Scene][]func() error{
		results.Kill:        {kill, wait, func() error { return c.Restart(target) }},
		results.MachineLoss: {destroy, wait},
		results.Pause: {func() error { return c.Pause(target) }, wait, func() error {
			return c.Resume(target)
		}},
		results.RollingRestart: {func() error { return rollingRestart(ctx, c, target) }},
		results.Partition:      {wait},
		results.Destroy:        {wait, destroy},
		results.KillAll:        {killAll, wait, startAll},
		results.PowerLoss:      {func() error { return cutPower(c) }, wait, startAll},
	}
	for _, step := range steps[c.spec.Scene] {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// rollingRestart shuts each node down gracefully, and waits until it is ready again before the
// next.
func rollingRestart(ctx context.Context, c *cluster, first int) error {
	return forNodes(append([]int{first}, otherNodes(first)...), func(node int) error {
		c.end(node, c.system.drainSignal())
		return systems.Restart(ctx, c.Cluster, startTimeout, node)
	})
}

// cutPower stops all nodes, and drops what has not reached their disks.
func cutPower(c *cluster) error {
	if err := forNodes(c.all, c.Pause); err != nil {
		return err
	}
	var snapshots [nodeCount][]byte
	err := forNodes(c.all, func(node int) (err error) {
		snapshots[node], err = c.disk(node).snapshot()
		return err
	})
	if err != nil {
		return err
	}
	c.killAll()
	return forNodes(c.all, func(node int) error { return c.disk(node).restore(snapshots[node]) })
}

// reader reads stored data through a client that is connected to node.
type reader func(ctx context.Context, c connection, node int, to receiver) error

func readStored(ctx context.Context, c connection, node int, to receiver) error {
	return c.readStored(ctx, node, to)
}

// readBack reads through each of nodes that is running, with a new client. If anything is missing,
// it reads again for a while, because a replica may still be catching up.
func readBack(ctx context.Context, t *traffic, result *results.FaultResult, nodes []int, read reader) {
	readableSince := t.now()
	task.Within(ctx, settleTimeout, 2*time.Second, func() bool {
		reads := t.ledger.WithoutSubscribers()
		result.ReadErrors = nil
		for _, node := range nodes {
			if t.cluster.running[node] == nil {
				continue
			}
			// Only a read that succeeds enters the ledger.
			var replay []func(receiver)
			err := readNode(ctx, t, node, read, receiver{
				event: func(id ledger.ID) { replay = append(replay, func(to receiver) { to.event(id) }) },
				gap: func(reason string, complete bool) {
					replay = append(replay, func(to receiver) { to.gap(reason, complete) })
				},
			})
			if err != nil {
				result.ReadErrors = append(result.ReadErrors, fmt.Sprintf("%s: %v", nodeName(node), err))
				continue
			}
			to := t.receiver(reads.AddSubscriber(node, reads.Publishers()))
			for _, step := range replay {
				step(to)
			}
		}
		result.Stored = reads.Audit()
		if result.ReadErrors != nil {
			readableSince = t.now()
			return false
		}
		return result.Stored.Lost == 0 || t.now()-readableSince > patience
	})
}

func readNode(ctx context.Context, t *traffic, node int, read reader, to receiver) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	connection, err := t.cluster.system.connect(ctx, t.cluster.addresses(node)[:1])
	if err != nil {
		return err
	}
	defer connection.close()
	return read(ctx, connection, node, to)
}

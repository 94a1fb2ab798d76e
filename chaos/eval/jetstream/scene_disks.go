//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kleeblatt/chaos/eval/jetstream/ledger"
	"kleeblatt/chaos/eval/jetstream/results"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
)

const (
	// The fault of runSafety comes after leadEvents to twice as many acknowledgements, as the seed
	// chooses.
	leadEvents = 2000
	// lateAcknowledgementTime is how long publishers still wait after a fault, for acknowledgements
	// that were on their way.
	lateAcknowledgementTime = 200 * time.Millisecond
	// splitLeadTime is the time from the start of the load to the split.
	splitLeadTime = time.Second
)

// runSafety injects a fault into a saturating load, ends the load, and reads the stored events
// back.
func runSafety(ctx context.Context, t *traffic) (*results.FaultResult, error) {
	c := t.cluster
	random := newRandom(c.spec)
	replicas, err := c.system.replicas(ctx)
	if err != nil {
		return nil, err
	}
	result, err := chooseTarget(ctx, c, random)
	if err != nil {
		return nil, err
	}
	if c.spec.Scene == results.PowerLoss || c.spec.Scene == results.LostDisk {
		if err := c.syncDisks(); err != nil { // the configuration of a real cluster is on disk
			return nil, err
		}
	}
	lead := leadEvents + random.Int64N(leadEvents)
	t.start(ctx, false)
	if !task.Within(ctx, startTimeout, time.Millisecond, func() bool { return t.acknowledged.Load() >= lead }) {
		return nil, fmt.Errorf("only %d events were acknowledged before the fault", t.acknowledged.Load())
	}

	result.Start = t.now()
	result.InFlight = int(t.inFlight.Load())
	if err := injectUnderLoad(ctx, t, result.Target); err != nil {
		return nil, fmt.Errorf("injecting the fault: %w", err)
	}
	result.End = t.now()
	readBack(ctx, t, result, replicas, readStored)
	return result, nil
}

// injectUnderLoad carries out the fault of runSafety, stops the publishers, and restarts the nodes
// that return.
func injectUnderLoad(ctx context.Context, t *traffic, target int) (err error) {
	c := t.cluster
	switch c.spec.Scene {
	case results.Destroy:
		if err := c.isolate(target); err != nil {
			return err
		}
		t.stop(time.Duration(c.spec.Seconds) * time.Second) // the isolated node's publishers keep waiting
		return c.destroy(target)
	case results.LostZone:
		err = c.destroy(target%zoneCount, target%zoneCount+zoneCount)
		t.stop(lateAcknowledgementTime)
		return err
	case results.KillAll:
		c.killAll()
	case results.PowerLoss:
		err = cutPower(c)
	case results.LostDisk:
		err = errors.Join(cutPower(c), c.disk(target).replace())
	}
	t.stop(lateAcknowledgementTime)
	if err != nil {
		return err
	}
	return systems.Restart(ctx, c.Cluster, startTimeout, c.all...)
}

// runSplit partitions five nodes into two, two and one, and counts the acknowledgements on each
// side.
func runSplit(ctx context.Context, t *traffic) (*results.FaultResult, error) {
	c := t.cluster
	replicas, err := c.system.replicas(ctx)
	if err != nil {
		return nil, err
	}
	// JetStream's three replicas come first.
	nodes := slices.Concat(replicas, slices.DeleteFunc(slices.Clone(c.all), func(node int) bool {
		return slices.Contains(replicas, node)
	}))
	sides := [][]int{{nodes[0], nodes[3]}, {nodes[1], nodes[4]}, {nodes[2]}}
	if c.spec.JoinsReplicas() {
		sides = [][]int{{nodes[0], nodes[1]}, {nodes[2], nodes[3]}, {nodes[4]}}
	}
	t.sleepUntil(ctx, t.start(ctx, false)+splitLeadTime)
	if err := c.network.Cut(sides...); err != nil {
		return nil, err
	}
	task.Pause(ctx, lateAcknowledgementTime)
	result := &results.FaultResult{Target: nodes[0], StreamLeader: -1, MetaLeader: -1, Start: t.now()}
	task.Pause(ctx, time.Duration(c.spec.Seconds)*time.Second)
	result.End = t.now()
	for _, side := range sides {
		timing := t.ledger.Timing(ledger.Period{Start: result.Start, End: result.End}, side...)
		result.SideAcknowledgements = append(result.SideAcknowledgements, timing.Acknowledgements)
	}
	if err := c.network.Mend(); err != nil {
		return nil, err
	}
	t.stop(settleTimeout)
	readBack(ctx, t, result, replicas, readStored)
	return result, nil
}

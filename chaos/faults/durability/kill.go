package durability

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"kleeblatt/internal/testing/task"
	"kleeblatt/transport/client"
)

const (
	// maxLoss is the age up to which a write may be lost when all nodes are killed.
	maxLoss = 2 * time.Second
	// A load lasts for maxLoss, minCovered and a random part of killWindow, which spans one commit
	// interval.
	minCovered = 100 * time.Millisecond
	killWindow = 500 * time.Millisecond

	progressRounds = 20
)

// Kill repeatedly kills all nodes at once under load. It returns an error for the first violation
// of the guarantee.
func Kill(ctx context.Context, cfg Config) error {
	banks := []*bank{newBank("even", cfg.Nodes), newBank("odd", cfg.Nodes)}
	c, err := startCluster(ctx, cfg, settings(banks...))
	if err != nil {
		return err
	}
	defer c.Stop()
	k := &killer{workload: workload{cluster: c, rnd: rand.New(rand.NewPCG(cfg.Seed, 0))}}
	began := time.Now()
	for round := 1; round <= cfg.Rounds; round++ {
		if err := k.round(ctx, banks[round%2], banks[1-round%2]); err != nil {
			return fmt.Errorf("round %d: %w", round, err)
		}
		if round%progressRounds == 0 && round < cfg.Rounds {
			fmt.Fprintf(cfg.Out, "%v: %d rounds\n", time.Since(began).Round(time.Second), round)
		}
	}
	for _, b := range banks {
		if err := k.verify(ctx, b); err != nil {
			return fmt.Errorf("after the last round: %w", err)
		}
	}
	fmt.Fprintf(cfg.Out,
		"%d rounds of kill -9 of %d nodes in %v, 0 violations, %d writes, %d of them older than %v at the kill, "+
			"oldest lost write %v, %d rounds with a disk alarm\n", cfg.Rounds, cfg.Nodes,
		time.Since(began).Round(time.Second), k.value.Load(),
		k.required, maxLoss, k.oldestLost.Round(time.Millisecond), k.alarmed)
	return nil
}

type killer struct {
	workload
	killed time.Time // the last time

	required   int
	alarmed    int
	oldestLost time.Duration
}

// round writes one bank while it verifies that of the previous round. Then it kills and restarts
// the nodes.
func (k *killer) round(ctx context.Context, b, previous *bank) error {
	alarms := k.diskAlarms()
	stop, err := k.start(ctx, b)
	if err != nil {
		return err
	}
	due := time.Now().Add(maxLoss + minCovered + time.Duration(k.rnd.Int64N(int64(killWindow))))
	if err = k.verify(ctx, previous); err == nil {
		err = task.Pause(ctx, time.Until(due))
	}
	k.killed = time.Now()
	k.Kill()
	if failed := stop(); err == nil && !errors.Is(failed, client.ErrLost) {
		err = failed
	}
	if err != nil {
		return err
	}
	if k.diskAlarms() > alarms {
		k.alarmed++
	} else {
		k.required += b.require(k.killed.Add(-maxLoss))
	}
	return k.restart(ctx)
}

func (k *killer) verify(ctx context.Context, b *bank) error {
	lost, err := k.cluster.verify(ctx, b)
	if !lost.IsZero() {
		k.oldestLost = max(k.oldestLost, k.killed.Sub(lost))
	}
	return err
}

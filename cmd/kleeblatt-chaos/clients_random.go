package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"kleeblatt/chaos/clients/clientsuite"
	"kleeblatt/chaos/clients/deployment"
)

// maxProblemsShown limits the output for one run, because one bug often affects many events.
const maxProblemsShown = 5

// The parts of the random runs. Each seed has a run in both.
const (
	partAimed       = "aimed"
	partDeployments = "deployments"
)

// runRandomClients implements clients --random. only is a part, or "" for both.
func runRandomClients(
	ctx context.Context,
	cfg clientsuite.RandomConfig,
	only string,
	plan deploymentPlan,
	out io.Writer,
	verbose bool,
) error {
	unable := deployment.Able()
	if unable != nil && (only == partDeployments || plan.against != "") {
		return fmt.Errorf("cannot play deployments: %w", unable)
	}

	play := func(part string, run func(clientsuite.RandomConfig) error) error {
		if only != "" && only != part {
			return nil
		}

		tally := randomTally{out: out, verbose: verbose}
		cfg.Report = tally.recordResult
		fmt.Fprintf(out, "%s: playing the seeds %d to %d\n", part, cfg.FirstSeed, cfg.FirstSeed+uint64(cfg.Runs)-1)

		err := run(cfg)
		return cmp.Or(err, tally.printSummary())
	}

	aimed := play(partAimed, func(cfg clientsuite.RandomConfig) error { return clientsuite.RunRandom(ctx, cfg) })
	if unable != nil {
		fmt.Fprintf(out, "%s: not played: %v\n", partDeployments, unable)
		return aimed
	}

	deployed := play(partDeployments, func(cfg clientsuite.RandomConfig) error { return plan.play(ctx, cfg, out) })
	return cmp.Or(aimed, deployed)
}

// randomTally prints and counts the results of random runs.
type randomTally struct {
	out                          io.Writer
	verbose                      bool
	passed, failed, notPlayed    int
	faults, deliveries, required int
}

func (t *randomTally) recordResult(r clientsuite.RandomResult) {
	t.faults += r.Faults
	t.deliveries += r.Deliveries
	t.required += r.RequiredDeliveries
	switch {
	case len(r.Problems) == 0:
		t.passed++
		if t.verbose {
			fmt.Fprintf(t.out, "ok    seed %d (%s)\n", r.Seed, r.Description)
		}
		return
	case r.StarvedFor > 0:
		t.notPlayed++
		fmt.Fprintf(t.out, "skip  seed %d (%s): not played, because the machine stalled for %v\n",
			r.Seed, r.Description, r.StarvedFor.Round(time.Millisecond))
	default:
		t.failed++
		fmt.Fprintf(t.out, "FAIL  seed %d (%s)\n", r.Seed, r.Description)
	}
	for _, problem := range r.Problems[:min(len(r.Problems), maxProblemsShown)] {
		fmt.Fprintf(t.out, "      %s\n", problem)
	}
	fmt.Fprintf(t.out, "      problems: %d, transcript: %s\n", len(r.Problems), r.TranscriptFile)
}

// printSummary prints the totals, and returns an error if a run has failed or none has passed.
func (t *randomTally) printSummary() error {
	if t.faults > 0 {
		fmt.Fprintf(t.out, "%d faults and traps; ", t.faults)
	}
	fmt.Fprintf(
		t.out,
		"%d deliveries, of which %d%% had to arrive\n",
		t.deliveries,
		100*t.required/max(t.deliveries, 1),
	)
	fmt.Fprintf(t.out, "%d passed, %d failed, %d not played\n", t.passed, t.failed, t.notPlayed)
	if t.failed > 0 || t.passed == 0 {
		return errReported
	}
	return nil
}

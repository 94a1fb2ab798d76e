package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"kleeblatt/chaos/clients/clientsuite"
)

// maxProblemsShown limits the output for one run, because one bug often affects many events.
const maxProblemsShown = 5

// runRandomClients implements clients --random.
func runRandomClients(ctx context.Context, cfg clientsuite.RandomConfig, out io.Writer, verbose bool) error {
	tally := randomTally{out: out, verbose: verbose}
	cfg.Report = tally.recordResult
	fmt.Fprintf(out, "playing the seeds %d to %d\n", cfg.FirstSeed, cfg.FirstSeed+uint64(cfg.Runs)-1)
	if err := clientsuite.RunRandom(ctx, cfg); err != nil {
		return err
	}
	return tally.printSummary()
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
	fmt.Fprintf(t.out, "%d faults and traps; %d deliveries, of which %d%% had to arrive\n",
		t.faults, t.deliveries, 100*t.required/max(t.deliveries, 1))
	fmt.Fprintf(t.out, "%d passed, %d failed, %d not played\n", t.passed, t.failed, t.notPlayed)
	if t.failed > 0 || t.passed == 0 {
		return errReported
	}
	return nil
}

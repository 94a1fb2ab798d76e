package sim

import (
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/session/crossing"
)

func TestEnoughNamesThePairsThatNeverMet(t *testing.T) {
	t.Parallel()
	const pair = `a wait for "subscriptions" has never met "local receiver"`
	var counts crossing.Counts
	if !slices.Contains(missingCrossings(&counts), pair) {
		t.Fatalf("without any run, the missing pairs lack %s", pair)
	}

	for seed := range uint64(5) {
		r := runSeed(Options{Seed: seed + 1, swarm: true, Calm: true, forcedFeatures: "bursts,causality"})
		if len(r.Violations) > 0 {
			t.Errorf("seed %d: %s", r.Seed, r.Violations[0])
		}
		counts.Add(&r.Count.crossings)
	}

	for _, missing := range missingCrossings(&counts) {
		if missing == pair || strings.Contains(missing, "login") {
			t.Errorf("after five runs with bursts, --enough reports: %s", missing)
		}
	}
}

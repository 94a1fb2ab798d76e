package main

import (
	"io"
	"strings"
	"testing"
	"time"

	"kleeblatt/chaos/clients/clientsuite"
)

func TestRandomRunsRejectTheFlagsOfScenarios(t *testing.T) {
	for _, flags := range []string{
		"--seed 3", "--runs 3", "--random --runs 0", "--random --run keep", "--against HEAD", "--random --only all",
		"--random --commit HEAD", "--random --only aimed --against HEAD", "--random --clusters 0",
	} {
		if status := run(strings.Fields("clients --adapter go "+flags), io.Discard, io.Discard); status !=
			exitStatusUsage {
			t.Errorf("%s: status %d, want %d", flags, status, exitStatusUsage)
		}
	}
}

func TestStarvedRunsNeitherPassNorFail(t *testing.T) {
	var out strings.Builder
	tally := randomTally{out: &out}
	for _, step := range []struct {
		result  clientsuite.RandomResult
		summary string
		fails   bool
	}{
		{
			clientsuite.RandomResult{Problems: []string{"late"}, StarvedFor: time.Minute},
			"0 passed, 0 failed, 1 not played\n", true,
		},
		{clientsuite.RandomResult{}, "1 passed, 0 failed, 1 not played\n", false},
		{clientsuite.RandomResult{Problems: []string{"lost"}}, "1 passed, 1 failed, 1 not played\n", true},
	} {
		tally.recordResult(step.result)
		if err := tally.printSummary(); (err != nil) != step.fails || !strings.HasSuffix(out.String(), step.summary) {
			t.Errorf("got %v after:\n%swant %s", err, &out, step.summary)
		}
	}
}

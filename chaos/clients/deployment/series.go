package deployment

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"kleeblatt/chaos/clients/clientcheck"
	"kleeblatt/chaos/clients/clientsuite"
	"kleeblatt/internal/testing/task"
)

// confirmations is how often a difference must recur before it counts.
const confirmations = 2

// A Series plays consecutive seeds.
type Series struct {
	Tested    Build
	Baseline  *Build // nil: no comparison
	FirstSeed uint64
	Runs      int
	Clusters  int // the number of batches that are played at the same time

	// Play plays a batch in new namespaces, with [Play]. It must be safe for concurrent use.
	Play func(context.Context, Batch) (BatchResult, error)
	// Report is called with each run of the tested build, by one goroutine at a time.
	Report func(clientsuite.RandomResult)
}

// Run plays the series, and prints the comparison if there is a baseline. It returns the number of
// measures that are worse without intention.
func (s *Series) Run(ctx context.Context, out io.Writer) (regressions int, err error) {
	batches := s.batches()
	first, err := s.compare(ctx, batches, s.Report)
	if err != nil || s.Baseline == nil {
		return 0, err
	}
	first.printTable(out)

	var suspects []cell
	for _, key := range first.worseCells() {
		if reason := reasonFor(key); reason != "" {
			fmt.Fprintf(out, "intended  %s (%s)\n", first.describe(key), reason)
		} else {
			suspects = append(suspects, key)
		}
	}

	// Timing alone can move a whole room to another node, so a difference must recur.
	for range confirmations {
		again, err := s.compare(ctx, batchesOf(suspects, batches), s.reportProblems)
		if err != nil {
			return 0, err
		}

		suspects = slices.DeleteFunc(suspects, func(key cell) bool {
			if !again.isWorse(key) {
				sum := again.perBatchIfMemory(key)
				fmt.Fprintf(
					out,
					"chance    %s; in a repetition %d, against %d\n",
					first.describe(key),
					sum.tested,
					sum.baseline,
				)
			}
			return !again.isWorse(key)
		})
	}

	for _, key := range suspects {
		fmt.Fprintf(out, "WORSE     %s\n", first.describe(key))
	}
	return len(suspects), nil
}

// reportProblems reports a repeated run only if it has problems.
func (s *Series) reportProblems(run clientsuite.RandomResult) {
	if len(run.Problems) > 0 {
		s.Report(run)
	}
}

// batches returns the seeds of each batch.
func (s *Series) batches() (batches [][]uint64) {
	for i := range uint64(s.Runs) {
		seed := s.FirstSeed + i
		if i == 0 || seed%RunsPerBatch == 0 {
			batches = append(batches, nil)
		}
		batches[len(batches)-1] = append(batches[len(batches)-1], seed)
	}
	return batches
}

// batchesOf returns the batches that play the scenes of some cells.
func batchesOf(cells []cell, batches [][]uint64) [][]uint64 {
	return slices.DeleteFunc(slices.Clone(batches), func(seeds []uint64) bool {
		return !slices.ContainsFunc(cells, func(key cell) bool { return key.scene == SceneOf(seeds[0]) })
	})
}

// compare plays each batch with both builds. The two follow each other, so that they meet a similar
// load.
func (s *Series) compare(
	ctx context.Context,
	batches [][]uint64,
	report func(clientsuite.RandomResult),
) (*comparison, error) {
	builds := []Build{s.Tested}
	if s.Baseline != nil {
		builds = append(builds, *s.Baseline)
	}

	var reporting sync.Mutex
	outcomes := make([]clientcheck.Outcomes, len(batches)*len(builds))

	err := task.Parallel(len(outcomes), s.Clusters, func(i int) error {
		result, err := s.Play(ctx, Batch{Build: builds[i%len(builds)], Seeds: batches[i/len(builds)]})
		outcomes[i] = result.Outcomes

		reporting.Lock()
		defer reporting.Unlock()
		for _, run := range result.Runs {
			if i%len(builds) == 0 {
				report(run)
			} else if run.TranscriptFile != "" {
				os.RemoveAll(filepath.Dir(run.TranscriptFile)) // the baseline need not follow today's rules
			}
		}
		return err
	})

	c := newComparison()
	for i := 0; s.Baseline != nil && i < len(batches); i++ {
		c.add(SceneOf(batches[i][0]), outcomes[2*i], outcomes[2*i+1])
	}
	return c, err
}

package mutants

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"time"
)

const (
	// mutantRunTimeout is the timeout of one run. It is many times the normal duration, so only an
	// endless run exceeds it.
	mutantRunTimeout = time.Minute
	// defaultMutationTestTimeout is the default time limit of Plant.
	defaultMutationTestTimeout = 2 * time.Hour
)

// mutantRun holds the seed and options of one simulator run that may detect a mutant.
type mutantRun struct {
	seed  uint64
	flags string
}

// runSeries is a number of runs with the same flags and consecutive seeds.
type runSeries struct {
	flags string
	count int
}

// searchPlan returns the runs that look for a mutant. It begins with the flags that have last
// detected it.
func (m *mutant) searchPlan() []runSeries {
	run, known := killingRunsByMutant[m.bugDescription]
	if !known {
		return m.generalSearchPlan()
	}

	first := runSeries{run.flags, 10}
	if strings.Contains(run.flags, "--swarm") {
		first.count = 600
	}
	return append([]runSeries{first}, m.generalSearchPlan()...)
}

// generalSearchPlan depends on the prefix of the mutant's description. Some runs have no faults,
// because the checkers tolerate some misbehavior during a fault.
func (m *mutant) generalSearchPlan() []runSeries {
	switch prefix, _, _ := strings.Cut(m.bugDescription, ": "); prefix {
	case "histories", "disks", "single-faults":
		return []runSeries{{"--swarm --" + prefix, 200}, {"--" + prefix, 200}}
	case "causality":
		return []runSeries{{"--swarm --calm --with causality", 200}}
	case "regions":
		return []runSeries{{"--swarm --calm --with regions", 50}}
	case "paused-peer":
		return []runSeries{{"--swarm --calm --with paused-peer", 1000}}
	case "inbox":
		return []runSeries{{"--swarm --calm --with bursts,causality", 200}}
	case "replays":
		return []runSeries{{"--swarm --calm --with replays,small-limits", 200}}
	case "rooms":
		return []runSeries{{"--swarm --calm --with rooms", 50}}
	case "history-order":
		return []runSeries{{"--swarm --with history-order", 200}}
	case "orphans":
		return []runSeries{{"--swarm --calm --with orphans", 200}}
	case "minority":
		return []runSeries{{"--swarm --calm --with minority", 400}}
	case "backends":
		return []runSeries{{"--swarm --calm --with backends", 50}}
	case "lost-events":
		return []runSeries{{"--swarm --calm --with lost-events", 200}}
	case "lone-commits":
		return []runSeries{{"--durable", 40}}
	case "horizon":
		return []runSeries{{"--swarm --calm --with horizon", 100}}
	case "followers":
		return []runSeries{{"--swarm --calm --with followers", 50}}
	case "services":
		return []runSeries{{"--swarm --calm --with services", 50}, {"--swarm --with services", 200}}
	case "lists":
		return []runSeries{{"--swarm --calm --with lists", 50}, {"--swarm --with lists", 200}}
	case "swarm":
		return []runSeries{{"--swarm", 3000}}
	}
	return []runSeries{{"--swarm", 50}, {"", 2}, {"--calm", 3}, {"", 10}, {"--swarm", 500}, {"", 40}}
}

// mutationTest is the state of one call of Plant.
type mutationTest struct {
	moduleRoot  string // the root directory of the module
	overlayPath string
	firstSeed   uint64
	output      io.Writer
	simPath     string // the simulator with all chosen mutants
	// testBinaries holds, by package folder, a function that compiles the package's tests once and
	// returns the program's path.
	testBinaries map[string]func() (string, error)

	mu                       sync.Mutex
	nextMutantIndex          int
	bySimulator, byNamedTest mutantTally
	// for each run that has failed with a mutant, whether it passes without one
	passesWithoutMutantCache map[mutantRun]bool
	// killingRunByMutant maps the description of each killed mutant to the run that detected it.
	killingRunByMutant map[string]mutantRun
}

// mutantTally counts the mutants that were applied, and those of them that were killed.
type mutantTally struct{ killed, applied int }

// Plant runs the mutation test. It writes one line for each mutant, and then how many were killed
// out of how many were applied. It returns the exit status, which is 1 if any mutant survived. If
// the argument named only is not empty, Plant tests just the mutants whose file name, description
// or named test contains that text. If refresh is set, Plant records in killers.go which run
// detected each mutant.
func Plant(
	root string,
	firstSeed uint64,
	workers int,
	only string,
	refresh bool,
	limit time.Duration,
	out io.Writer,
) int {
	dir, err := os.MkdirTemp("", "kleeblatt-mutants")
	if err != nil {
		fmt.Fprintln(out, err)
		return 2
	}
	defer os.RemoveAll(dir)

	if workers < 1 {
		workers = runtime.NumCPU()
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()

	mt := &mutationTest{
		moduleRoot:               root,
		firstSeed:                firstSeed,
		output:                   out,
		passesWithoutMutantCache: map[mutantRun]bool{},
		killingRunByMutant:       map[string]mutantRun{},
	}

	var chosen []mutant
	for _, m := range mutants {
		if strings.Contains(m.file+": "+m.bugDescription+": "+killingTestsByMutant[m.bugDescription].name, only) {
			chosen = append(chosen, m)
		}
	}
	if err := mt.prepare(ctx, dir, chosen); err != nil {
		fmt.Fprintln(out, err)
		return 2
	}

	var all sync.WaitGroup
	for range workers {
		all.Go(func() { mt.testMutants(ctx, chosen) })
	}
	all.Wait()

	killed := mt.bySimulator.killed + mt.byNamedTest.killed
	applied := mt.bySimulator.applied + mt.byNamedTest.applied
	if missing := len(chosen) - applied; missing > 0 {
		fmt.Fprintf(out, "%d were not planted\n", missing)
	}
	if refresh {
		if err := writeKillingRunsFile(root, mt.killingRunByMutant); err != nil {
			fmt.Fprintln(out, err)
		}
	}

	fmt.Fprintf(out, "found by the simulator: %d of %d\n", mt.bySimulator.killed, mt.bySimulator.applied)
	fmt.Fprintf(out, "found only by a named test: %d of %d\n", mt.byNamedTest.killed, mt.byNamedTest.applied)
	fmt.Fprintf(out, "%d/%d\n", killed, applied)

	if killed < len(chosen) {
		return 1
	}
	return 0
}

// Command implements the command sim --mutants.
func Command(
	seed uint64,
	workers int,
	parts []string,
	refresh bool,
	limit time.Duration,
	out, stderr io.Writer,
) int {
	root, err := moduleRoot()
	if err != nil || len(parts) > 1 {
		fmt.Fprintln(stderr, errors.Join(err, errors.New("one part of a file's name at most")))
		return 2
	}

	if limit == 0 {
		limit = defaultMutationTestTimeout
	}
	return Plant(root, seed, workers, strings.Join(parts, ""), refresh, limit, out)
}

func (mt *mutationTest) testMutants(ctx context.Context, chosen []mutant) {
	for {
		mt.mu.Lock()
		n := mt.nextMutantIndex
		mt.nextMutantIndex++
		mt.mu.Unlock()
		if n >= len(chosen) || ctx.Err() != nil {
			return
		}

		m := &chosen[n]
		began := time.Now()
		by, reason, err := mt.testMutant(ctx, m)
		took := time.Since(began).Round(time.Second)

		switch {
		case ctx.Err() != nil && reason == "":
			mt.printf("no time left %s: %s", m.file, m.bugDescription)
		case err != nil:
			mt.printf("not planted  %s: %s: %v", m.file, m.bugDescription, err)
		case reason == "":
			mt.recordOutcome(m, nil)
			mt.printf("SURVIVES     %s: %s (%v)", m.file, m.bugDescription, took)
		case !m.needsSimulator():
			mt.recordOutcome(m, &by)
			mt.printf("named test   %s: %s (%v; %s)", m.file, m.bugDescription, took, reason)
		default:
			mt.recordOutcome(m, &by)
			mt.printf("killed       %s: %s (%v; %s)", m.file, m.bugDescription, took, reason)
		}
	}
}

func (mt *mutationTest) recordOutcome(m *mutant, by *mutantRun) {
	mt.mu.Lock()
	defer mt.mu.Unlock()

	tally := &mt.byNamedTest
	if m.needsSimulator() {
		tally = &mt.bySimulator
	}

	tally.applied++
	if by != nil {
		tally.killed++
		if m.needsSimulator() {
			mt.killingRunByMutant[m.bugDescription] = *by
		}
	}
}

func (mt *mutationTest) printf(format string, args ...any) {
	mt.mu.Lock()
	defer mt.mu.Unlock()
	fmt.Fprintf(mt.output, format+"\n", args...)
}

// testMutant returns the run that detects a mutant, and the violation that it reports, which is ""
// if the mutant survives. For a mutant with a named test, it returns that test's failure.
func (mt *mutationTest) testMutant(ctx context.Context, m *mutant) (detectingRun mutantRun, reason string, err error) {
	if !m.needsSimulator() {
		reason, err = mt.tryNamedTest(ctx, m)
		return detectingRun, reason, err
	}

	for _, run := range mt.runsToTry(m) {
		reason := mt.runSimulator(ctx, run, m.bugDescription)
		if reason != "" && mt.passesWithoutMutant(ctx, run) {
			return run, reason, nil
		}
	}
	return detectingRun, "", nil
}

// runsToTry returns the simulator runs to try for a mutant. The run in killers.go comes first,
// unless the test is to use later seeds.
func (mt *mutationTest) runsToTry(m *mutant) (list []mutantRun) {
	if run, known := killingRunsByMutant[m.bugDescription]; known && run.seed >= mt.firstSeed {
		list = append(list, run)
	}

	usedSeeds := map[string]uint64{}
	for _, series := range m.searchPlan() {
		for range series.count {
			list = append(list, mutantRun{mt.firstSeed + usedSeeds[series.flags], series.flags})
			usedSeeds[series.flags]++
		}
	}
	return list
}

// passesWithoutMutant reports whether the unchanged source passes the run. It caches the result.
func (mt *mutationTest) passesWithoutMutant(ctx context.Context, run mutantRun) bool {
	mt.mu.Lock()
	passed, known := mt.passesWithoutMutantCache[run]
	mt.mu.Unlock()
	if known {
		return passed
	}

	reason := mt.runSimulator(ctx, run, "")
	if reason != "" {
		mt.printf("a run of no use: the source as it is fails: %s", reason)
	}

	mt.mu.Lock()
	defer mt.mu.Unlock()
	mt.passesWithoutMutantCache[run] = reason == ""
	return reason == ""
}

// runSimulator executes one run with the mutant of that description, or with none. It returns the
// first violation or "".
func (mt *mutationTest) runSimulator(ctx context.Context, run mutantRun, description string) string {
	limited, cancel := context.WithTimeout(ctx, mutantRunTimeout)
	defer cancel()

	c := exec.CommandContext(limited, mt.simPath,
		append(strings.Fields(run.flags), "--workers=1", "--first", fmt.Sprint("--seed=", run.seed))...)
	c.Env = append(c.Environ(), mutantVariable+"="+description, "GOGC=400")
	out, err := c.CombinedOutput()

	switch {
	case err == nil, ctx.Err() != nil:
		return ""
	case limited.Err() != nil:
		return fmt.Sprintf("seed %d comes to no end", run.seed)
	}

	line, _, _ := strings.Cut(string(out), "\n")
	return line[:min(len(line), 200)]
}

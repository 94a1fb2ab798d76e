package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"
)

// Plant runs a mutation test: it applies each mutant (a deliberate bug) to a copy of the module and runs the simulator
// on that copy. A mutant is killed if a run reports a violation, panics or does not end, while the unchanged source
// passes the same run. Otherwise the mutant survives. For some mutants, a named test replaces the simulator
// (plant_named.go).

const (
	// faultRunsPerMutant is the number of simulator runs with injected faults for each mutant, and
	// faultFreeRunsPerMutant is the number of runs without faults. The checkers tolerate some misbehavior during a
	// fault, so some bugs show only in a run without faults.
	faultRunsPerMutant     = 12
	faultFreeRunsPerMutant = 3
	// historyRunsPerMutant is the number of simulator runs for a mutant in the code of the per-topic histories. It is high
	// because those runs are short, and each injects only some kinds of fault.
	historyRunsPerMutant = 100
	// faultRunsBeforeFaultFree is how many runs with faults a mutant gets before its runs without faults (--calm). The runs
	// with faults start first because they detect most bugs.
	faultRunsBeforeFaultFree = 2
	// mutantRunTimeout is the timeout of one run. It is many times the normal duration, so only an endless run exceeds it.
	mutantRunTimeout = time.Minute
	// defaultMutationTestTimeout is the default time limit of Plant.
	defaultMutationTestTimeout = 2 * time.Hour
)

// mutantRun holds the seed and options of one simulator run that may detect a mutant.
type mutantRun struct {
	seed      uint64
	faultFree bool // the run injects no faults
	// checksHistories selects a run with --histories.
	checksHistories bool
	checksDisks     bool // selects a run with --disks
}

// mutationTest is the state of one call of Plant.
type mutationTest struct {
	moduleRoot       string // the root directory of the module
	dir              string // the temporary directory for the copies of the module
	firstSeed        uint64
	output           io.Writer
	unmutatedSimPath string // path of the simulator built from the unchanged source

	mu                        sync.Mutex
	nextMutantIndex           int
	killedCount, appliedCount int
	passesWithoutMutantCache  map[mutantRun]bool // for each run that has failed with a mutant, whether it passes without one
	// killingRunByMutant maps the description of each killed mutant to the run that detected it.
	killingRunByMutant map[string]mutantRun
}

// Plant runs the mutation test. It writes one line for each mutant, and then how many were killed out of how many were
// applied. It returns the exit status, which is 1 if any mutant survived. If the argument named only is not empty,
// Plant tests just the mutants whose file name, description or named test contains that text. If refresh is set, Plant
// records in killers.go which run detected each mutant.
func Plant(root string, firstSeed uint64, workers int, only string, refresh bool, limit time.Duration, out io.Writer) int {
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
	p := &mutationTest{moduleRoot: root, dir: dir, firstSeed: firstSeed, output: out, passesWithoutMutantCache: map[mutantRun]bool{}, killingRunByMutant: map[string]mutantRun{}}
	var chosen []*mutant
	for _, m := range mutants {
		if strings.Contains(m.file+": "+m.bugDescription+": "+killingTestsByMutant[m.bugDescription].name, only) {
			chosen = append(chosen, &m)
		}
	}
	if slices.ContainsFunc(chosen, (*mutant).needsSimulator) {
		tree := filepath.Join(dir, "as-it-is")
		if err = copyModule(root, tree); err == nil {
			p.unmutatedSimPath, err = buildSim(ctx, tree)
		}
		if err != nil {
			fmt.Fprintln(out, err)
			return 2
		}
	}
	var all sync.WaitGroup
	for i := range workers {
		all.Go(func() { p.testMutants(ctx, i, chosen) })
	}
	all.Wait()
	if missing := len(chosen) - p.appliedCount; missing > 0 {
		fmt.Fprintf(out, "%d were not planted\n", missing)
	}
	if refresh {
		if err := writeKillingRunsFile(root, chosen, p.killingRunByMutant); err != nil {
			fmt.Fprintln(out, err)
		}
	}
	fmt.Fprintf(out, "%d/%d\n", p.killedCount, p.appliedCount)
	if p.killedCount < len(chosen) {
		return 1
	}
	return 0
}

// runMutantsCommand implements the command sim --mutants.
func runMutantsCommand(seed uint64, workers int, parts []string, refresh bool, limit time.Duration, out, stderr io.Writer) int {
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

func (p *mutationTest) testMutants(ctx context.Context, worker int, chosen []*mutant) {
	tree := filepath.Join(p.dir, fmt.Sprint("tree", worker))
	if err := copyModule(p.moduleRoot, tree); err != nil {
		p.printf("%v", err)
		return
	}
	for {
		p.mu.Lock()
		n := p.nextMutantIndex
		p.nextMutantIndex++
		p.mu.Unlock()
		if n >= len(chosen) || ctx.Err() != nil {
			return
		}
		m := chosen[n]
		began := time.Now()
		by, reason, err := p.applyAndTestMutant(ctx, tree, m)
		took := time.Since(began).Round(time.Second)
		switch {
		case ctx.Err() != nil && reason == "":
			p.printf("no time left %s: %s", m.file, m.bugDescription)
		case err != nil:
			p.printf("not planted  %s: %s: %v", m.file, m.bugDescription, err)
		case reason == "":
			p.recordOutcome(m, nil)
			p.printf("SURVIVES     %s: %s (%v)", m.file, m.bugDescription, took)
		default:
			p.recordOutcome(m, &by)
			p.printf("killed       %s: %s (%v; %s)", m.file, m.bugDescription, took, reason)
		}
	}
}

func (p *mutationTest) recordOutcome(m *mutant, by *mutantRun) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.appliedCount++
	if by != nil {
		p.killedCount++
		if m.needsSimulator() {
			p.killingRunByMutant[m.bugDescription] = *by
		}
	}
}

func (p *mutationTest) printf(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	fmt.Fprintf(p.output, format+"\n", args...)
}

// applyAndTestMutant applies the mutant m to a copy of the module and runs the simulator on it. It returns the run that
// detected the mutant, and the violation that this run reported. The violation is "" if no run detected the mutant.
// For a mutant with a named test, it runs that test and returns its failure.
func (p *mutationTest) applyAndTestMutant(ctx context.Context, tree string, m *mutant) (detectingRun mutantRun, reason string, err error) {
	name := filepath.Join(tree, filepath.FromSlash(m.file))
	was, err := os.ReadFile(name)
	if err != nil {
		return detectingRun, "", err
	}
	if n := bytes.Count(was, []byte(m.originalText)); n != 1 {
		return detectingRun, "", fmt.Errorf("its place is there %d times", n)
	}
	if err := os.WriteFile(name, bytes.Replace(was, []byte(m.originalText), []byte(m.replacementText), 1), 0o644); err != nil {
		return detectingRun, "", err
	}
	defer os.WriteFile(name, was, 0o644)
	if !m.needsSimulator() {
		reason, err = p.runNamedTest(ctx, killingTestsByMutant[m.bugDescription], m, name)
		return detectingRun, reason, err
	}
	program, err := buildSim(ctx, tree)
	if err != nil {
		return detectingRun, "", err
	}
	for _, g := range p.runsToTry(m) {
		if reason := runSimulator(ctx, program, g); reason != "" && p.passesWithoutMutant(ctx, g) {
			return g, reason, nil
		}
	}
	return detectingRun, "", nil
}

// runsToTry returns the simulator runs to try for a mutant. If killers.go records a run that detected the mutant
// earlier, that run comes first.
func (p *mutationTest) runsToTry(m *mutant) (list []mutantRun) {
	if g, known := killingRunsByMutant[m.bugDescription]; known {
		list = append(list, g)
	}
	if m.needsHistories() || m.needsDisks() {
		for i := range uint64(historyRunsPerMutant) {
			list = append(list, mutantRun{seed: p.firstSeed + i, checksHistories: m.needsHistories(), checksDisks: m.needsDisks()})
		}
		return list
	}
	for i := range uint64(faultRunsPerMutant) {
		if i == faultRunsBeforeFaultFree {
			for calm := range uint64(faultFreeRunsPerMutant) {
				list = append(list, mutantRun{seed: p.firstSeed + calm, faultFree: true})
			}
		}
		list = append(list, mutantRun{seed: p.firstSeed + i})
	}
	return list
}

// passesWithoutMutant reports whether the unchanged source passes the run. It caches the result.
func (p *mutationTest) passesWithoutMutant(ctx context.Context, g mutantRun) bool {
	p.mu.Lock()
	passed, known := p.passesWithoutMutantCache[g]
	p.mu.Unlock()
	if known {
		return passed
	}
	reason := runSimulator(ctx, p.unmutatedSimPath, g)
	if reason != "" {
		p.printf("a run of no use: the source as it is fails: %s", reason)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.passesWithoutMutantCache[g] = reason == ""
	return reason == ""
}

// runSimulator executes one run up to its first violation, and returns that violation or "".
func runSimulator(ctx context.Context, program string, g mutantRun) string {
	limited, cancel := context.WithTimeout(ctx, mutantRunTimeout)
	defer cancel()
	args := []string{"--workers=1", "--first", fmt.Sprint("--calm=", g.faultFree), fmt.Sprint("--histories=", g.checksHistories), fmt.Sprint("--disks=", g.checksDisks), fmt.Sprint("--seed=", g.seed)}
	out, err := exec.CommandContext(limited, program, args...).CombinedOutput()
	switch {
	case err == nil, ctx.Err() != nil:
		return ""
	case limited.Err() != nil:
		return fmt.Sprintf("seed %d comes to no end", g.seed)
	}
	line, _, _ := strings.Cut(string(out), "\n")
	return line[:min(len(line), 200)]
}

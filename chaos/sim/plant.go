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
	"strings"
	"sync"
	"time"
)

// Plant plants each of the known bugs in a copy of the module and lets the simulator look for it. A bug is killed where a run breaks a promise,
// panics or does not end, and the source as it is passes the same run; it survives where no run of the list finds it.

const (
	// mutantSeeds is how many runs with faults, and calmSeeds how many without, look for one bug. Some bugs show only where nothing excuses them.
	mutantSeeds = 12
	calmSeeds   = 3
	// historySeeds replaces both for the histories. Those runs are short, and each has only some kinds of fault.
	historySeeds = 100
	// calmFrom is how many runs with faults come first: most bugs show in any of them.
	calmFrom = 2
	// mutantRunMax is how long one run may take: many times what it takes, so that who comes to no end is found out.
	mutantRunMax = time.Minute
	// plantMax is how long Plant may take where nobody says.
	plantMax = 2 * time.Hour
)

// game is one run that may find a bug.
type game struct {
	seed      uint64
	calm      bool // without faults
	histories bool
}

// plantation is the work of Plant.
type plantation struct {
	root  string // of the module
	dir   string // where copies are made
	first uint64
	out   io.Writer
	plain string // the simulator of the source as it is

	mu              sync.Mutex
	next            int
	killed, planted int
	passes          map[game]bool // what the source as it is makes of a run that found something
	found           map[string]game
}

// Plant writes a line per bug, and at the end how many were killed of how many. It returns the exit status: 1 where one survived. only, if not
// empty, is a part of the file names, or of what is said of them, of those that are planted. refresh has it write down which run found each.
func Plant(root string, first uint64, workers int, only string, refresh bool, limit time.Duration, out io.Writer) int {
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
	p := &plantation{root: root, dir: dir, first: first, out: out, passes: map[game]bool{}, found: map[string]game{}}
	var chosen []*mutant
	for _, m := range mutants {
		if strings.Contains(m.file+": "+m.breaks, only) {
			chosen = append(chosen, &m)
		}
	}
	tree := filepath.Join(dir, "as-it-is")
	if err = copyModule(root, tree); err == nil {
		p.plain, err = buildSim(ctx, tree)
	}
	if err != nil {
		fmt.Fprintln(out, err)
		return 2
	}
	var all sync.WaitGroup
	for i := range workers {
		all.Go(func() { p.work(ctx, i, chosen) })
	}
	all.Wait()
	if missing := len(chosen) - p.planted; missing > 0 {
		fmt.Fprintf(out, "%d were not planted\n", missing)
	}
	if refresh {
		if err := writeKillers(root, chosen, p.found); err != nil {
			fmt.Fprintln(out, err)
		}
	}
	fmt.Fprintf(out, "%d/%d\n", p.killed, p.planted)
	if p.killed < len(chosen) {
		return 1
	}
	return 0
}

// plantAll is the command sim --mutants.
func plantAll(seed uint64, workers int, parts []string, refresh bool, limit time.Duration, out, complaints io.Writer) int {
	root, err := moduleRoot()
	if err != nil || len(parts) > 1 {
		fmt.Fprintln(complaints, errors.Join(err, errors.New("one part of a file's name at most")))
		return 2
	}
	if limit == 0 {
		limit = plantMax
	}
	return Plant(root, seed, workers, strings.Join(parts, ""), refresh, limit, out)
}

func (p *plantation) work(ctx context.Context, worker int, chosen []*mutant) {
	tree := filepath.Join(p.dir, fmt.Sprint("tree", worker))
	if err := copyModule(p.root, tree); err != nil {
		p.say("%v", err)
		return
	}
	for {
		p.mu.Lock()
		n := p.next
		p.next++
		p.mu.Unlock()
		if n >= len(chosen) || ctx.Err() != nil {
			return
		}
		m := chosen[n]
		began := time.Now()
		by, why, err := p.try(ctx, tree, m)
		took := time.Since(began).Round(time.Second)
		switch {
		case ctx.Err() != nil && why == "":
			p.say("no time left %s: %s", m.file, m.breaks)
		case err != nil:
			p.say("not planted  %s: %s: %v", m.file, m.breaks, err)
		case why == "":
			p.count(m, nil)
			p.say("SURVIVES     %s: %s (%v)", m.file, m.breaks, took)
		default:
			p.count(m, &by)
			p.say("killed       %s: %s (%v; %s)", m.file, m.breaks, took, why)
		}
	}
}

func (p *plantation) count(m *mutant, by *game) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.planted++
	if by != nil {
		p.killed++
		p.found[m.breaks] = *by
	}
}

func (p *plantation) say(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	fmt.Fprintf(p.out, format+"\n", args...)
}

// try plants one bug, and says which run found it, and how; "" if none did.
func (p *plantation) try(ctx context.Context, tree string, m *mutant) (by game, why string, err error) {
	name := filepath.Join(tree, filepath.FromSlash(m.file))
	was, err := os.ReadFile(name)
	if err != nil {
		return by, "", err
	}
	if n := bytes.Count(was, []byte(m.was)); n != 1 {
		return by, "", fmt.Errorf("its place is there %d times", n)
	}
	if err := os.WriteFile(name, bytes.Replace(was, []byte(m.was), []byte(m.is), 1), 0o644); err != nil {
		return by, "", err
	}
	defer os.WriteFile(name, was, 0o644)
	program, err := buildSim(ctx, tree)
	if err != nil {
		return by, "", err
	}
	for _, g := range p.games(m) {
		if why := playGame(ctx, program, g); why != "" && p.isPassed(ctx, g) {
			return g, why, nil
		}
	}
	return by, "", nil
}

// games are the runs that look for a bug: first the one that has found it before.
func (p *plantation) games(m *mutant) (list []game) {
	if g, known := killers[m.breaks]; known {
		list = append(list, g)
	}
	if m.needsHistories() {
		for i := range uint64(historySeeds) {
			list = append(list, game{seed: p.first + i, histories: true})
		}
		return list
	}
	for i := range uint64(mutantSeeds) {
		if i == calmFrom {
			for calm := range uint64(calmSeeds) {
				list = append(list, game{seed: p.first + calm, calm: true})
			}
		}
		list = append(list, game{seed: p.first + i})
	}
	return list
}

// isPassed says whether the source as it is passes the run. It is asked only where a run has found something.
func (p *plantation) isPassed(ctx context.Context, g game) bool {
	p.mu.Lock()
	passed, known := p.passes[g]
	p.mu.Unlock()
	if known {
		return passed
	}
	why := playGame(ctx, p.plain, g)
	if why != "" {
		p.say("a run of no use: the source as it is fails: %s", why)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.passes[g] = why == ""
	return why == ""
}

// playGame plays one run to its first violation, and tells what is wrong, "" for nothing.
func playGame(ctx context.Context, program string, g game) string {
	limited, cancel := context.WithTimeout(ctx, mutantRunMax)
	defer cancel()
	words := []string{"--workers=1", "--first", fmt.Sprint("--calm=", g.calm), fmt.Sprint("--histories=", g.histories), fmt.Sprint("--seed=", g.seed)}
	out, err := exec.CommandContext(limited, program, words...).CombinedOutput()
	switch {
	case err == nil, ctx.Err() != nil:
		return ""
	case limited.Err() != nil:
		return fmt.Sprintf("seed %d comes to no end", g.seed)
	}
	line, _, _ := strings.Cut(string(out), "\n")
	return line[:min(len(line), 200)]
}

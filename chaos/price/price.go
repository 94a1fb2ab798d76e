package price

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"kleeblatt/chaos/scenario"
	"kleeblatt/chaos/systems"
)

const (
	// warmup is how many messages come before those that are counted: tables, buffers and caches have their sizes then.
	warmup = 2_000
	// counted is how many publications or calls a figure is made of. With a tenth of them what the node does by the clock is some percent.
	counted = 10_000
	// batchPause is the time between two batches. It outlasts the loop's short wait, so that the node parks after every batch.
	// Otherwise the count would depend on how quickly the machine runs the clients.
	batchPause = 5 * time.Millisecond
	// startTime bounds the start of the nodes, which are some 50 times slower under valgrind.
	startTime = 90 * time.Second
	// flowTime bounds a flow, which may have to compile a benchmark at low priority first.
	flowTime = 6 * time.Minute
)

// Options say what is counted.
type Options struct {
	Wanted   func(flow string) bool // nil: all
	Profiles string                 // folder for callgrind's files; "": they are deleted
	Progress io.Writer
}

// Price is what a message of a flow costs.
type Price struct {
	Flow         string
	Instructions int
}

// under is the loopback network with a node under valgrind.
type under struct {
	systems.Net
	dir string
}

// Start starts valgrind, which becomes the node.
func (u under) Start(_ int, cmd *exec.Cmd) error {
	if err := below(cmd, filepath.Join(u.dir, "node0")); err != nil {
		return err
	}
	return cmd.Start()
}

// below puts a program under valgrind. Time is 50 times slower for it, so what it does by the clock would be most of its work: signals that
// preempt goroutines, and collecting the garbage of what goes on beside the messages.
func below(cmd *exec.Cmd, profile string) error {
	path, err := exec.LookPath("valgrind")
	if err != nil {
		return errors.New("counting instructions needs valgrind (apt install valgrind)")
	}
	cmd.Args = append([]string{path, "--tool=callgrind", "--callgrind-out-file=" + profile}, cmd.Args...)
	cmd.Path, cmd.Err = path, nil
	cmd.Env = append(os.Environ(), "GODEBUG=asyncpreemptoff=1", "GOMAXPROCS=1", "GOGC=off")
	return nil
}

// Run counts the flows, one after the other.
func Run(ctx context.Context, o Options) (prices []Price, err error) {
	home, err := os.MkdirTemp("", "kleeblatt-price-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(home)
	for i := range flows {
		f := &flows[i]
		if o.Wanted != nil && !o.Wanted(f.name) {
			continue
		}
		fmt.Fprintf(o.Progress, "%s …\n", f.name)
		dir, err := os.MkdirTemp(home, "")
		if err != nil {
			return prices, err
		}
		count := f.count
		if f.benchmark != "" {
			count = f.countBenchmark
		}
		inTime, cancel := context.WithTimeout(ctx, flowTime)
		n, profile, err := count(inTime, dir)
		cancel()
		if err == nil && o.Profiles != "" {
			err = os.Rename(profile, filepath.Join(o.Profiles, strings.ReplaceAll(f.name, " ", "-")))
		}
		if err != nil {
			return prices, fmt.Errorf("%s: %w", f.name, err)
		}
		prices = append(prices, Price{f.name, n})
	}
	return prices, nil
}

// count plays a flow on a node of its own, and returns the instructions of a message, and callgrind's file.
func (f *flow) count(ctx context.Context, dir string) (n int, profile string, err error) {
	s, err := systems.Load("single")
	if err == nil {
		err = s.Find()
	}
	if err != nil {
		return 0, "", err
	}
	c, err := systems.StartIn(under{systems.Pinned(""), dir}, s, 1, dir)
	if err != nil {
		return 0, "", err
	}
	defer c.Stop()
	starting, started := context.WithTimeout(ctx, startTime)
	defer started()
	if err := scenario.Complete(starting, c); err != nil {
		return 0, "", err
	}
	p, err := f.gather(ctx, c.URLs[0])
	defer p.leave()
	defer context.AfterFunc(ctx, p.leave)()
	play := func(batches int) {
		for ; batches > 0 && err == nil; batches-- {
			time.Sleep(batchPause)
			err = p.play()
		}
	}
	tell := func(command string) { // to valgrind
		if err == nil {
			var out []byte
			if out, err = exec.CommandContext(ctx, "vgdb", "--pid="+strconv.Itoa(c.PIDs()[0]), command).CombinedOutput(); err != nil {
				err = fmt.Errorf("vgdb %s: %w\n%s", command, err, out)
			}
		}
	}
	batches := counted / p.batch
	play(warmup / p.batch)
	tell("zero")
	play(batches)
	tell("dump")
	if err != nil {
		return 0, "", err
	}
	profile = filepath.Join(dir, "node0.1")
	n, err = total(profile)
	return n / (batches * p.batch * len(p.receivers)), profile, err
}

// countBenchmark counts a benchmark twice, once with twice as many messages. The difference is theirs alone.
func (f *flow) countBenchmark(ctx context.Context, dir string) (n int, profile string, err error) {
	program := filepath.Join(dir, "node.test")
	if out, err := exec.CommandContext(ctx, "go", "test", "-vet=off", "-c", "-o", program, "./internal/node").CombinedOutput(); err != nil {
		return 0, "", fmt.Errorf("%w (run this command in the source directory)\n%s", err, out)
	}
	var totals [2]int
	for i := range totals {
		profile = filepath.Join(dir, fmt.Sprintf("benchmark%d", i))
		cmd := exec.CommandContext(ctx, program, "-test.run", "^$", "-test.bench", f.benchmark, "-test.benchtime", fmt.Sprintf("%dx", (i+1)*counted))
		if err := below(cmd, profile); err != nil {
			return 0, "", err
		}
		if out, err := cmd.CombinedOutput(); err != nil {
			return 0, "", fmt.Errorf("%w\n%s", err, out)
		}
		if totals[i], err = total(profile); err != nil {
			return 0, "", err
		}
	}
	return (totals[1] - totals[0]) / counted, profile, nil
}

// total is the sum that a file of callgrind's ends with.
func total(file string) (int, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	for line := range bytes.Lines(text) {
		if rest, ok := bytes.CutPrefix(line, []byte("totals: ")); ok {
			return strconv.Atoi(string(bytes.TrimSpace(rest)))
		}
	}
	return 0, fmt.Errorf("%s has no totals", file)
}

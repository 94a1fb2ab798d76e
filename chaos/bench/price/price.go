package price

import (
	"bytes"
	"cmp"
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

	"kleeblatt/chaos/eval/scenario"
	"kleeblatt/internal/testing/child"
	"kleeblatt/internal/testing/systems"
)

const (
	// warmup is the number of messages sent before counting starts, so that
	// tables, buffers and caches have reached their final size.
	warmup = 2_000
	// counted is the number of publications or calls per measurement. With a
	// tenth as many, the node's periodic work would add several percent.
	counted = 10_000
	// batchPause is the time between two batches. It outlasts the loop's short wait, so that the
	// node parks after every batch. Otherwise the count would depend on how quickly the machine
	// runs the clients.
	batchPause = 5 * time.Millisecond
	// startTime bounds the startup of a node, which is about 50 times slower
	// under valgrind.
	startTime = 90 * time.Second
	// flowTime bounds a flow, which may have to compile a benchmark at low priority first.
	flowTime = 6 * time.Minute
)

// Options configures [Run].
type Options struct {
	Wanted   func(flow string) bool // selects flows by name; nil selects all
	Profiles string                 // directory for callgrind's profiles; "" discards them
	Progress io.Writer
}

// Price is the instruction count per message of one flow.
type Price struct {
	Flow         string
	Instructions int
}

// wrapInCallgrind rewrites cmd to run under callgrind. The program then runs 50
// times slower, so time-driven work would dominate the count. It therefore
// disables preemption signals and garbage collection.
func wrapInCallgrind(cmd *exec.Cmd, profile string) {
	cmd.Args = append([]string{"valgrind", "--tool=callgrind", "--callgrind-out-file=" + profile}, cmd.Args...)
	cmd.Env = append(os.Environ(), "GODEBUG=asyncpreemptoff=1", "GOMAXPROCS=1", "GOGC=off")
	cmd.Path, cmd.Err = exec.LookPath("valgrind")
	if cmd.Err != nil {
		cmd.Err = errors.New("counting instructions needs valgrind (apt install valgrind)")
	}
}

// Run measures the selected flows one at a time.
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

// count runs the flow on a new node. It returns the instructions per message
// and the path of the profile.
func (f *flow) count(ctx context.Context, dir string) (n int, profile string, err error) {
	s, err := systems.Load("single")
	if err != nil {
		return 0, "", err
	}
	network := systems.Editing(systems.Pinned(""), func(_ int, cmd *exec.Cmd) {
		wrapInCallgrind(cmd, filepath.Join(dir, "node0"))
	})
	c, err := systems.Launch(ctx,
		systems.Config{System: s, Nodes: 1, Dir: dir, Net: network, Await: scenario.Complete, Timeout: startTime})
	if err != nil {
		return 0, "", err
	}
	defer c.Stop()
	p, err := f.connect(ctx, c.URLs[0])
	defer p.leave()
	defer context.AfterFunc(ctx, p.leave)()
	play := func(batches int) {
		for ; batches > 0 && err == nil; batches-- {
			time.Sleep(batchPause)
			err = p.play()
		}
	}
	vgdb := func(command string) { // sends a monitor command to callgrind
		if err == nil {
			err = child.Run(exec.CommandContext(ctx, "vgdb", "--pid="+strconv.Itoa(c.PIDs()[0]), command))
		}
	}
	batches := counted / p.batch
	play(warmup / p.batch)
	vgdb("zero")
	play(batches)
	vgdb("dump")
	if err != nil {
		return 0, "", err
	}
	profile = filepath.Join(dir, "node0.1")
	n, err = total(profile)
	return n / (batches * p.batch * len(p.receivers)), profile, err
}

// countBenchmark runs the flow's benchmark with n and 2n messages. The
// difference between the two counts excludes startup costs.
func (f *flow) countBenchmark(ctx context.Context, dir string) (n int, profile string, err error) {
	program := filepath.Join(dir, "price.test")
	if out, err := exec.CommandContext(ctx, "go", "test", "-vet=off", "-c", "-o", program,
		"./chaos/bench/price").CombinedOutput(); err != nil {
		return 0, "", fmt.Errorf("%w (run this command in the source directory)\n%s", err, out)
	}
	messages := cmp.Or(f.messages, counted)
	var totals [2]int
	for i := range totals {
		profile = filepath.Join(dir, fmt.Sprintf("benchmark%d", i))
		cmd := exec.CommandContext(ctx, program, "-test.run", "^$", "-test.bench", f.benchmark,
			"-test.benchtime", fmt.Sprintf("%dx", (i+1)*messages))
		wrapInCallgrind(cmd, profile)
		if err := child.Run(cmd); err != nil {
			return 0, "", err
		}
		totals[i], err = total(profile)
		if err != nil {
			return 0, "", err
		}
	}
	return (totals[1] - totals[0]) / messages, profile, nil
}

// total returns the instruction count from the totals line of a callgrind
// profile.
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

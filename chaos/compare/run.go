package compare

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"kleeblatt/chaos/scenario"
	"kleeblatt/chaos/systems"
	"kleeblatt/internal/bench"
)

const (
	// warmup is before each measured part.
	warmup = 400 * time.Millisecond
	// startTime bounds the start of a program, until it takes clients and a cluster is complete.
	startTime = 30 * time.Second
	// startNodes is how many nodes may take that long; more have more. Between more of them events are not tried: all pairs of 40 nodes at
	// once would keep these from coming to rest on one processor.
	startNodes = 8
	// logBytes is what is told of the log of a program that does not start.
	logBytes = 1000
)

// Options say what is compared. All are needed but those that say otherwise.
type Options struct {
	Rounds   int
	Duration time.Duration     // measured in each run
	Rows     *regexp.Regexp    // the rows that are wanted
	Cluster  bool              // three nodes against one, too
	Workers  bool              // two workers against one, too
	Ways     bool              // other serializers and transports against MessagePack over WebSocket, too
	Upkeep   bool              // what a cluster costs beside its messages, too
	Also     []*systems.System // routers beside the null router; nil: none
	Commit   string            // what was built
	Each     func(Result)      // is told of each run at once; nil: nobody
	Progress io.Writer         // for people who wait
}

// Result is one run: what a program did with a row's load in one round.
type Result struct {
	Round   int           `json:"round"`
	What    string        `json:"what"`
	Program string        `json:"program"`
	Load    float64       `json:"load_average"` // of the machine, behind the run
	Report  *bench.Report `json:"report,omitempty"`
	Error   string        `json:"error,omitempty"` // why there is no report, or what is wrong with it
}

// run is one comparison.
type run struct {
	Options
	home      string
	generator string // kleeblatt
	results   []Result
	upkept    int // rows of the table of upkeep
}

// Run compares, and writes the tables to out. It reports whether everything arrived once and in order.
func Run(ctx context.Context, o Options, out io.Writer) (clean bool, err error) {
	switch {
	case runtime.GOOS != "linux":
		return false, errors.New("compare requires Linux, because it pins processes to CPUs and reads their usage from /proc")
	case runtime.NumCPU() < 2:
		return false, errors.New("compare requires two CPUs: one for the routers and one for the load generator")
	}
	r := &run{Options: o}
	kleeblatt, err := systems.Load("single")
	if err == nil {
		err = kleeblatt.Find()
	}
	if err != nil {
		return false, err
	}
	r.generator = kleeblatt.Path()
	if r.home, err = os.MkdirTemp("", "kleeblatt-compare-"); err != nil {
		return false, err
	}
	defer os.RemoveAll(r.home)
	err = r.compare(ctx, out, &againstNull, o.Also)
	if err == nil && o.Cluster {
		err = r.compare(ctx, out, &againstOneNode, nil)
	}
	if err == nil && o.Workers {
		err = r.compare(ctx, out, &againstOneWorker, nil)
	}
	if err == nil && o.Ways {
		err = r.compare(ctx, out, &againstMsgPack, nil)
	}
	if err == nil && o.Upkeep {
		err = r.upkeep(ctx, out)
	}
	switch {
	case err != nil:
		return false, err
	case len(r.results)+r.upkept == 0:
		return false, fmt.Errorf("no workload matches %q", o.Rows)
	}
	fmt.Fprint(out, summary(scenario.ThisMachine(), o, r.results))
	return !slices.ContainsFunc(r.results, func(r Result) bool { return r.Error != "" }), nil
}

// compare fills one table.
func (r *run) compare(ctx context.Context, out io.Writer, t *table, also []*systems.System) error {
	rows := slices.DeleteFunc(slices.Clone(t.rows), func(w row) bool { return !r.Rows.MatchString(w.what) })
	if len(rows) == 0 {
		return nil
	}
	var running []contestant
	defer func() {
		for _, c := range running {
			c.Stop()
		}
	}()
	start := func(s *systems.System, p *program) error {
		c, err := r.start(ctx, s, p.nodes, p.processors)
		running = append(running, contestant{c, p})
		return err
	}
	for i := range t.programs {
		p := &t.programs[i]
		s, err := systems.Load(p.system)
		if err != nil {
			return err
		}
		s.Name = p.name
		p.open(s)
		if err := start(s, p); err != nil {
			return err
		}
	}
	for _, s := range also {
		if err := start(s, &program{nodes: 1, processors: 1}); err != nil {
			return err
		}
	}
	began := len(r.results)
	for round := range r.Rounds {
		fmt.Fprintf(r.Progress, "%s and %s: round %d of %d\n", t.programs[0].name, t.programs[1].name, round+1, r.Rounds)
		for _, w := range rows {
			for _, c := range running {
				if err := r.measure(ctx, round+1, &w, c); err != nil {
					return err
				}
			}
		}
	}
	_, err := fmt.Fprintln(out, t.text(r.results[began:]))
	return err
}

// contestant is a program that runs.
type contestant struct {
	*systems.Cluster
	*program
}

// seat is where the nodes of a program run: in this program's folder, and with as many threads as they have processors.
type seat struct {
	systems.Net
	processors int
}

func (s seat) Start(i int, cmd *exec.Cmd) error {
	cmd.Dir, cmd.Env = "", append(os.Environ(), fmt.Sprintf("GOMAXPROCS=%d", s.processors))
	return s.Net.Start(i, cmd)
}

// start starts a program on the first processors, and waits until it can be measured.
func (r *run) start(ctx context.Context, s *systems.System, nodes, processors int) (*systems.Cluster, error) {
	if err := s.Find(); err != nil {
		return &systems.Cluster{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, startTime*time.Duration(1+nodes/startNodes))
	defer cancel()
	c, err := systems.StartIn(seat{systems.Pinned(fmt.Sprintf("0-%d", processors-1)), processors}, s, nodes, r.home)
	await := scenario.Complete
	if nodes > startNodes {
		await = scenario.Settled
	}
	if err == nil {
		err = await(ctx, c)
	}
	if err != nil {
		log, _ := os.ReadFile(filepath.Join(r.home, s.Name+"-0", "log"))
		err = fmt.Errorf("%s failed to start: %w\n%s", s.Name, err, log[max(0, len(log)-logBytes):])
	}
	return c, err
}

// measure runs the generator once, on the last processor. The error is that of ctx alone: a run that fails is a result.
func (r *run) measure(ctx context.Context, round int, w *row, c contestant) error {
	words := append([]string{"-c", fmt.Sprint(runtime.NumCPU() - 1), r.generator, "bench"}, strings.Fields(w.load+" "+c.Fill(0, c.words))...)
	words = append(words, "-o", "json", "--realm", c.System.Realm, "--url", c.url())
	if !w.timed {
		words = append(words, "--duration", r.Duration.String(), "--warmup", warmup.String())
	}
	if len(c.URLs) > 1 {
		words = append(words, "--receiver-url", strings.Join(w.receivers(c.URLs), ","))
	}
	for _, pid := range c.PIDs() {
		words = append(words, "--pid", fmt.Sprint(pid))
	}
	cmd := exec.CommandContext(ctx, "taskset", words...)
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1")
	var complaints strings.Builder
	cmd.Stderr = &complaints
	report, err := cmd.Output()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	result := Result{Round: round, What: w.what, Program: c.System.Name, Load: loadAverage()}
	if json.Unmarshal(report, &result.Report) != nil {
		result.Report = nil
	}
	switch {
	case err != nil:
		result.Error = strings.TrimSpace(complaints.String() + " (" + err.Error() + ")")
	case result.Report == nil || result.Report.Routers == nil:
		result.Error = "it has ended"
	}
	if result.Error != "" {
		fmt.Fprintf(r.Progress, "%s, %s: %s\n", w.what, c.System.Name, result.Error)
	}
	r.results = append(r.results, result)
	if r.Each != nil {
		r.Each(result)
	}
	return nil
}

// loadAverage is that of the last minute.
func loadAverage() (load float64) {
	text, _ := os.ReadFile("/proc/loadavg")
	fmt.Sscan(string(text), &load)
	return load
}

package scenario

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"kleeblatt/internal/client/bench"
	"kleeblatt/internal/testing/stats"
	"kleeblatt/internal/testing/task"
)

const (
	// idleClients is the number of idle clients, if the file descriptor limit
	// allows it.
	idleClients = 10_000
	// filesSpare is the number of descriptors reserved for other uses.
	filesSpare = 500
	// calmTime lets the nodes settle after the last client has connected.
	calmTime = time.Second
	// aloneTime is how long the nodes are measured before the first client
	// connects.
	aloneTime = 2 * time.Second
)

// calm is a sample of the nodes' resource use.
type calm struct {
	at     time.Time
	cpu    time.Duration
	memory float64
}

// idlers connects many idle clients, each subscribed to its own topic, and
// measures their cost. Finally it checks that an event reaches each of them.
func idlers(ctx context.Context, l *lab) error {
	clients := idleClients
	if files := openFileLimit(); files > 0 {
		clients = min(clients, files-filesSpare)
	}
	alone, err := l.alone(ctx, aloneTime)
	if err != nil {
		return err
	}
	before, err := l.cluster.Memory()
	if err != nil {
		return err
	}
	var seen []calm
	r, err := bench.Run(ctx, bench.Config{
		Flow: bench.Idle, Client: l.anywhere(0), Sessions: clients, Concurrency: openers, PayloadBytes: payload,
		Duration: calmTime + l.cell.For, ProgressInterval: cpuEvery,
		Progress: func(p bench.Progress) {
			if m, err := l.cluster.Memory(); err == nil && p.Phase == "holding" {
				seen = append(seen, calm{time.Now(), l.cluster.CPUs(), float64(m.RSS)})
			}
		},
	})
	switch {
	case err != nil:
		return err
	case r.LostSessions > 0:
		return fmt.Errorf("a client did not report: %s", r.Problem)
	}
	for len(seen) > 0 && seen[0].at.Before(seen[len(seen)-1].at.Add(-l.cell.For)) {
		seen = seen[1:]
	}
	if len(seen) < 2 {
		return fmt.Errorf("the run was too short to sample the nodes' resource use")
	}
	var memory []float64
	for _, s := range seen {
		memory = append(memory, s.memory)
	}
	first := seen[0]
	last := seen[len(seen)-1]
	resident := stats.Quantile(memory, 0.5)
	n := l.cell.Nodes
	l.figure("idle sessions", float64(clients), "", clients)
	l.figure("resident per session", (resident-float64(before.RSS))/float64(clients), "bytes", clients)
	l.figure("resident, all nodes, before them", float64(before.RSS)/(1<<20), "MiB", n)
	l.figure("resident, all nodes, with them", resident/(1<<20), "MiB", n)
	l.figure("processor time per node",
		100*(last.cpu-first.cpu).Seconds()/last.at.Sub(first.at).Seconds()/float64(n), "%", n)
	l.figure("processor time per node without clients", alone/float64(n), "%", n)
	l.figure("not reached by an event in the end", float64(r.Lost), "", int(r.Sent))
	return nil
}

// alone waits for d, and returns the total CPU use of the nodes during that
// time, in percent of one CPU.
func (l *lab) alone(ctx context.Context, d time.Duration) (float64, error) {
	cpu := l.cluster.CPUs()
	began := time.Now()
	err := task.Pause(ctx, d)
	return 100 * (l.cluster.CPUs() - cpu).Seconds() / time.Since(began).Seconds(), err
}

// openFileLimit returns this process's soft limit on open files, which the
// nodes inherit. It returns 0 if the limit is unknown.
func openFileLimit() int {
	text, _ := os.ReadFile("/proc/self/limits")
	for l := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(l, "Max open files"); ok {
			soft, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
			n, _ := strconv.Atoi(soft) // "unlimited" yields 0
			return n
		}
	}
	return 0
}

package scenario

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/procfs"
	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
)

const (
	loopBound    = "bound from the busiest loop"
	processBound = "bound from the busiest process"

	// boundClients keeps enough requests in flight for both protocols to batch, as they do in a
	// saturated cluster.
	boundClients = 512
	// boundMargin is how long the load and the profiles run before and after the measured window.
	boundMargin = 500 * time.Millisecond
)

// loopFunctions are the goroutines of a node that cannot be spread over several CPUs. Raft's work
// counts as a loop of its own.
var loopFunctions = map[string]string{
	"kleeblatt/transport.(*loop).run":              "the router's loop",
	"kleeblatt/chaos/eval/baseline.(*etcdLog).run": "Raft's loop",
}

// churnSample is a reading of the counters of a churnBound run.
type churnSample struct {
	at               time.Time
	sessions, failed int
	nodes            []time.Duration // CPU time
	clients          time.Duration   // CPU time
}

// churnBound measures the CPU time that a session costs the busiest process and its busiest loop. A
// cluster cannot serve more sessions than fill that process's or loop's CPU, however many machines
// it has.
//
// The metric of a loop's busy time is of no use here, because it counts the time in which other
// nodes have the shared CPU. Instead, a CPU profile divides the exact CPU time of the process among
// its loops.
func churnBound(ctx context.Context, l *lab) error {
	opener, err := client.NewBareSessionOpener(l.anywhere(0))
	if err != nil {
		return err
	}
	leader := l.leader(ctx)
	var started, sessions, failed atomic.Int64
	var stop atomic.Bool
	defer stop.Store(true)
	for c := range boundClients {
		l.spawn(func() {
			for !stop.Load() && ctx.Err() == nil {
				if churnOnce(ctx, opener, c, int(started.Add(1)), 0).err == nil {
					sessions.Add(1)
				} else {
					failed.Add(1)
				}
			}
		})
	}
	profiles := make([][]byte, l.cell.Nodes)
	failures := make([]error, l.cell.Nodes)
	var profiling sync.WaitGroup
	for node := range profiles {
		profiling.Go(func() { profiles[node], failures[node] = l.cpuProfile(ctx, node, l.cell.Duration+2*boundMargin) })
	}
	var samples [2]churnSample
	for i, wait := range []time.Duration{boundMargin, l.cell.Duration} {
		task.Pause(ctx, wait) // if ctx ends, the profiles fail
		samples[i] = churnSample{time.Now(), int(sessions.Load()), int(failed.Load()), l.nodeCPUTimes(), ownCPU()}
	}
	profiling.Wait()
	stop.Store(true)
	if err := errors.Join(failures...); err != nil {
		return err
	}
	busiest, err := l.boundFigures(samples[0], samples[1], profiles)
	if err == nil && leader >= 0 {
		l.flag("busiest process is the leader", busiest == leader)
		l.flag("leader changed", l.leader(ctx) != leader)
	}
	return err
}

// boundFigures records the figures of the window between two samples, and returns the node that
// used the most CPU time.
func (l *lab) boundFigures(from, to churnSample, profiles [][]byte) (busiest int, err error) {
	sessions := to.sessions - from.sessions
	failed := to.failed - from.failed
	if sessions == 0 || len(from.nodes) != l.cell.Nodes || len(to.nodes) != l.cell.Nodes {
		return 0, errors.New("no session succeeded, or a node has exited")
	}
	used := make([]float64, l.cell.Nodes)
	total := 0.0
	for node := range used {
		used[node] = (to.nodes[node] - from.nodes[node]).Seconds()
		total += used[node]
		l.raw.Add(raw.Row{
			Kind:  raw.Point,
			Name:  "CPU time in the window, by node",
			What:  "s",
			Unit:  "node",
			X:     float64(node + 1),
			Value: used[node],
		})
		l.recordLoopTimes(node, used[node], profiles[node])
	}
	busiest = slices.Index(used, slices.Max(used))
	byFunction, all, err := samplesByFunction(profiles[busiest])
	if err != nil {
		return 0, fmt.Errorf("the CPU profile of node %d: %w", busiest+1, err)
	}
	loopSamples := 0
	for function, loop := range loopFunctions {
		n := byFunction[function]
		loopSamples = max(loopSamples, n)
		if n > 0 {
			l.figure("share of "+loop+" in the busiest process", percent(n, all), "%", all)
		}
	}
	if loopSamples == 0 || total == 0 {
		return 0, errors.New("the CPU time of the nodes or of their loops is unknown")
	}
	window := to.at.Sub(from.at).Seconds()
	l.figure(loopBound, float64(sessions)/(used[busiest]*float64(loopSamples)/float64(all)), "1/s", loopSamples)
	l.figure(processBound, float64(sessions)/used[busiest], "1/s", sessions)
	l.figure("sessions per second", float64(sessions)/window, "1/s", sessions)
	l.figure("sessions per CPU second", float64(sessions)/total, "1/s", sessions)
	l.figure("failed", percent(failed, sessions+failed), "%", sessions+failed)
	l.figure("nodes' CPU use", 100*total/window, "%", l.cell.Nodes)
	l.figure("clients' CPU use", 100*(to.clients-from.clients).Seconds()/window, "%", boundClients)
	return busiest, nil
}

// recordLoopTimes divides a node's CPU time among its loops. The report takes the busiest loop of
// any node from these rows.
func (l *lab) recordLoopTimes(node int, seconds float64, profile []byte) {
	byFunction, all, err := samplesByFunction(profile)
	if err != nil {
		return // this node is left out
	}
	for function, loop := range loopFunctions {
		if n := byFunction[function]; n > 0 {
			l.raw.Add(raw.Row{
				Kind: raw.Point, Name: "CPU time of " + loop + ", by node", What: "s", Unit: "node",
				X: float64(node + 1), Value: seconds * float64(n) / float64(all), Count: n,
			})
		}
	}
}

// nodeCPUTimes returns the CPU time of each node. It reads their CPU clocks, which unlike
// /proc/PID/stat are not rounded to 10 ms.
func (l *lab) nodeCPUTimes() (times []time.Duration) {
	for _, pid := range l.cluster.PIDs() {
		used, _ := procfs.CPUTime(pid)
		times = append(times, used)
	}
	return times
}

// cpuProfile records a node's CPU profile.
func (l *lab) cpuProfile(ctx context.Context, node int, duration time.Duration) ([]byte, error) {
	url := l.cluster.Fill(node,
		systems.AdminURL(l.cluster, fmt.Sprintf("/debug/pprof/profile?seconds=%.0f", duration.Seconds())))
	return scrape.Get(ctx, &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}, url, l.adminToken)
}

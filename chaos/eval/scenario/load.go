package scenario

import (
	"context"
	"fmt"
	"sync"
	"time"

	"kleeblatt/internal/ops/bench"
	"kleeblatt/internal/testing/stats"
	"kleeblatt/internal/testing/systems"
)

const (
	// warmup precedes each measured phase.
	warmup = 500 * time.Millisecond
	// phaseTick is the precision with which the start of the measured phase is
	// detected.
	phaseTick = 20 * time.Millisecond
	// cpuEvery is the interval between readings of CPU time. A reading is
	// expensive, because it scans all processes.
	cpuEvery = 200 * time.Millisecond
	// openers is the number of sessions that are opened concurrently.
	openers = 16
	// payload is the size of a message's argument in bytes.
	payload = 64
)

// spent tracks the nodes' CPU time in the measured phase of a load. It may miss
// up to cpuEvery at the end.
type spent struct {
	mu        sync.Mutex
	from, to  time.Duration
	at, until time.Time
}

// progress reads the CPU time periodically during the measured phase. A single
// reading at its end would be unreliable, because a busy machine might delay it
// until after the load.
func (s *spent) progress(p bench.Progress, read func() time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case p.Phase != "measuring":
	case s.at.IsZero():
		s.from, s.at = read(), time.Now()
		s.until = s.at
	case time.Since(s.until) >= cpuEvery:
		s.to, s.until = read(), time.Now()
	}
}

// perSecond returns the CPU seconds used per second, or 0 with fewer than two
// readings.
func (s *spent) perSecond() float64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.until.Equal(s.at) {
		return 0
	}
	return (s.to - s.from).Seconds() / s.until.Sub(s.at).Seconds()
}

// load runs a benchmark with the senders on one node and the receivers on
// another. If senders is -1, both are spread over all nodes. It returns the
// report and the nodes' CPU seconds per second. A lost session is an error,
// which voids the run.
func (l *lab) load(ctx context.Context, cfg bench.Config, senders, receivers int) (*bench.Report, float64, error) {
	cfg.Client = l.anywhere(0)
	if senders >= 0 {
		cfg.Client = l.config(senders % l.cell.Nodes)
		cfg.ReceiverURLs = l.cluster.URLs[receivers%l.cell.Nodes:][:1]
	}
	cfg.Dial = dialSession(l.system)
	cfg.Warmup = warmup
	cfg.Concurrency = openers
	cfg.ProgressInterval = phaseTick
	cfg.PayloadBytes = max(cfg.PayloadBytes, bench.MinPayloadBytes)
	cfg.InFlight = max(cfg.InFlight, 1)
	var s spent
	cfg.Progress = func(p bench.Progress) { s.progress(p, l.cluster.CPUs) }
	r, err := bench.Run(ctx, cfg)
	if err != nil {
		return nil, 0, err
	}
	if r.LostSessions > 0 {
		return nil, 0, fmt.Errorf("a client did not report: %s", r.Problem)
	}
	return r, s.perSecond(), nil
}

// events records the figures of a publish/subscribe load.
func (l *lab) events(name string, r *bench.Report, cpu float64) {
	l.figure(name+"events per second", r.ReceivedRate, "1/s", int(r.Received))
	l.perCPU(name+"events per CPU second", r.ReceivedRate, cpu)
	l.latency(name+"delivery", r.Latency)
	if r.Second != nil {
		l.latency(name+"acknowledgement", *r.Second)
	}
	l.figure(name+"lost", float64(r.Lost), "", int(r.Sent))
}

// latency records the median and the 99th percentile in milliseconds.
func (l *lab) latency(name string, micros bench.Latency) {
	l.figure(name+" p50", micros.P50/1e3, "ms", int(micros.Count))
	l.figure(name+" p99", micros.P99/1e3, "ms", int(micros.Count))
}

func (l *lab) perCPU(name string, rate, cpu float64) {
	if cpu > 0 {
		l.figure(name, rate/cpu, "1/s", 0)
	}
}

// literal runs the paper's open-loop workload, in which every client publishes
// at a fixed rate and every subscriber receives all events.
func (l *lab) literal(ctx context.Context, clients int, rate float64, duration time.Duration) error {
	r, cpu, err := l.load(ctx, bench.Config{
		Flow: bench.PubSub, Senders: clients, Receivers: clients, Topics: 1, Rate: rate * float64(clients),
		Duration: duration,
	}, -1, -1)
	if err != nil {
		return err
	}
	l.figure("events due per second", rate*float64(clients*clients), "1/s", 0)
	l.figure("events delivered per second", r.ReceivedRate, "1/s", int(r.Received))
	l.figure("lost or never published",
		max(0, 100*(1-r.ReceivedRate/(rate*float64(clients*clients)))), "%", int(r.Sent))
	l.figure("lost", float64(r.Lost), "", int(r.Sent))
	l.perCPU("events per CPU second", r.ReceivedRate, cpu)
	l.latency("delivery", r.Latency)
	return nil
}

// literalLoad reproduces the paper's load test, whose clients publish on a 1 ms
// timer.
func literalLoad(ctx context.Context, l *lab) error {
	phase := l.cell.Duration / 3
	if err := l.literal(ctx, 10, 1000, phase); err != nil {
		return err
	}
	return l.perPublication(ctx, phase)
}

// literalScaling runs two publishers and two subscribers per node. The load is
// closed-loop, because a timer would measure the offered rate and not the
// capacity.
func literalScaling(ctx context.Context, l *lab) error {
	clients := 2 * l.cell.Nodes
	r, cpu, err := l.load(ctx, bench.Config{
		Flow: bench.PubSub, Senders: clients, Receivers: clients, Topics: 1, InFlight: 16, PayloadBytes: payload,
		Duration: l.cell.Duration,
	}, -1, -1)
	if err != nil {
		return err
	}
	l.events("", r, cpu)
	return nil
}

// literalMemory samples memory under a light load. It also counts the delivered
// events, because low memory use means nothing if the router does not deliver.
func literalMemory(ctx context.Context, l *lab) error {
	watching, stopWaiting := context.WithCancel(ctx)
	var samples, pss []float64
	l.spawn(func() {
		l.watch(watching, func(m systems.Memory) {
			if m.Nodes == l.cell.Nodes {
				samples = append(samples, float64(m.RSS))
				pss = append(pss, float64(m.PSS))
			}
		})
	})
	err := l.literal(ctx, 10, 10, l.cell.Duration)
	stopWaiting()
	l.wg.Wait()
	if err != nil {
		return err
	}

	// The heaps grow at first.
	samples = samples[len(samples)*2/3:]
	pss = pss[len(pss)*2/3:]
	n := float64(l.cell.Nodes)
	l.figure("resident, all nodes, median", stats.Quantile(samples, 0.5)/(1<<20), "MiB", len(samples))
	l.figure("resident, all nodes, most", stats.Quantile(samples, 1)/(1<<20), "MiB", len(samples))
	l.figure("proportional, all nodes, median", stats.Quantile(pss, 0.5)/(1<<20), "MiB", len(pss))
	l.figure("resident per node, median", stats.Quantile(samples, 0.5)/n/(1<<20), "MiB", len(samples))
	return nil
}

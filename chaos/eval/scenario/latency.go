package scenario

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/stats"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
)

const latencyOffered = "one client per node subscribes to one new topic after the other: plainly, with `keep`, and with " +
	"`x_barrier`. It then registers new single-owner procedures, without and with `x_barrier`. Right after each response, " +
	"a client of every other node publishes or calls. Each of the five modes takes a fifth of the run"

// latencyLeadOut lets late events arrive, so that they do not count as missed.
const latencyLeadOut = 500 * time.Millisecond

// latencyMode is a way to subscribe or register.
type latencyMode struct {
	name       string
	isRegister bool
	keep       bool
	hasBarrier bool
}

var latencyModes = []latencyMode{
	{name: "plain SUBSCRIBE"},
	{name: "SUBSCRIBE with keep", keep: true},
	{name: "SUBSCRIBE with x_barrier", hasBarrier: true},
	{name: "REGISTER", isRegister: true},
	{name: "REGISTER with x_barrier", isRegister: true, hasBarrier: true},
}

func (m latencyMode) medianFigure() string { return m.name + ": median" }

func (m latencyMode) missedFigure() string {
	if m.isRegister {
		return m.name + ": calls that fail right afterwards"
	}
	return m.name + ": events missed right afterwards"
}

func latencyHeadlines() (headlines []Headline) {
	for _, m := range latencyModes {
		for _, figure := range []string{m.medianFigure(), m.missedFigure()} {
			headlines = append(headlines, Headline{figure, figure})
		}
	}
	return headlines
}

// latencyRun measures one mode, with one requesting client per node.
type latencyRun struct {
	lab     *lab
	mode    latencyMode
	senders []*client.Client // by node; they publish and call
	sent    atomic.Int64
	arrived atomic.Int64
}

// requestLatency measures how long SUBSCRIBE and REGISTER take, and how many events and calls are
// missed right after the response.
func requestLatency(ctx context.Context, l *lab) error {
	for _, mode := range latencyModes {
		if err := (&latencyRun{lab: l, mode: mode}).run(ctx); err != nil {
			return fmt.Errorf("%s: %w", mode.name, err)
		}
	}
	return nil
}

// period returns the time between two requests on one node. It exceeds the slowest request, so none
// waits for another one from its node, and every node contributes the same number of samples.
func (r *latencyRun) period() time.Duration { return 4*r.lab.cell.Delay + 50*time.Millisecond }

func (r *latencyRun) run(ctx context.Context) error {
	l := r.lab
	var requesters []*client.Client
	for node := range l.cell.Nodes {
		for _, role := range []*[]*client.Client{&requesters, &r.senders} {
			c, err := client.Dial(ctx, l.config(node))
			if err != nil {
				return err
			}
			defer c.Close()
			*role = append(*role, c)
		}
	}

	leader := l.leader(ctx)
	latencies := make([][]float64, l.cell.Nodes)
	failures := make([]error, l.cell.Nodes)
	start := time.Since(l.began)
	var running sync.WaitGroup
	for node, requester := range requesters {
		running.Go(func() {
			first := start + r.period()*time.Duration(node)/time.Duration(l.cell.Nodes)
			l.every(ctx, first, r.period(), first+l.cell.Duration/time.Duration(len(latencyModes)), func(k int) {
				ms, err := r.request(ctx, requester, node, k)
				latencies[node] = append(latencies[node], ms)
				failures[node] = cmp.Or(failures[node], err)
			})
		})
	}
	running.Wait()

	// The last events and calls are still in flight.
	if err := cmp.Or(append(failures, task.Pause(ctx, r.period()+latencyLeadOut))...); err != nil {
		return err
	}
	l.wg.Wait()

	r.figures(latencies, leader)
	return nil
}

// request times one request, and then uses its URI from every other node.
func (r *latencyRun) request(ctx context.Context, c *client.Client, node, k int) (ms float64, err error) {
	uri := fmt.Sprintf("scenario.latency.%d.%d.%d", slices.Index(latencyModes, r.mode), node, k)
	var custom map[string]any
	if r.mode.hasBarrier {
		custom = map[string]any{wamp.OptionBarrier: barrierTime.Milliseconds()}
	}

	at := r.lab.now()
	if r.mode.isRegister {
		_, err = c.Register(ctx, uri, &client.RegisterOptions{Custom: custom}, nothing)
	} else {
		options := subscribeOptions(r.mode.keep)
		options.Custom = custom
		_, err = c.SubscribeWith(ctx, uri, options, func(client.Event) { r.arrived.Add(1) })
	}
	ms = (r.lab.now() - at) * 1e3

	for other, sender := range r.senders {
		if other != node && err == nil {
			err = r.use(ctx, sender, uri)
		}
	}

	r.lab.raw.Add(raw.Row{Kind: raw.Attempt, T: at, Node: node + 1, What: r.mode.name, OK: err == nil, Ms: ms})
	return ms, err
}

// use publishes to a topic or calls a procedure, without waiting for the result.
func (r *latencyRun) use(ctx context.Context, sender *client.Client, uri string) error {
	r.sent.Add(1)
	if !r.mode.isRegister {
		return publishAndForget(ctx, sender, uri, client.Payload{})
	}

	r.lab.spawn(func() {
		if _, err := sender.Call(ctx, uri, client.Payload{}, nil); err == nil {
			r.arrived.Add(1)
		}
	})
	return nil
}

func (r *latencyRun) figures(latencies [][]float64, leader int) {
	l := r.lab
	all := slices.Concat(latencies...)
	l.figure(r.mode.medianFigure(), stats.Quantile(all, 0.5), "ms", len(all))
	l.figure(r.mode.name+": slowest", stats.Quantile(all, 1), "ms", len(all))
	if leader >= 0 {
		onLeader := latencies[leader]
		l.figure(r.mode.medianFigure()+" on the leader", stats.Quantile(onLeader, 0.5), "ms", len(onLeader))
	}

	sent := int(r.sent.Load())
	l.figure(r.mode.missedFigure(), percent(sent-int(r.arrived.Load()), sent), "%", sent)
}

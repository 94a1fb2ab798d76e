package continuity

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"syscall"
	"time"

	"kleeblatt/chaos/lab/figure"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
	"kleeblatt/transport/client"
)

const (
	// The crowd subscribes to crowdTopics topics, one each, which together get crowdRate events per
	// second.
	crowdTopics, crowdRate = 100, 100
	// maxConcurrentJoins is how many clients of the crowd connect at a time.
	maxConcurrentJoins = 64
	// idleTime is how long the nodes' CPU usage is measured before the kill.
	idleTime = 3 * time.Second
	// crowdGCPercent makes this process collect garbage rarely, because its clients share the CPUs
	// with the nodes.
	crowdGCPercent = 800
	// The goals: the time until all clients are back, and the CPU cost with keep relative to that
	// without.
	backGoal = 5 * time.Second
	costGoal = 2
)

// Crowd is the outcome for many clients that lost their node at the same time.
type Crowd struct {
	Clients  int           `json:"clients"`
	Keep     bool          `json:"keep"`
	Complete int           `json:"complete"`     // clients that reported no gap when they were back
	Back     figure.Figure `json:"back"`         // from the kill until a client had resumed
	Cost     float64       `json:"processor_us"` // CPU time of all nodes, in µs per client
	Tally    Tally         `json:"events"`
}

// measureCrowd connects the crowd to node 0 of a new cluster and kills that node.
func (r *run) measureCrowd(ctx context.Context, keep bool, report *Report) (err error) {
	defer debug.SetGCPercent(debug.SetGCPercent(crowdGCPercent))
	r.nodes, err = startNodes(ctx, systems.Pinned(""), r.cfg.Nodes, r.dir)
	if err != nil {
		return err
	}
	defer r.nodes.stop()
	leave, err := r.gather(ctx, keep)
	defer leave()
	if err != nil {
		return err
	}
	s := &scene{kind: "crowd", guarantee: guaranteeComplete}
	r.begin(s)
	task.Pause(ctx, idleTime)
	before := r.survivorsCPU()
	if err := task.Pause(ctx, idleTime); err != nil {
		return err
	}
	idle := float64(r.survivorsCPU()-before) / float64(idleTime)
	killed := r.now()
	before = r.survivorsCPU()
	r.logStep(s, "kill -9, node 0")
	r.nodes.cluster.End(0, syscall.SIGKILL, drainTimeout)
	r.await(ctx, settleTimeout, func(l *ledger) bool {
		return !slices.ContainsFunc(l.clients[len(l.publishers):], func(a *account) bool {
			return a.connectedAfter(killed) == nil
		})
	})
	c := &Crowd{Clients: r.cfg.Crowd, Keep: keep, Back: figure.Figure{P99: backGoal, Exact: true}}
	c.Cost = (float64(r.survivorsCPU()-before) - idle*float64(r.now()-killed)) / float64(time.Microsecond) /
		float64(c.Clients)
	r.locked(func(*ledger) { s.healed = r.now() })
	err = r.settle(ctx, s, keep)
	r.locked(func(l *ledger) {
		f := l.audit(s)
		c.Tally = f.Tally
		for _, a := range l.clients[len(l.publishers):] {
			if e := a.connectedAfter(killed); e != nil {
				c.Back.Add(e.at - killed)
				if e.Complete {
					c.Complete++
				}
			}
		}
		if keep {
			report.addViolations(l, f)
		}
	})
	report.Crowds = append(report.Crowds, c)
	return errors.Join(err, r.nodes.crashed())
}

func (a *account) connectedAfter(t time.Duration) *entry {
	if i := slices.IndexFunc(a.history, func(e entry) bool { return e.Type == recordConnected && e.at >= t }); i >= 0 {
		return &a.history[i]
	}
	return nil
}

// survivorsCPU returns the total CPU time of all nodes except node 0.
func (r *run) survivorsCPU() (sum time.Duration) {
	for node := 1; node < r.cfg.Nodes; node++ {
		sum += r.nodes.cluster.CPU(node)
	}
	return sum
}

// crowdSpecs adds a publisher for each surviving node to the ledger, and the
// subscribers, which fail over to those nodes in rotation.
func (r *run) crowdSpecs(keep bool) (specs []spec) {
	var urls, topics []string
	for node, url := range r.nodes.cluster.URLs {
		urls = append(urls, fmt.Sprintf("%s?crowd&node=n%d", url, node))
	}
	for i := range crowdTopics {
		topics = append(topics, topicName(i))
	}
	others := urls[1:]
	for i := range others {
		specs = append(specs,
			r.ledger.add(Go, spec{URLs: others[i : i+1], Topics: topics, Rate: crowdRate / float64(len(others))}))
	}
	for i := range r.cfg.Crowd {
		specs = append(specs, r.ledger.add(Go, spec{
			URLs:     slices.Concat(urls[:1], systems.Rotate(others, i)),
			Patterns: []pattern{{topics[i%crowdTopics], "exact"}}, Keep: keep,
		}))
	}
	return specs
}

// gather starts the crowd in this process. leave is never nil.
func (r *run) gather(ctx context.Context, keep bool) (leave func(), err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	timeout := time.AfterFunc(joinTimeout, func() {
		cancel(fmt.Errorf("the crowd has not subscribed within %v", joinTimeout))
	})
	defer timeout.Stop()
	specs := r.crowdSpecs(keep)
	clients := make([]*client.Client, len(specs))
	task.Parallel(len(specs), maxConcurrentJoins, func(i int) (err error) {
		clients[i], err = (&goApp{specs[i], r.take}).start(ctx)
		if err != nil {
			cancel(err)
		}
		return err
	})
	return func() {
		cancel(nil)
		task.CloseAll(clients)
	}, context.Cause(ctx)
}

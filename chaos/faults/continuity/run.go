package continuity

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"kleeblatt/chaos/faults/netlab"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
)

// Config describes a run.
type Config struct {
	// Plain selects the workload of package plain, which has clients of its own and plays only
	// Faults.
	Plain bool

	Nodes   int
	Clients int // subscribers; 0: only the crowd runs
	// a program that calls RunClients when its argument is ClientsCommand; "": kleeblatt-chaos from
	// PATH
	GoClients string
	NodeJS    string // the program that runs the JavaScript clients; "": there are none
	Python    string // an interpreter that can import kleeblatt; "": there are no Python clients, and no calls
	Topics    int
	Rate      float64       // events per second, of all publishers together
	Restarts  int           // nodes in the rolling restart at the beginning
	Kills     int           // single kills after that
	Faults    int           // mixed scenes after that; the process must be inside a netlab
	Only      string        // the kinds of those scenes, separated by commas; "": all
	Longest   time.Duration // caps the duration of each fault; 0: no cap
	Crowd     int           // clients that lose their node at the same time, at the end; 0: none
	Seed      uint64
	Keep      bool   // subscribers use keep
	Logs      string // directory for the logs; "": a temporary one, which is kept only after a failure
	Lines     io.Writer
}

// ClientsCommand is the argument with which Config.GoClients is started.
const ClientsCommand = "continue-clients"

// NodesMin is the smallest cluster in which every node has two replicas.
const NodesMin = 3

const (
	// joinTimeout bounds the start of all clients.
	joinTimeout = 60 * time.Second
	// rest is the time without faults at the beginning of a scene, in which the events of the
	// previous scene arrive.
	rest = 1500 * time.Millisecond
	// settleTimeout bounds the wait for events and notices after the faults are lifted. The slowest
	// notice takes 30 s.
	settleTimeout = 45 * time.Second
	// pollEvery is how often a wait checks the ledger.
	pollEvery = 200 * time.Millisecond
)

// run is one cluster with its clients and their ledger.
type run struct {
	cfg     *Config
	dir     string
	abort   context.CancelCauseFunc // ends the run because the test itself cannot continue
	network *netlab.Network         // nil without Config.Faults
	nodes   *nodes
	gates   *gates
	cast    *cast

	mu     sync.Mutex
	ledger *ledger
}

// Run runs the scenes and then the crowd. An error means that the test could
// not be completed. Violations are returned in the report.
func Run(ctx context.Context, cfg Config) (*Report, error) {
	dir, err := cfg.Logs, error(nil)
	if dir == "" {
		dir, err = os.MkdirTemp("", "kleeblatt-continuity-")
	}
	if err != nil {
		return nil, err
	}
	began := time.Now()
	report := newReport(&cfg)
	if cfg.Plain {
		err = runIn(ctx, &cfg, dir, func(ctx context.Context, r *run) error { return r.playPlain(ctx, report) })
	} else if cfg.Clients > 0 {
		err = runIn(ctx, &cfg, dir, func(ctx context.Context, r *run) error { return r.playScenes(ctx, report) })
	}
	for _, keep := range []bool{false, true} {
		if err == nil && cfg.Crowd > 0 {
			err = runIn(ctx, &cfg, filepath.Join(dir, fmt.Sprint("crowd-keep-", keep)),
				func(ctx context.Context, r *run) error {
					return r.measureCrowd(ctx, keep, report)
				})
		}
	}
	report.Seconds = time.Since(began).Seconds()
	if cfg.Logs != "" || err != nil || !report.Good() {
		report.Logs = dir
		return report, err
	}
	return report, os.RemoveAll(dir)
}

func runIn(ctx context.Context, cfg *Config, dir string, f func(context.Context, *run) error) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	r := &run{cfg: cfg, dir: dir, abort: abort, ledger: &ledger{epoch: time.Now().Truncate(time.Millisecond)}}
	if err := f(ctx, r); ctx.Err() == nil {
		return err
	}
	return context.Cause(ctx)
}

func (r *run) playScenes(ctx context.Context, report *Report) (err error) {
	network := systems.Pinned("")
	if r.cfg.Faults > 0 {
		r.network, err = netlab.NewDelayNetwork(r.cfg.Nodes + 1)
		if err != nil {
			return err
		}
		network = r.network
	}
	r.nodes, err = startNodes(ctx, network, r.cfg.Nodes, r.dir, severalConnections...)
	if err != nil {
		return err
	}
	defer r.nodes.stop()
	r.gates, err = openGates(r.cfg.Nodes + 1)
	if err != nil {
		return err
	}
	defer r.gates.Close()
	r.cast = newCast(r.cfg, r.ledger, r.gates.url)
	err = r.startClients(ctx)
	if err == nil {
		fmt.Fprintf(r.cfg.Lines, "seed %d; times count from %s\n",
			r.cfg.Seed, r.ledger.epoch.Format("2006-01-02T15:04:05.000Z07:00"))
		err = r.playAll(ctx)
	}
	for _, p := range r.cast.processes {
		p.stop()
	}
	report.take(r.ledger)
	return errors.Join(err, writeTimeline(filepath.Join(r.dir, "timeline.log"), r.ledger))
}

// startClients returns when every subscriber is subscribed. Scenes audit only
// events published after that.
func (r *run) startClients(ctx context.Context) error {
	for node, url := range r.nodes.cluster.URLs {
		if err := r.gates.route(node, url); err != nil {
			return err
		}
	}
	if err := r.writeScripts(ctx); err != nil {
		return err
	}
	for i, p := range r.cast.processes {
		if err := r.startProcess(i, p); err != nil {
			return err
		}
	}
	if !r.await(ctx, joinTimeout, func(l *ledger) bool {
		return !slices.ContainsFunc(l.clients, func(a *account) bool { return !a.ready })
	}) {
		return fmt.Errorf("the clients have not subscribed within %v", joinTimeout)
	}
	return nil
}

func (r *run) playAll(ctx context.Context) error {
	for i, s := range plan(r.cfg, r.cast) {
		s.number = i + 1
		if r.hitsIdleNode(s) {
			rebalance := &scene{
				number:    s.number,
				kind:      sceneRebalance,
				guarantee: guaranteeComplete,
				faults:    []fault{{action: actRebalance}},
			}
			if err := r.play(ctx, rebalance); err != nil {
				return err
			}
		}
		if err := r.play(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

// play runs one scene and prints its outcome.
func (r *run) play(ctx context.Context, s *scene) error {
	r.begin(s)
	if err := task.Pause(ctx, rest); err != nil {
		return err
	}
	r.inject(ctx, s)
	r.locked(func(*ledger) { s.healed = r.now() })
	if err := errors.Join(context.Cause(ctx), r.nodes.crashed()); err != nil {
		return err
	}
	if err := r.nodes.formed(ctx); err != nil {
		return errors.Join(err, r.nodes.crashed())
	}
	err := r.settle(ctx, s, r.cfg.Keep)
	r.locked(func(l *ledger) {
		fmt.Fprintf(r.cfg.Lines, "%3d  %-15s at %-7v faults %-6v recovery %-6v %s\n",
			s.number, s.kind, s.began.Round(time.Second),
			(s.healed - s.began - rest).Round(100*time.Millisecond), (r.now() - s.healed).Round(100*time.Millisecond),
			l.audit(s).summary())
	})
	return errors.Join(err, r.nodes.crashed())
}

// begin ends the previous scene and begins s.
func (r *run) begin(s *scene) {
	r.locked(func(l *ledger) {
		s.began = r.now()
		if n := len(l.scenes); n > 0 {
			l.scenes[n-1].ended = s.began
		}
		l.scenes = append(l.scenes, s)
	})
}

// settle waits until every client has caught up and, if notices are due, every loss is announced.
// The audit reports the losses that are not. The error is for a client that does not recover,
// because later scenes would prove nothing.
func (r *run) settle(ctx context.Context, s *scene, noticesDue bool) error {
	var stalled violation
	since := r.now()
	r.await(ctx, settleTimeout, func(l *ledger) bool {
		stalled = violation{rule: ruleStalled, at: r.now()}
		stalled.client, stalled.publisher, stalled.text = l.lagging(since)
		return stalled.text == "" && (!noticesDue || l.audit(s).Unannounced == 0)
	})
	if ctx.Err() != nil || stalled.text == "" {
		return context.Cause(ctx)
	}
	r.locked(func(l *ledger) { l.found = append(l.found, stalled) })
	return fmt.Errorf("client %d has not recovered %v after the faults were lifted", stalled.client, settleTimeout)
}

// await polls the ledger until done holds, and reports whether it did in time.
func (r *run) await(ctx context.Context, timeout time.Duration, done func(*ledger) bool) (ok bool) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for !ok && task.Pause(ctx, pollEvery) == nil {
		r.locked(func(l *ledger) { ok = done(l) })
	}
	return ok
}

// now uses the wall clock, like the records of the client processes.
func (r *run) now() time.Duration { return time.Since(r.ledger.epoch) }

func (r *run) locked(f func(*ledger)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(r.ledger)
}

// take passes an application's record to the ledger.
func (r *run) take(rec record) {
	r.locked(func(l *ledger) {
		// Without the session the order of a publisher cannot be checked.
		if rec.Type == recordEvent &&
			(rec.Publisher < 0 || rec.Publisher >= len(l.publishers) || rec.N < 0 || rec.Session == 0) {
			r.abort(fmt.Errorf("client %d received an event without a valid publisher, number and session: %#v",
				rec.Client, rec))
			return
		}
		l.take(rec)
	})
}

// logStep adds a line to the timeline of a scene.
func (r *run) logStep(s *scene, format string, args ...any) {
	r.locked(func(*ledger) { s.timeline = append(s.timeline, step{r.now(), fmt.Sprintf(format, args...)}) })
}

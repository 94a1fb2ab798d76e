//go:build linux

package netlab

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
)

const (
	// startTime bounds the initial startup of all nodes and clients.
	startTime = 60 * time.Second
	// healTime is how long a run waits for the cluster to heal.
	healTime = 60 * time.Second
	// faultTime bounds one fault, including its measurements.
	faultTime = maxLongFault + healTime + 60*time.Second
	// shutdownGrace is how long an interrupted run may take to exit before it is
	// killed.
	shutdownGrace = 20 * time.Second
	// maxViolations bounds the report of a badly failing run. The first
	// violations are the informative ones.
	maxViolations = 200
)

// lab is the state of one run. Unless noted otherwise, its fields are set
// before the clients start. mu guards the fields below it.
type lab struct {
	cfg          Config
	began        time.Time
	cluster      *systems.Cluster
	processes    []*process
	roleClients  map[string][]*roleClient // by role, then by node
	lossCounters *lossCounters            // owned by the run's goroutine, as are the next four fields
	alarms       uint64                   // table inconsistencies already reported
	uncounted    uint64                   // unaccounted losses already reported
	slow         []string                 // held calls of the current fault that failed later than the goal
	report       *Report                  // except Violations, which mu guards
	probes       arrivals
	hangs        arrivals
	quiet        atomic.Bool // stops the talkers and callers
	tokens       atomic.Uint64
	late         atomic.Int64 // the worst timer delay since it was last read, in nanoseconds
	clients      sync.WaitGroup

	mu      sync.Mutex
	ledger  *ledger
	windows []window // the faults so far
	strays  uint64
	fresh   map[*session][]freshRoute
	removed []string // procedures unregistered since the last verify
}

// window is the period in which a fault may affect clients.
type window struct {
	fault Fault
	began time.Duration
	ended time.Duration // when the cluster had healed, or 0 until then
}

var errOutside = errors.New("the test must run inside its own namespaces")

// Run executes a fault plan. The process must have been started by [Enter]. An
// error means that the run could not be completed. Violations are returned in
// the report.
func Run(ctx context.Context, cfg Config) (*Report, error) {
	if !Inside() {
		return nil, errOutside
	}
	ctx, cancel := context.WithTimeout(ctx, startTime+time.Duration(cfg.Cuts+1)*faultTime)
	defer cancel()
	dir, err := os.MkdirTemp("", "kleeblatt-netlab-")
	if err != nil {
		return nil, err
	}
	l := &lab{
		cfg:    cfg,
		began:  time.Now(),
		ledger: newLedger(),
		report: newReport(cfg.Seed, cfg.Nodes),
		fresh:  map[*session][]freshRoute{},
	}
	err = l.run(ctx, dir)
	if l.cluster != nil && (cfg.Logs != "" || err != nil || len(l.report.Violations) > 0) {
		err = errors.Join(err, l.keepLogs())
	}
	os.RemoveAll(dir)
	l.report.Took = time.Since(l.began)
	l.report.Tally = l.ledger.tally
	return l.report, err
}

func (l *lab) run(ctx context.Context, dir string) error {
	if err := l.startNodes(ctx, dir); err != nil {
		return err
	}
	defer l.cluster.Stop()
	defer l.cluster.Kill()
	living, leave := context.WithCancel(ctx)
	defer l.clients.Wait()
	defer leave()
	if err := l.startClients(ctx, living); err != nil {
		return err
	}
	l.spawn(func() { task.WatchLag(living, pollInterval, &l.late) })
	for _, f := range Plan(l.cfg.Seed, l.cfg.Cuts, l.cfg.Nodes, l.cfg.Only) {
		if err := l.runFault(ctx, f); err != nil {
			return fmt.Errorf("fault %d (%v): %w", f.Number, &f, err)
		}
		l.report.Faults = append(l.report.Faults, f.Kind)
	}
	return l.finish(ctx)
}

// startClients starts the clients, and waits until the cluster has formed and
// all clients are connected.
func (l *lab) startClients(ctx, living context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTime)
	defer cancel()
	l.roleClients = map[string][]*roleClient{}
	for role, begin := range map[string]func(context.Context, *session) error{
		"listener": l.listener, "callee": l.callee, "prober": l.idle, "fresh": l.idle, "talker": l.talker,
		"caller": l.caller,
	} {
		for _, p := range l.processes {
			l.roleClients[role] = append(l.roleClients[role], &roleClient{lab: l, role: role, at: p, begin: begin})
		}
	}
	// Subscribers and callees must be ready before publishers and callers start.
	for _, roles := range [][]string{{"listener", "callee", "prober", "fresh"}, {"talker", "caller"}} {
		for _, role := range roles {
			for _, t := range l.roleClients[role] {
				l.spawn(func() { t.keep(living) })
			}
		}
		if err := l.awaitClients(ctx, roles); err != nil {
			return err
		}
		if err := l.awaitTables(ctx); err != nil {
			return fmt.Errorf("the nodes did not form a cluster: %w", err)
		}
	}
	return nil
}

func (l *lab) awaitClients(ctx context.Context, roles []string) error {
	for _, role := range roles {
		for _, t := range l.roleClients[role] {
			for t.now.Load() == nil {
				if err := errors.Join(systems.CheckRunning(l.cluster), Pause(ctx, redialPause)); err != nil {
					return fmt.Errorf("no %s at %s: %w", role, t.at.name, err)
				}
			}
		}
	}
	return nil
}

// spawn runs f on a goroutine that the run waits for.
func (l *lab) spawn(f func()) { l.clients.Go(f) }

func (l *lab) now() time.Duration { return time.Since(l.began) }

// withLedger calls f with the ledger locked, and records a non-empty result as
// a violation.
func (l *lab) withLedger(f func(g *ledger) string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if wrong := f(l.ledger); wrong != "" {
		l.violationLocked(wrong)
	}
}

// violation adds a violation to the report.
func (l *lab) violation(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.violationLocked(fmt.Sprintf(format, args...))
}

func (l *lab) violationLocked(what string) {
	if len(l.report.Violations) < maxViolations {
		l.report.Violations = append(l.report.Violations, Violation{len(l.windows), what})
	}
}

// ends records the end of a session.
func (l *lab) ends(s *session) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ledger.left(s.party)
	l.strays += s.UnmatchedResponseCount()
	delete(l.fresh, s)
}

// excused reports whether a fault can explain the failure of a call from node i
// to node j that started at began. j equals the node count for the shared
// procedure.
func (l *lab) excused(i, j int, began time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, w := range slices.Backward(l.windows) {
		if w.ended != 0 && w.ended < began {
			return false
		}
		if j == len(l.processes) || w.fault.Touches(i, j) || (i == j && w.fault.has(i)) {
			return true
		}
	}
	return false
}

func (l *lab) nameOf(j int) string {
	if j == len(l.processes) {
		return shared
	}
	return nodeName(j)
}

func (l *lab) token() string { return fmt.Sprint("t", l.tokens.Add(1)) }

// keepLogs copies the nodes' logs to a permanent directory, and prints its
// path.
func (l *lab) keepLogs() error {
	to := l.cfg.Logs
	if to == "" {
		var err error
		to, err = os.MkdirTemp("", "kleeblatt-netlab-logs-")
		if err != nil {
			return err
		}
	}
	if err := os.MkdirAll(to, 0o755); err != nil {
		return err
	}
	fmt.Fprintf(l.cfg.Lines, "node logs: %s\n", to)
	return systems.CopyLogs(l.cluster, math.MaxInt, func(node int) string {
		return filepath.Join(to, nodeName(node)+".log")
	})
}

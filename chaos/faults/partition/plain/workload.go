package plain

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
)

const (
	// startTime bounds the initial startup of all clients.
	startTime = 60 * time.Second
	// healTime is how long a run waits for the cluster to heal.
	healTime = 60 * time.Second
	// checkTime bounds a scene, in addition to its fault.
	checkTime = healTime + 60*time.Second
	// maxViolations bounds the report of a badly failing run. The first
	// violations are the informative ones.
	maxViolations = 200
)

// Workload holds the clients of one run. Unless noted otherwise, its fields are set
// before the clients start. mu guards the fields below it.
type Workload struct {
	leave        context.CancelFunc // ends the clients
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
	ended time.Duration // when the cluster had healed, or 0 until then
}

// process is one node. It keeps its addresses and data directory across restarts.
type process struct {
	node       int
	name       string
	url        string
	serializer wamp.Serializer
	// deaths counts how often the test has killed the node. A session that ends without a kill is a
	// violation.
	deaths atomic.Int64
}

// nodeName returns the name that package systems gives to node i.
func nodeName(i int) string { return fmt.Sprint("n", i) }

// New returns the workload for a running cluster.
func New(cluster *systems.Cluster) *Workload {
	w := &Workload{
		began:   time.Now(),
		cluster: cluster,
		ledger:  newLedger(),
		report:  newReport(),
		fresh:   map[*session][]freshRoute{},
	}

	// Transport and serializer vary by node, so that a run covers all of them.
	serializers := []wamp.Serializer{wamp.MsgPack, wamp.JSON, wamp.CBOR}
	var names []string
	for i, url := range cluster.URLs {
		if i%2 == 1 {
			url = cluster.Fill(i, "rs://{host}:{port}")
		}
		w.processes = append(w.processes, &process{node: i, name: nodeName(i), url: url, serializer: serializers[i%3]})
		names = append(names, nodeName(i))
	}
	w.lossCounters = newLossCounters(names)
	return w
}

// Start starts the clients, and waits until they are connected and all nodes have equal tables. The
// caller must call Stop, also after an error.
func (w *Workload) Start(ctx context.Context) error {
	living, leave := context.WithCancel(ctx)
	w.leave = leave
	if err := w.startClients(ctx, living); err != nil {
		return err
	}

	w.spawn(func() { task.WatchLag(living, pollInterval, &w.late) })
	return nil
}

// Stop ends the clients, and returns what they have observed.
func (w *Workload) Stop() *Report {
	w.leave()
	w.clients.Wait()
	w.report.Tally = w.ledger.tally
	return w.report
}

func (w *Workload) startClients(ctx, living context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTime)
	defer cancel()
	w.roleClients = map[string][]*roleClient{}
	for role, begin := range map[string]func(context.Context, *session) error{
		"listener": w.listener, "callee": w.callee, "prober": w.idle, "fresh": w.idle, "talker": w.talker,
		"caller": w.caller,
	} {
		for _, p := range w.processes {
			w.roleClients[role] = append(w.roleClients[role], &roleClient{workload: w, role: role, at: p, begin: begin})
		}
	}
	// Subscribers and callees must be ready before publishers and callers start.
	for _, roles := range [][]string{{"listener", "callee", "prober", "fresh"}, {"talker", "caller"}} {
		for _, role := range roles {
			for _, t := range w.roleClients[role] {
				w.spawn(func() { t.keep(living) })
			}
		}
		if err := w.awaitClients(ctx, roles); err != nil {
			return err
		}
		if err := w.awaitTables(ctx); err != nil {
			return fmt.Errorf("the nodes did not form a cluster: %w", err)
		}
	}
	return nil
}

func (w *Workload) awaitClients(ctx context.Context, roles []string) error {
	for _, role := range roles {
		for _, t := range w.roleClients[role] {
			for t.now.Load() == nil {
				if err := errors.Join(systems.CheckRunning(w.cluster), task.Pause(ctx, redialPause)); err != nil {
					return fmt.Errorf("no %s at %s: %w", role, t.at.name, err)
				}
			}
		}
	}
	return nil
}

// spawn runs f on a goroutine that the run waits for.
func (w *Workload) spawn(f func()) { w.clients.Go(f) }

func (w *Workload) now() time.Duration { return time.Since(w.began) }

// withLedger calls f with the ledger locked, and records a non-empty result as
// a violation.
func (w *Workload) withLedger(f func(g *ledger) string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if wrong := f(w.ledger); wrong != "" {
		w.violationLocked(wrong)
	}
}

// violation adds a violation to the report.
func (w *Workload) violation(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.violationLocked(fmt.Sprintf(format, args...))
}

func (w *Workload) violationLocked(what string) {
	if len(w.report.Violations) < maxViolations {
		w.report.Violations = append(w.report.Violations, Violation{len(w.windows), what})
	}
}

// ends records the end of a session.
func (w *Workload) ends(s *session) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ledger.left(s.party)
	w.strays += s.UnmatchedResponseCount()
	delete(w.fresh, s)
}

// excused reports whether a fault can explain the failure of a call from node i
// to node j that started at began. j equals the node count for the shared
// procedure.
func (w *Workload) excused(i, j int, began time.Duration) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, past := range slices.Backward(w.windows) {
		if past.ended != 0 && past.ended < began {
			return false
		}
		if j == len(w.processes) || past.fault.touches(i, j) || (i == j && past.fault.has(i)) {
			return true
		}
	}
	return false
}

func (w *Workload) nameOf(j int) string {
	if j == len(w.processes) {
		return shared
	}
	return nodeName(j)
}

func (w *Workload) token() string { return fmt.Sprint("t", w.tokens.Add(1)) }

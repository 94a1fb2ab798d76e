package clientsuite

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"kleeblatt/internal/testing/systems"
)

// DefaultTimeout is a good value for Config.Timeout. It is long so that scenarios pass on a busy
// machine. A client that passes never waits for it.
const DefaultTimeout = 30 * time.Second

// DefaultParallel is a good value for Config.Parallel. Scenarios mostly wait, so it exceeds the
// number of CPUs.
const DefaultParallel = 24

// Config describes one run of the suite.
type Config struct {
	Binary    string // the kleeblatt program
	Adapters  []Adapter
	Scenarios []*Scenario
	Parallel  int           // the number of scenarios that run at the same time
	Timeout   time.Duration // limits each step, and the start of a node or an adapter
	Stderr    io.Writer     // receives the adapters' logs; it must be safe for concurrent use
	// BlocksWebSocket leaves the clients only long polling, and skips the scenarios that need the
	// feature "websocket".
	BlocksWebSocket bool
	// Report is called with each result, by one goroutine at a time.
	Report func(Result)
}

// A Result is the outcome of one scenario with one adapter, or with a pair of adapters.
type Result struct {
	Scenario       *Scenario
	AdapterNames   string // such as "go", or "go+js" for a pair
	MissingFeature string // the missing feature, if the scenario was skipped
	Err            error
	Duration       time.Duration
	Transcript     fmt.Stringer
}

// suiteRun holds what the scenarios of a run share.
type suiteRun struct {
	Config
	launcher   *clusterLauncher
	sharedNode *systems.Cluster
	processes  []*adapterProcess // one for each of Adapters
	// nodeFeatures are the details and the features of the nodes' WELCOME. Scenarios can
	// need them like the features of an adapter.
	nodeFeatures map[string]any
}

// A scenarioJob is a scenario with the indexes of its adapters. Unless the scenario is mixed, both
// are the same.
type scenarioJob struct {
	scenario                            *Scenario
	mainAdapterIndex, otherAdapterIndex int
}

// Run plays every scenario with every adapter, and mixed scenarios with every ordered pair of
// different adapters. It returns an error if it cannot do that. Failed scenarios are only reported.
func Run(ctx context.Context, cfg Config) error {
	dir, err := os.MkdirTemp("", "kleeblatt-clients")
	if err != nil {
		return err
	}
	r := &suiteRun{Config: cfg, launcher: &clusterLauncher{binary: cfg.Binary, dir: dir}}
	starting, cancel := r.withTimeout(ctx)
	defer cancel()
	r.sharedNode, err = r.launcher.startCluster(starting, 1)
	if err != nil {
		os.Remove(dir) // fails if it contains the node's log
		return err
	}
	defer os.RemoveAll(dir)
	defer r.sharedNode.Kill()
	probe, err := joinPeer(starting, r.sharedNode.URLs[0], "suite.probe", "", func(message) {})
	if err != nil {
		return err
	}
	probe.close()
	r.nodeFeatures = probe.welcomeDetails
	dealer := dictOf(dictOf(probe.welcomeDetails["roles"])["dealer"])
	maps.Copy(r.nodeFeatures, dictOf(dealer["features"]))
	broker := dictOf(dictOf(probe.welcomeDetails["roles"])["broker"])
	maps.Copy(r.nodeFeatures, dictOf(broker["features"]))
	if !cfg.BlocksWebSocket {
		r.nodeFeatures["websocket"] = true
	}

	for _, a := range cfg.Adapters {
		p, err := startProcess(starting, a, cfg.Stderr)
		if err != nil {
			return err
		}
		defer p.stop()
		r.processes = append(r.processes, p)
	}
	r.playAll(ctx)
	return ctx.Err()
}

func (r *suiteRun) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, r.Timeout, fmt.Errorf("still waiting after %v", r.Timeout))
}

// playAll plays the scenarios that terminate a node before the others. A draining node leaves its
// clients only seconds to move, which an adapter can miss while it is busy with other scenarios.
func (r *suiteRun) playAll(ctx context.Context) {
	r.playSelected(ctx, func(s *Scenario) bool { return s.terminatesNode() })
	r.playSelected(ctx, func(s *Scenario) bool { return !s.terminatesNode() })
}

func (s *Scenario) terminatesNode() bool {
	return slices.ContainsFunc(s.steps, func(st step) bool { return len(st.words) > 0 && st.words[0] == "terminate" })
}

func (r *suiteRun) playSelected(ctx context.Context, isSelected func(*Scenario) bool) {
	var reporting sync.Mutex
	var all sync.WaitGroup
	slots := make(chan struct{}, r.Parallel)
	for i, j := range r.jobs() {
		if !isSelected(j.scenario) {
			continue
		}

		slots <- struct{}{}
		if ctx.Err() != nil {
			break
		}
		all.Go(func() {
			result := r.play(ctx, j, fmt.Sprintf("suite.s%d", i))
			<-slots
			reporting.Lock()
			defer reporting.Unlock()
			r.Report(result)
		})
	}
	all.Wait()
}

func (r *suiteRun) jobs() (jobs []scenarioJob) {
	for _, s := range r.Scenarios {
		paired := s.usesTwoAdapters && len(r.Adapters) > 1
		for main := range r.Adapters {
			for other := range r.Adapters {
				if paired == (main != other) {
					jobs = append(jobs, scenarioJob{s, main, other})
				}
			}
		}
	}
	return jobs
}

func (r *suiteRun) play(ctx context.Context, j scenarioJob, realm string) Result {
	result := Result{Scenario: j.scenario, AdapterNames: r.Adapters[j.mainAdapterIndex].Name}
	if j.otherAdapterIndex != j.mainAdapterIndex {
		result.AdapterNames += "+" + r.Adapters[j.otherAdapterIndex].Name
	}
	for _, feature := range j.scenario.requiredFeatures {
		if r.nodeFeatures[feature] != nil {
			continue
		}
		if !slices.Contains(r.processes[j.mainAdapterIndex].features, feature) ||
			!slices.Contains(r.processes[j.otherAdapterIndex].features, feature) {
			result.MissingFeature = feature
			return result
		}
	}
	p := newPlayer(r, j, realm)
	result.Err = p.play(ctx)
	result.Duration = time.Since(p.transcript.startedAt)
	result.Transcript = p.transcript
	return result
}

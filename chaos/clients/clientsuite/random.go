package clientsuite

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
)

// runsPerBatch consecutive seeds share a cluster and its scene.
const runsPerBatch = 12

// RandomConfig describes a series of random runs.
type RandomConfig struct {
	Binary    string // the kleeblatt program
	Adapters  []Adapter
	FirstSeed uint64
	Runs      int
	// the number of runs at the same time, which is rounded down to whole batches, but at least one
	Parallel int
	Timeout  time.Duration // limits each wait for the clients or the nodes
	// Report is called with each result, by one goroutine at a time.
	Report func(RandomResult)
}

// A RandomResult is the outcome of one random run.
type RandomResult struct {
	Seed        uint64
	Description string   // the scene and the features
	Problems    []string // empty if the run has passed
	// StarvedFor is the longest delay of the runner and the adapters, if that is long enough to
	// cause problems.
	StarvedFor time.Duration
	// TranscriptFile is set if there are problems. The logs of the nodes and adapters are beside
	// it.
	TranscriptFile string

	Faults, Deliveries, RequiredDeliveries int
}

// RunRandom plays one run for each seed. It returns an error if it cannot do that. Failed runs are
// only reported.
func RunRandom(ctx context.Context, cfg RandomConfig) error {
	dir, err := os.MkdirTemp("", "kleeblatt-clients")
	if err != nil {
		return err
	}
	defer os.Remove(dir) // fails if a batch has left its logs
	var batches [][]uint64
	for i := range uint64(cfg.Runs) {
		seed := cfg.FirstSeed + i
		if i == 0 || seed%runsPerBatch == 0 {
			batches = append(batches, nil)
		}
		batches[len(batches)-1] = append(batches[len(batches)-1], seed)
	}
	launcher := &clusterLauncher{binary: cfg.Binary, dir: dir}
	var reporting sync.Mutex
	return task.Parallel(len(batches), max(cfg.Parallel/runsPerBatch, 1), func(i int) error {
		results, err := playBatch(ctx, cfg, launcher, batches[i])
		if err != nil {
			return err
		}
		reporting.Lock()
		defer reporting.Unlock()
		for _, result := range results {
			cfg.Report(result)
		}
		return nil
	})
}

// A randomBatch holds what the runs on one cluster share.
type randomBatch struct {
	RandomConfig
	stage     *stage
	processes []*adapterProcess // one for each of Adapters
	// feedProcesses are a second set, because a feed would delay the clients of the other runs.
	feedProcesses []*adapterProcess
	runs          []*randomRun
	lag           lagMeter
}

func playBatch(
	ctx context.Context,
	cfg RandomConfig,
	launcher *clusterLauncher,
	seeds []uint64,
) ([]RandomResult, error) {
	b := &randomBatch{RandomConfig: cfg}
	b.stage = newStage(seeds[0]/runsPerBatch, cfg.Timeout, b.announce)
	defer b.stage.close()
	if err := b.stage.start(ctx, launcher); err != nil {
		return nil, err
	}
	log, err := os.Create(filepath.Join(b.stage.dir, "adapters.log"))
	if err != nil {
		return nil, err
	}
	defer log.Close()
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	starting, cancel := context.WithTimeout(ctx, cfg.Timeout)
	defer cancel()

	adapters := cfg.Adapters
	if b.hasFeed(seeds[0]) {
		adapters = slices.Concat(adapters, adapters)
	}
	for _, a := range adapters {
		p, err := startProcess(starting, a, log)
		if err != nil {
			return nil, fmt.Errorf("%w; see %s", err, log.Name())
		}
		defer p.stop()
		defer context.AfterFunc(p.aliveCtx, func() { abort(context.Cause(p.aliveCtx)) })()
		b.processes = append(b.processes, p)
	}
	b.feedProcesses = b.processes[len(cfg.Adapters):]
	b.processes = b.processes[:len(cfg.Adapters)]

	for _, seed := range seeds {
		b.runs = append(b.runs, newRandomRun(b, seed))
	}
	results, err := b.play(ctx)
	if err != nil {
		return nil, fmt.Errorf("seeds from %d: %w; the logs are in %s", seeds[0], err, b.stage.dir)
	}
	return results, b.saveTranscripts(results)
}

// hasFeed reports whether a run has a feed, which costs as much as several runs, and needs the
// default limits. Every other batch has one, so that each scene gets it in every other round.
func (b *randomBatch) hasFeed(seed uint64) bool {
	batch := seed / runsPerBatch
	round := batch / uint64(len(scenes))
	return seed%runsPerBatch == 0 && (batch+round)%2 == 0 && b.stage.bufferSize == ""
}

// play lets all runs connect, and then plays them together with the scene.
func (b *randomBatch) play(ctx context.Context) ([]RandomResult, error) {
	go b.lag.watch(ctx, b.processes)
	results := make([]RandomResult, len(b.runs))
	var connected, finished sync.WaitGroup
	connected.Add(len(b.runs))
	for i, r := range b.runs {
		finished.Go(func() { results[i] = r.play(ctx, connected.Done) })
	}
	connected.Wait()
	err := b.stage.play(ctx)
	b.announce(sceneEnds)
	finished.Wait()
	for i := range results {
		results[i].StarvedFor = b.lag.starvedFor()
	}
	return results, errors.Join(err, context.Cause(ctx), systems.CheckRunning(b.stage.cluster))
}

// announce adds a step of the scene to all transcripts.
func (b *randomBatch) announce(step string) {
	for _, r := range b.runs {
		r.transcript.add(transcriptEntry{kind: step})
	}
}

// saveTranscripts writes the transcripts of the runs with problems. If there are none, it removes
// the batch's directory.
func (b *randomBatch) saveTranscripts(results []RandomResult) error {
	hasProblems := false
	for i := range results {
		result := &results[i]
		if len(result.Problems) == 0 {
			continue
		}
		hasProblems = true
		result.TranscriptFile = filepath.Join(b.stage.dir, fmt.Sprintf("seed-%d.txt", result.Seed))
		if err := os.WriteFile(result.TranscriptFile, []byte(b.runs[i].transcript.fullText()), 0o644); err != nil {
			return err
		}
	}
	if hasProblems {
		return nil
	}
	return os.RemoveAll(b.stage.dir)
}

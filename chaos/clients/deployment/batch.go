package deployment

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"kleeblatt/chaos/clients/clientcheck"
	"kleeblatt/chaos/clients/clientsuite"
	"kleeblatt/internal/testing/task"
)

// RunsPerBatch consecutive seeds share a cluster and its scene.
const RunsPerBatch = 12

const (
	// startTimeout limits the time in which the participants connect.
	startTimeout = 90 * time.Second
	// warmUp is the time between the first publications and the scene.
	warmUp = 3 * time.Second
	// settleTimeout limits the wait for events and notices after the scene. The notice unreachable
	// can take 30 s.
	settleTimeout = 45 * time.Second
	// roundInterval is the time between the last publications. A subscription that is still being
	// restored misses a round.
	roundInterval = 2 * time.Second
	// quietTime is how long a settled run still waits for events that no rule requires.
	quietTime = 2 * time.Second
)

// A Batch is the seeds that share a cluster, and the build that plays them.
type Batch struct {
	Build Build
	Seeds []uint64
}

// A BatchResult is what the participants of a batch have seen.
type BatchResult struct {
	Runs     []clientsuite.RandomResult
	Outcomes clientcheck.Outcomes
}

// PeakMemory is the measure of a process's highest resident memory, in MiB.
const PeakMemory clientcheck.Measure = "MiB"

// A performance is a batch while it is played. Its rooms belong to its loop.
type performance struct {
	ctx   context.Context
	stage *stage
	loop  *loop
	rooms []*room

	hasBegun, isInOutage bool
}

// Play plays a batch. The process must have been started by netlab.EnterWith, and must exit
// afterwards, which ends the nodes and adapters.
func Play(ctx context.Context, batch Batch) (BatchResult, error) {
	dir, err := os.MkdirTemp("", "kleeblatt-clients")
	if err != nil {
		return BatchResult{}, err
	}

	result, err := playIn(ctx, batch, dir)
	if err != nil {
		return result, fmt.Errorf("seeds from %d: %w; the logs are in %s", batch.Seeds[0], err, dir)
	}

	hasProblems := func(r clientsuite.RandomResult) bool { return len(r.Problems) > 0 }
	if !slices.ContainsFunc(result.Runs, hasProblems) {
		os.RemoveAll(dir) // a running node can still add a file
	}
	return result, nil
}

func playIn(ctx context.Context, batch Batch, dir string) (result BatchResult, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	s, err := newStage(ctx, batch.Build, batch.Seeds[0], dir)
	if err != nil {
		return result, err
	}
	p := &performance{ctx: ctx, stage: s, loop: &loop{startedAt: time.Now()}}
	for _, seed := range batch.Seeds {
		p.rooms = append(p.rooms, newRoom(p, seed))
	}
	go p.loop.run(ctx)

	p.inAllRooms((*room).open)
	if !p.await(startTimeout, (*room).isReady) {
		p.loop.call(ctx, func() { result, err = p.finish(0) })
		return result, err
	}

	starvedFor := clientsuite.WatchLag(
		ctx,
		s.adapters["go"],
		s.adapters["js"],
		s.adapters["python"],
		s.adapters[jsGuests],
	)

	p.inAllRooms((*room).startWork)
	task.Pause(ctx, warmUp)
	if err := s.play(ctx, p); err != nil {
		return result, err
	}

	p.settle()
	p.loop.call(ctx, func() { result, err = p.finish(starvedFor()) })
	if ctx.Err() != nil {
		return BatchResult{}, context.Cause(ctx)
	}
	return result, err
}

func (p *performance) inAllRooms(f func(*room)) {
	p.loop.call(p.ctx, func() {
		for _, r := range p.rooms {
			f(r)
		}
	})
}

// await waits until a condition holds in all rooms, and reports whether it did so in time.
func (p *performance) await(timeout time.Duration, condition func(*room) bool) bool {
	return task.Within(p.ctx, timeout, pollInterval, func() bool {
		var fails atomic.Bool
		p.inAllRooms(func(r *room) {
			if !fails.Load() && !condition(r) {
				fails.Store(true)
			}
		})
		return !fails.Load()
	})
}

func (p *performance) stepBegins(s step) {
	beginsScene := !p.hasBegun
	beginsOutage := s.isFault && !p.isInOutage
	p.hasBegun = true
	p.isInOutage = p.isInOutage || s.isFault

	p.inAllRooms(func(r *room) {
		r.note(s.name)
		r.checker.RestartBegan()
		if beginsOutage {
			r.checker.OutageBegan()
		}
		if s.isFault {
			r.checker.CutBegan()
		}
		if s.endsMajority {
			r.checker.MajorityLost()
		}
		if beginsScene {
			r.onSceneBegins()
		}
	})
}

func (p *performance) stepEnded(s step) {
	if s.isFault {
		p.inAllRooms(func(r *room) { r.checker.CutEnded() })
	}
}

// settle ends the work, and waits until each room has what the rules require.
func (p *performance) settle() {
	p.inAllRooms(func(r *room) {
		r.note("the scene ends")
		r.isWorking = false
		if p.isInOutage {
			r.checker.OutageEnded()
		}
		r.checker.FaultsEnded()
	})

	for deadline := time.Now().Add(settleTimeout); time.Now().Before(deadline) && p.ctx.Err() == nil; {
		p.inAllRooms((*room).publishRound)
		if p.await(roundInterval, (*room).isSettled) {
			break
		}
	}
	task.Pause(p.ctx, quietTime)
}

// finish evaluates the rooms, and writes the transcripts of those with problems.
func (p *performance) finish(starvedFor time.Duration) (BatchResult, error) {
	s := p.stage
	result := BatchResult{Outcomes: clientcheck.Outcomes{}}
	crashes := s.cluster.crashes()

	// Without its guests, a baseline would look better than it is.
	if err := errors.Join(s.adapters[jsGuests].Exited(), s.adapters[pythonGuests].Exited()); err != nil {
		return result, err
	}

	addMemory := func(name string, bytes uint64) { result.Outcomes.Add("process: "+name, PeakMemory, int(bytes>>20)) }
	addMemory("node", s.cluster.measureNodes())
	addMemory("sidecar", peakMemory(s.cluster.sidecar.PID()))
	for name, adapter := range s.adapters {
		addMemory(name, peakMemory(adapter.PID()))
		if err := adapter.Exited(); err != nil {
			crashes = append(crashes, err.Error())
		}
	}

	for _, r := range p.rooms {
		result.Outcomes.Merge(r.outcomes)
		result.Outcomes.Merge(r.checker.Outcomes())

		run := clientsuite.RandomResult{Seed: r.seed, Description: s.String(), StarvedFor: starvedFor}
		run.Problems = slices.Concat(crashes, r.problems, r.checker.Violations(), r.checker.Outstanding())
		run.Deliveries, run.RequiredDeliveries = r.checker.Deliveries()

		if len(run.Problems) > 0 {
			run.TranscriptFile = filepath.Join(s.cluster.dir, fmt.Sprintf("seed-%d.txt", r.seed))
			if err := os.WriteFile(run.TranscriptFile, r.transcript.Bytes(), 0o644); err != nil {
				return result, err
			}
		}
		result.Runs = append(result.Runs, run)
	}
	return result, nil
}

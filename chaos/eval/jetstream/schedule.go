//go:build linux

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"kleeblatt/chaos/eval/jetstream/results"
	"kleeblatt/internal/testing/procfs"
	"kleeblatt/internal/testing/task"
)

const (
	// startInterval keeps the starts of concurrent runs apart, because a start takes more CPU time
	// than a run.
	startInterval = 400 * time.Millisecond
	// runOverhead bounds the time of a run beyond the seconds in its spec.
	runOverhead = 8 * time.Minute
	// maxBusyRuns bounds the concurrent runs that saturate their nodes, or that share the real disk
	// and measure a time.
	maxBusyRuns = 5
)

// scheduler carries out runs, each in a process of its own, and appends their records to a file.
type scheduler struct {
	binaries   binaries
	conditions results.Conditions
	dir        string // of the results
	parallel   int
	keepLogs   bool

	mu       sync.Mutex
	file     *os.File
	failures []error
}

// run carries out the runs that have no record yet. A steady load runs alone. The absences all run
// at once, beside the faults and with a lower priority.
func (s *scheduler) run(ctx context.Context, part string, specs []results.Spec) error {
	specs, err := s.withoutRecorded(specs)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(s.dir, 0o755); err != nil {
		return err
	}
	s.file, err = os.OpenFile(filepath.Join(s.dir, part+".jsonl"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	var steady, absences, faults []results.Spec
	for _, spec := range specs {
		switch spec.Scene {
		case results.Steady, results.Distance:
			steady = append(steady, spec)
		case results.Absence:
			absences = append(absences, spec)
		default:
			faults = append(faults, spec)
		}
	}
	s.runQueue(ctx, steady, 1)
	parallel := s.parallel
	if p := results.Part(part); p == results.DisksSafety || p == results.DisksStall {
		parallel = min(parallel, maxBusyRuns)
	}
	var queues sync.WaitGroup
	queues.Go(func() { s.runQueue(ctx, absences, len(absences)) })
	queues.Go(func() { s.runQueue(ctx, faults, parallel) })
	queues.Wait()
	return errors.Join(append(s.failures, ctx.Err(), s.file.Close())...)
}

func (s *scheduler) withoutRecorded(specs []results.Spec) ([]results.Spec, error) {
	records, err := results.Read(s.dir)
	if err != nil {
		return nil, err
	}
	recorded := map[results.Spec]bool{}
	for _, record := range records {
		if record.Spec.Part == specs[0].Part && record.Conditions.Commit != s.conditions.Commit {
			return nil, fmt.Errorf("%s has results of commit %s: remove them, or choose another directory with --out",
				s.dir, record.Conditions.Commit)
		}
		recorded[record.Spec] = true
	}
	return slices.DeleteFunc(specs, func(spec results.Spec) bool { return recorded[spec] }), nil
}

func (s *scheduler) runQueue(ctx context.Context, specs []results.Spec, parallel int) {
	slots := make(chan struct{}, parallel)
	var running sync.WaitGroup
	for _, spec := range specs {
		slots <- struct{}{}
		if ctx.Err() != nil {
			break
		}
		running.Go(func() {
			defer func() { <-slots }()
			record := s.runOne(ctx, spec)
			if ctx.Err() == nil { // an interrupted run is repeated next time
				s.save(record)
			}
		})
		task.Pause(ctx, startInterval)
	}
	running.Wait()
}

func (s *scheduler) runOne(ctx context.Context, spec results.Spec) results.Record {
	started := time.Now()
	before := procfs.ReadTicks()
	record, err := s.execute(ctx, spec)
	if err != nil {
		record = results.Record{Failure: err.Error()}
	}
	record.Spec = spec
	record.Conditions = s.conditions
	record.Started = started.UTC().Truncate(time.Second)
	record.IdleShare, _ = procfs.ReadTicks().IdleSince(before)
	fmt.Printf("%s: %.0f s, %.0f %% idle %s\n",
		describe(spec), time.Since(started).Seconds(), 100*record.IdleShare, record.Failure)
	return record
}

// execute starts this program for one run. It keeps the nodes' logs and data if the run fails.
func (s *scheduler) execute(ctx context.Context, spec results.Spec) (record results.Record, err error) {
	self, err := os.Executable()
	if err != nil {
		return record, err
	}
	dir, err := os.MkdirTemp(s.dir, fmt.Sprintf("%s-%s-%d-", spec.Scene, spec.System, spec.Seed))
	if err != nil {
		return record, err
	}
	defer func() {
		if !s.keepLogs && ((err == nil && record.CheckGuarantee() == nil) || errors.Is(ctx.Err(), context.Canceled)) {
			os.RemoveAll(dir)
		}
	}()
	dir, err = filepath.Abs(dir)
	if err != nil { // each node has another working directory
		return record, err
	}
	encoded, err := json.Marshal(order{Spec: spec, Binaries: s.binaries, Dir: dir})
	if err != nil {
		return record, err
	}
	command := []string{self, oneRunCommand, string(encoded)}
	switch spec.Scene {
	case results.Steady:
		command = append([]string{"taskset", "--cpu-list", generatorCPU}, command...)
	case results.Absence:
		command = append([]string{"nice", "-n", "10"}, command...)
	}
	runCtx, cancel := context.WithTimeout(ctx, time.Duration(spec.Seconds)*time.Second+runOverhead)
	defer cancel()
	cmd := exec.CommandContext(runCtx, command[0], command[1:]...)
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	var complaints bytes.Buffer
	cmd.Stderr = &complaints
	output, err := cmd.Output()
	if err != nil {
		return record, fmt.Errorf("%w: %.500s", err, bytes.TrimSpace(complaints.Bytes()))
	}
	err = json.Unmarshal(output, &record)
	record.Spec = spec
	return record, err
}

func (s *scheduler) save(record results.Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if record.Failure != "" {
		s.failures = append(s.failures,
			fmt.Errorf("%s is recorded as failed: %s", describe(record.Spec), record.Failure))
	}
	if err := record.CheckGuarantee(); err != nil {
		s.failures = append(s.failures, fmt.Errorf("%s: %w", describe(record.Spec), err))
	}
	if err := json.NewEncoder(s.file).Encode(record); err != nil {
		s.failures = append(s.failures, err)
	}
}

func describe(spec results.Spec) string {
	return fmt.Sprintf("%s %d s, %s, seed %d, %+v", spec.Scene, spec.Seconds, spec.System, spec.Seed, spec.Load)
}

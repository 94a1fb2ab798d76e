package cluster

import (
	"fmt"
	"strings"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/roll"
	"kleeblatt/internal/cluster/safety"
)

// stopChecker runs the steps of package safety on all nodes, and verifies this node's stores and
// disk for them.
type stopChecker struct {
	*environment
	peers          *peerTable
	roll           *roll.Roll
	readiness      *readinessState
	membership     *membership
	storage        *storage
	topicHistories *topicHistories

	stores         []safety.Store
	copies, commit safety.SharedTask
	wakeAt         int64 // no task is due earlier; 0 if none is
}

func (sc *stopChecker) awaitTask(t *safety.SharedTask, done func(obstacles []safety.Finding)) {
	t.Await(sc.Now(), done)
	sc.wakeAt = machine.EarlierDeadline(sc.wakeAt, t.WakeAt())
}

func (sc *stopChecker) tick(now int64) {
	sc.copies.Tick(now)
	sc.commit.Tick(now)
	sc.wakeAt = machine.EarlierDeadline(sc.copies.WakeAt(), sc.commit.WakeAt())
}

// verifyStores verifies this node's copies against the routed peers, and then commits them. It
// ignores absent nodes and capacity.
func (sc *stopChecker) verifyStores(done func(obstacles []safety.Finding)) {
	sc.awaitTask(&sc.copies, func(obstacles []safety.Finding) {
		if len(obstacles) > 0 {
			done(obstacles)
		} else {
			sc.awaitTask(&sc.commit, done)
		}
	})
}

func (sc *stopChecker) verifyCopies(done func([]safety.Finding)) {
	sc.topicHistories.SetPolicy(sc.realms.Policy())
	sc.topicHistories.updateReplicas()

	var all []safety.Finding
	join := machine.NewCompletionGroup(func() { done(all) })
	for _, s := range sc.stores {
		join.Add()
		s.Verify(func(obstacles []safety.Finding) {
			all = append(all, obstacles...)
			join.Done()
		})
	}
	join.Done()
}

var slowDiskObstacle = safety.Finding{
	Kind:   safety.Pending,
	Text:   "its disk has not committed the latest changes",
	Remedy: "check the disk",
}

// proveCommit calls done once the disk, if the node uses one, has all earlier changes, or a commit
// has failed.
func (s *storage) proveCommit(done func([]safety.Finding)) {
	if s.writer == nil {
		done(nil)
		return
	}
	s.writer.AfterAttempt(func(err error) { done(describeCommitError(err)) })
}

func describeCommitError(err error) []safety.Finding {
	if err == nil {
		return nil
	}
	return []safety.Finding{
		{
			Kind:   safety.NeedsOperator,
			Text:   fmt.Sprintf("its disk cannot be written (%v)", err),
			Remedy: safety.DiskRemedy,
		},
	}
}

func (sc *stopChecker) inspectStores(r *safety.Report) {
	for _, s := range sc.stores {
		s.Inspect(r)
	}

	disk := sc.storage.report()
	r.Add(describeCommitError(disk.Err)...)
	if disk.Err == nil && disk.Lag >= safety.TaskTimeout {
		r.Add(slowDiskObstacle)
	}
}

func (sc *stopChecker) describeStopOfLoneNode() safety.Finding {
	var losses []string
	for _, s := range sc.stores {
		if n, name := s.CountVolatile(sc.storage.persistsRealm); n > 0 {
			losses = append(losses, fmt.Sprintf("%s (%d)", name, n))
		}
	}

	if len(losses) == 0 {
		return safety.Finding{
			Kind: safety.Note,
			Text: "stopping it ends all sessions, and loses no stored event or revocation",
		}
	}
	return safety.Finding{
		Kind: safety.Note,
		Text: "stopping it ends all sessions, and loses what is in no durable realm: " + strings.Join(losses, ", "),
	}
}

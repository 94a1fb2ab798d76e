package cluster

import (
	"fmt"
	"strings"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/router/wire"
	"kleeblatt/internal/store/safety"
)

// storeChecks verifies this node's stores and disk.
type storeChecks struct {
	stores         []safety.Store
	copies, commit safety.SharedTask
	wakeAt         int64 // no task is due earlier; 0 if none is
}

func (c *Cluster) initStoreChecks() {
	c.storeChecks = storeChecks{
		stores: []safety.Store{retainedStore{c}, c.revocations, &c.histories, c.topicHistories.Histories},
		copies: safety.SharedTask{Run: c.verifyCopies, Overdue: pending("copies are still being compared")},
		commit: safety.SharedTask{Run: c.proveCommit, Overdue: slowDiskObstacle},
	}
	c.mesh.Handle(wire.RequestStopCheck, c.serveStopCheck)
	c.mesh.Handle(wire.RequestSafeToStop, c.serveSafeToStop)
}

func (c *Cluster) awaitTask(t *safety.SharedTask, done func(obstacles []safety.Finding)) {
	t.Await(c.Now(), done)
	c.storeChecks.wakeAt = machine.EarlierDeadline(c.storeChecks.wakeAt, t.WakeAt())
}

func (c *storeChecks) tick(now int64) {
	c.copies.Tick(now)
	c.commit.Tick(now)
	c.wakeAt = machine.EarlierDeadline(c.copies.WakeAt(), c.commit.WakeAt())
}

// verifyStores verifies this node's copies against the routed peers, and then commits them. It ignores absent nodes and capacity.
func (c *Cluster) verifyStores(done func(obstacles []safety.Finding)) {
	c.awaitTask(&c.storeChecks.copies, func(obstacles []safety.Finding) {
		if len(obstacles) > 0 {
			done(obstacles)
		} else {
			c.awaitTask(&c.storeChecks.commit, done)
		}
	})
}

func (c *Cluster) verifyCopies(done func([]safety.Finding)) {
	c.topicHistories.SetPolicy(c.realms.Policy())
	c.updateTopicReplicas()
	var all []safety.Finding
	join := machine.NewCompletionGroup(func() { done(all) })
	for _, s := range c.storeChecks.stores {
		join.Add()
		s.Verify(func(obstacles []safety.Finding) {
			all = append(all, obstacles...)
			join.Done()
		})
	}
	join.Done()
}

var slowDiskObstacle = safety.Finding{Kind: safety.Pending, Text: "its disk has not committed the latest changes", Remedy: "check the disk"}

// proveCommit calls done once the disk, if the node uses one, has all earlier changes, or a commit has failed.
func (c *Cluster) proveCommit(done func([]safety.Finding)) {
	if c.storage.writer == nil {
		done(nil)
		return
	}
	c.storage.writer.AfterAttempt(func(err error) { done(describeCommitError(err)) })
}

func describeCommitError(err error) []safety.Finding {
	if err == nil {
		return nil
	}
	return []safety.Finding{{Kind: safety.NeedsOperator, Text: fmt.Sprintf("its disk cannot be written (%v)", err), Remedy: safety.DiskRemedy}}
}

func (c *Cluster) inspectStores(r *safety.Report) {
	for _, s := range c.storeChecks.stores {
		s.Inspect(r)
	}
	disk := c.storageReport()
	r.Add(describeCommitError(disk.Err)...)
	if disk.Err == nil && disk.Lag >= safety.TaskTimeout {
		r.Add(slowDiskObstacle)
	}
}

func (c *Cluster) describeStopOfLoneNode() safety.Finding {
	var losses []string
	for _, s := range c.storeChecks.stores {
		if n, name := s.CountVolatile(c.storage.persistsRealm); n > 0 {
			losses = append(losses, fmt.Sprintf("%s (%d)", name, n))
		}
	}
	if len(losses) == 0 {
		return safety.Finding{Kind: safety.Note, Text: "stopping it ends all sessions, and loses no stored event or revocation"}
	}
	return safety.Finding{Kind: safety.Note, Text: "stopping it ends all sessions, and loses what is in no durable realm: " + strings.Join(losses, ", ")}
}

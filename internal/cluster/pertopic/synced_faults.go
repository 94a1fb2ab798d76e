package pertopic

import (
	"slices"
	"time"

	"kleeblatt/internal/base/machine"
)

// A node whose disk fails declines synced topics. One whose disk stalls does not respond, so its
// peers have to detect that.

const (
	// maxCommitWaiters bounds the requests that wait for this node's disk. Further ones fail, and
	// are sent again.
	maxCommitWaiters = 16384
	// A reachable peer is skipped for the topics of a synced backlog after stalledDiskChecks checks
	// without a response. Its requests stay in flight, so a disk that is merely slow still confirms
	// them.
	stalledDiskChecks  = 5
	stallCheckInterval = int64(time.Second)
)

// commitWaiters holds the responses that wait for this node's disk, oldest first.
type commitWaiters struct {
	queue       []commitWaiter
	failedCount int // the number of waiters that failAll has ended, and whose commit is outstanding
}

type commitWaiter struct {
	response []byte
	respond  func(response []byte, ok bool)
}

func (c *commitWaiters) isFull() bool { return len(c.queue)+c.failedCount >= maxCommitWaiters }

// onCommit must be called once for each waiter, in order.
func (c *commitWaiters) onCommit() {
	if c.failedCount > 0 {
		c.failedCount--
		return
	}

	w := c.queue[0]
	c.queue[0] = commitWaiter{}
	c.queue = c.queue[1:]
	w.respond(w.response, true)
}

// failAll fails the waiting requests. Their senders repeat them, and are then declined.
func (c *commitWaiters) failAll() {
	queue := c.queue
	c.queue = nil
	c.failedCount += len(queue)
	for _, w := range queue {
		w.respond(nil, false)
	}
}

// respondAfterCommit sends a response, after a commit if needsCommit is true. It fails the request
// if the disk fails.
func (h *Histories) respondAfterCommit(needsCommit bool, response []byte, respond func(response []byte, ok bool)) {
	if !needsCommit || h.host.DiskIsFailing() {
		respond(response, !needsCommit)
		return
	}
	h.commitWaiters.queue = append(h.commitWaiters.queue, commitWaiter{response, respond})
	h.host.AfterCommit(h.commitWaiters.onCommit)
}

// reviewLocalDisk moves the synced topics after this node's disk has failed or recovered.
func (h *Histories) reviewLocalDisk() {
	if h.nodes.diskIsFailing == h.host.DiskIsFailing() {
		return
	}

	h.nodes.diskIsFailing = !h.nodes.diskIsFailing
	if h.nodes.diskIsFailing {
		h.commitWaiters.failAll()
	}
	if h.policy.HistoryDisks() > 0 {
		h.invalidatePlacement()
	}
}

func (b *topicBacklog) isStalled() bool { return b.silentCheckCount >= stalledDiskChecks }

func (s *syncedBacklogs) isStalled() bool {
	return slices.ContainsFunc(s.backlogs(), (*topicBacklog).isStalled)
}

// skipIfStalled skips k for the topics that have waited too long for its disk.
func (h *Histories) skipIfStalled(k *replica, now int64) {
	s := &k.synced
	isDue := machine.IsDue(s.nextStallCheckAt, now)
	if isDue {
		s.nextStallCheckAt = 0
	}

	for _, b := range s.backlogs() {
		// A silent link says nothing about the disk.
		if b.isEmpty() || k.Suspect {
			b.silentCheckCount = 0
			continue
		}

		if s.nextStallCheckAt == 0 {
			s.nextStallCheckAt = now + stallCheckInterval
		}
		if !isDue {
			continue
		}

		// Counting checks instead of time keeps a pause of this node from looking like a stall of
		// the peer.
		b.silentCheckCount++
		if b.isStalled() {
			for _, t := range b.topics() {
				h.skip(t, k)
			}
		}
	}
}

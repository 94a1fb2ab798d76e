package pertopic

import (
	"slices"
	"time"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/safety"
)

// This file implements safety.Store.

const (
	// verificationTimeout is how long Verify waits for the replicas.
	verificationTimeout       = int64(4 * time.Second)
	verificationCheckInterval = int64(25 * time.Millisecond)
	// A store with more than quickRoundTopics may need longer than that for a round of comparisons.
	// Repeated calls therefore share one round, for sharedRoundTimePerTopic for each further topic.
	quickRoundTopics        = 50_000
	sharedRoundTimePerTopic = int64(200 * time.Microsecond)
)

// verification is a call of Verify.
type verification struct {
	upTo     int64 // the timestamp of the latest change that it covers
	deadline int64
	done     func(obstacles []safety.Finding)
}

// verifier holds the verifications that wait, oldest first.
type verifier struct {
	waiting          []verification
	nextCheckAt      int64 // 0 if none is waiting
	sharesRoundUntil int64
}

func (vf *verifier) isWaiting() bool { return len(vf.waiting) > 0 }

// tick ends the verifications that have no obstacles, and those that have timed out.
func (vf *verifier) tick(now int64, obstaclesUpTo func(timestamp int64) []safety.Finding) {
	if !machine.IsDue(vf.nextCheckAt, now) {
		return
	}

	vf.nextCheckAt = now + verificationCheckInterval
	for vf.isWaiting() {
		v := vf.waiting[0]
		obstacles := obstaclesUpTo(v.upTo)
		// Later verifications cover more changes and have later deadlines, so none of them can end
		// either.
		if len(obstacles) > 0 && now < v.deadline {
			return
		}

		vf.waiting = slices.Delete(vf.waiting, 0, 1)
		v.done(obstacles)
	}

	vf.nextCheckAt = 0
}

// Verify compares all topics with their replicas, and repairs those that differ. It calls done
// within about verificationTimeout.
func (h *Histories) Verify(done func(obstacles []safety.Finding)) {
	if h.store.Len() == 0 {
		done(nil)
		return
	}

	x := &h.verifier
	now := h.host.Now()
	x.waiting = append(x.waiting,
		verification{upTo: h.clock.latestTimestamp(), deadline: now + verificationTimeout, done: done})
	x.nextCheckAt = machine.EarlierDeadline(x.nextCheckAt, now+verificationCheckInterval)

	if now >= x.sharesRoundUntil {
		x.sharesRoundUntil = now + int64(h.store.Len()-quickRoundTopics)*sharedRoundTimePerTopic
		h.comparisons.startRound(&h.store)
	}
}

// obstaclesUpTo returns why the changes up to a timestamp are not known to have their copies.
func (h *Histories) obstaclesUpTo(timestamp int64) []safety.Finding {
	switch {
	case h.nodes.isLeaving:
		return []safety.Finding{{Kind: safety.Pending, Text: "the node is draining"}}
	case h.comparisons.remainingCount > 0 || !h.hasQueuedChanges(timestamp):
		return []safety.Finding{{Kind: safety.Pending, Text: "topics are still moving to their replicas"}}
	}

	if obstacles := h.describeDeclinedTopics(safety.NeedsOperator); len(obstacles) > 0 {
		return obstacles
	}
	return h.nodes.describeUnconfirmed(timestamp, (*replica).allBacklogs)
}

func (ns *nodeSet) describeUnconfirmed(upTo int64, backlogsOf func(*replica) []*topicBacklog) []safety.Finding {
	var names []string
	for _, k := range ns.peers {
		if !k.hasConfirmed(upTo, backlogsOf(k)) {
			names = append(names, k.Name)
		}
	}

	if len(names) == 0 {
		return nil
	}
	return []safety.Finding{{Kind: safety.Pending, Text: "copies are not yet confirmed by " + sortedList(names)}}
}

// describeDeclinedTopics returns an obstacle for each skipped node of the first topic that lacks a
// stand-in. It leaves the evicted copies to budgets. kind is safety.Pending unless the peers have
// just declined it again.
func (h *Histories) describeDeclinedTopics(kind safety.Kind) (obstacles []safety.Finding) {
	const text = "it cannot store some topics, which therefore lack a copy"
	t := h.comparisons.findDeclinedTopic(&h.store)
	if t == nil {
		return nil
	}

	for _, k := range t.skippedPeers() {
		f := safety.Finding{Kind: kind, Node: k.Name, Text: text}
		switch {
		case k.option.isKnown && k.option.digest != h.policy.SyncedHistoriesDigest():
			f = safety.Finding{
				Kind:   safety.NeedsOperator,
				Text:   "topics lack a copy, because other nodes differ in the option disks",
				Remedy: safety.ReloadRemedy,
			}
		case !t.isSynced():
			f.Limit = budgetKey
			f.Remedy = safety.RaiseRemedy(budgetKey) + ", or if its histories differ, " + safety.ReloadRemedy
		case k.synced.isStalled():
			f.Kind = safety.Pending
			f.Remedy = "check its disk, which does not respond"
		case k.synced.topicsOnTrial[t]:
			f.Kind = safety.Pending
		default:
			f.Limit = syncedBudgetKey
			f.Remedy = "unless its disk has failed, " + safety.RaiseRemedy(syncedBudgetKey)
		}
		if f.Kind == safety.Pending {
			f.Limit = ""
		}

		obstacles = append(obstacles, f)
	}

	if len(obstacles) == 0 { // this node skips itself
		return []safety.Finding{{Kind: kind, Text: text, Remedy: safety.DiskRemedy}}
	}
	return obstacles
}

// Inspect reports the budgets, the topics that are known to lack a copy, and whether a stop would
// pause publishers.
func (h *Histories) Inspect(r *safety.Report) {
	r.Budgets = append(r.Budgets, h.budgets()...)
	if h.policy.HistoryDisks() == replicaCount && len(h.nodes.peers) > 0 {
		nodes := append([]*replica{h.nodes.local}, h.nodes.peers...)
		r.Findings = append(r.Findings, describePausedPublishers(nodes)...)
	}

	switch declined := h.describeDeclinedTopics(safety.Pending); {
	case h.nodes.isLeaving:
		return
	case len(declined) > 0:
		r.Add(declined...)
	default:
		r.Add(h.nodes.describeUnconfirmed(h.overdueTimestamp(), (*replica).transferBacklogs)...)
	}
}

// CountVolatile counts the events.
func (h *Histories) CountVolatile(isDurable func(realm string) bool) (n int, name string) {
	for _, t := range h.store.topicList {
		if !isDurable(t.realm.name) {
			n += len(t.records)
		}
	}
	return n, "events of histories per topic"
}

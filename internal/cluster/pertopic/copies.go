package pertopic

import (
	"slices"
	"time"

	"kleeblatt/internal/cluster/roll"
	"kleeblatt/internal/route/placement"
)

// A topic has its copies if it has no deficit, and its replicas have confirmed its changes. Some
// changes are always in flight while clients publish, so every check here concerns only those up to
// some ordering timestamp.

// overdueCopyAge is the age from which an unconfirmed change counts as lacking a copy.
const overdueCopyAge = 5 * time.Second

// overdueTimestamp returns the timestamp up to which all changes should have their copies.
func (h *Histories) overdueTimestamp() int64 {
	// All changes from before a move count at once, however recent they are, because a lost node
	// may have had their other copy.
	return max(h.placementChangedAt, h.clock.latestTimestamp()-overdueCopyAge.Microseconds())
}

// hasChangeBetween reports whether t has an event or a clear with a timestamp in [from, upTo].
func (t *Topic) hasChangeBetween(from, upTo int64) bool {
	if records := t.recordsSince(from); len(records) > 0 && records[0].Stamp <= upTo {
		return true
	}
	at := t.bounds().clearedAt
	return at != 0 && from <= at && at <= upTo
}

// lacksChanges reports whether r, as a replica of t, has to confirm a change with a timestamp in
// [from, upTo].
func (r *replica) lacksChanges(t *Topic, from, upTo int64) bool {
	return slices.Contains(t.replicas[:], r) && t.hasChangeBetween(from, upTo)
}

// hasConfirmed reports whether r has confirmed the changes up to a timestamp in some of its
// backlogs.
func (r *replica) hasConfirmed(upTo int64, backlogs []*topicBacklog) bool {
	return !slices.ContainsFunc(backlogs, func(b *topicBacklog) bool {
		return b.containsFunc(func(t *Topic, from int64) bool { return r.lacksChanges(t, from, upTo) })
	})
}

// hasQueuedChanges reports whether all changes up to a timestamp were queued for their current
// replicas.
func (h *Histories) hasQueuedChanges(upTo int64) bool {
	return h.unscannedTopicCount == 0 && h.hasNoticedLosses() && h.nodes.diskIsFailing == h.host.DiskIsFailing() &&
		!h.delayedForwards.containsFunc(func(t *Topic, from int64) bool { return t.hasChangeBetween(from, upTo) })
}

// hasRepaired reports whether this node has noticed the loss of some processes, and its topics have
// the copies that the remaining nodes allow.
func (h *Histories) hasRepaired(lost []roll.Process) bool {
	if h.store.Len() == 0 {
		return true
	}

	upTo := h.overdueTimestamp()
	if h.comparisons.remainingCount > 0 || !h.hasQueuedChanges(upTo) ||
		h.comparisons.findDeclinedTopic(&h.store) != nil {
		return false
	}

	return !slices.ContainsFunc(h.nodes.peers, func(k *replica) bool {
		// While a lost process is still among the peers, its topics have not been queued for their
		// new replicas.
		return slices.Contains(lost, roll.Process{Name: k.Name, Incarnation: k.Incarnation.Epoch}) ||
			!k.hasConfirmed(upTo, k.allBacklogs())
	})
}

// findDeclinedTopic returns a topic that lacks a stand-in, or nil. It ignores the copies that full
// peers have evicted: no waiting brings those back, and the peers' eviction marks make reads report
// them.
func (c *comparisonSchedule) findDeclinedTopic(s *Store) *Topic {
	if s.deficits[lacksStandIn] == 0 {
		return nil
	}
	for _, t := range s.topicList {
		if t.deficit == lacksStandIn && !c.lacksOnlyEvictedCopies(t) {
			return t
		}
	}
	return nil
}

// hasNoticedLosses reports whether Tick has started the repairs for all losses that the roll knows
// of.
func (h *Histories) hasNoticedLosses() bool {
	return h.lostPeerCount == h.roll.LostPeerCount() && h.peerDiscardCount == h.roll.PeerDiscardCount()
}

// countUnderReplicated returns Stats.UnderReplicatedTopics. A single node or zone is a fault only
// with disks=2, or if another one is absent.
func (h *Histories) countUnderReplicated(absentNodes []string) (n int) {
	isFault := [deficitKindCount]bool{
		lacksStandIn:    true,
		lacksSecondDisk: true,
		lacksSecondNode: len(absentNodes) > 0,
		lacksSecondZone: slices.ContainsFunc(absentNodes, func(name string) bool {
			p, isKnown := h.host.PeerInfo(name)
			return isKnown && !placement.SameZone(p.Zone, h.nodes.local.Zone)
		}),
	}

	for s, count := range h.store.deficits {
		if isFault[s] {
			n += count
		}
	}

	overdue := map[*Topic]bool{}
	upTo := h.overdueTimestamp()
	for _, k := range h.nodes.peers {
		for _, b := range k.transferBacklogs() {
			for t, from := range b.unconfirmedTopics {
				if !isFault[t.deficit] && k.lacksChanges(t, from, upTo) {
					overdue[t] = true
				}
			}
		}
	}
	return n + len(overdue)
}

package sim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"kleeblatt/internal/auth"
)

// This file checks the guarantee in docs/operate/durability.md. A disk covers (must contain) a
// write once its node has had that write for 2 s without the disk alarm, or has shut down
// gracefully. If the node reaches no peer, its disk covers a write from the acknowledgement on. A
// copy of a disk covers the same writes as the original did, and a damaged or empty disk covers
// none. See "Exceptions" in internal/store/durable/doc.go.
//
//   - A node that becomes ready has the retained events, clears and revocations that its own disk
//     covers, or later ones.
//   - When all nodes run again, each has every write that any disk covers, and all return the same
//     data.
//   - No node returns an event that has expired, or that a covered write has replaced or cleared.
//   - A history has its latest events in order, unless more than one disk fails to cover them.
//   - When all nodes run again, no read of a history with per_topic is reported as incomplete.

const (
	// maxCommitDelay is how long a node may take to commit a write to its disk.
	maxCommitDelay = 2 * time.Second
	// maxRequestFlightTime is an upper bound on the time between a client's write or read and the
	// node's handling of it.
	maxRequestFlightTime = int64(200 * time.Millisecond)
)

// durableWriteTarget is the target of writes in a durable run: a topic, or a user to revoke.
type durableWriteTarget struct {
	name            string
	historyCapacity int // the number of events that the topic's history holds; 0 if the target has no history
	writes          []*durableWrite
}

// durableWrite is one write in a durable run: a publication, a call that clears a retained event,
// or a revocation.
type durableWrite struct {
	target    *durableWriteTarget
	value     int
	writtenAt int64
	isClear   bool
	ttl       time.Duration // the lifetime of the retained event; 0 means unlimited

	reachedHosts []*durableHost
	// true if no process or partition had started or ended shortly before the write, so that the
	// writing node knew which nodes were running
	membershipWasStable bool
}

func (w *durableWrite) String() string { return fmt.Sprintf("write %d to %s", w.value, w.target.name) }

func (w *durableWrite) expiredAt(at int64) bool { return w.ttl != 0 && w.writtenAt+int64(w.ttl) <= at }

// writeReceipt records when a process received a write.
type writeReceipt struct {
	*durableWrite
	receivedAt int64
}

// markCommitted records that the host's disk must contain every write that its process received at
// or before the given time.
func (h *durableHost) markCommitted(since int64) {
	h.uncommittedWrites = slices.DeleteFunc(h.uncommittedWrites, func(r writeReceipt) bool {
		if r.receivedAt <= since {
			h.disk.requiredWrites[r.durableWrite] = true
		}
		return r.receivedAt <= since
	})
}

// markOverdueCommitted records that the disk of a running node must contain the writes older than
// maxCommitDelay, unless the node has raised the disk alarm.
func (s *durableScenario) markOverdueCommitted(h *durableHost) {
	switch {
	case h.process == nil:
	case h.process.simNode.Cluster().Report().Storage.Behind:
		h.lastDiskFaultAt = s.world.now
	default:
		h.markCommitted(s.world.now - int64(maxCommitDelay))
	}
}

// markCommittedIfAlone records that the disk must contain a write that its node has just
// acknowledged, if the node has had neither a reachable peer nor the disk alarm since before it.
func (s *durableScenario) markCommittedIfAlone(h *durableHost, x *durableWrite) {
	s.observeDiskAlarm(h)
	if max(h.lastPeerSeenAt, h.lastDiskAlarmAt) < x.writtenAt-maxRequestFlightTime {
		s.world.counters.LoneWritesChecked++
		h.disk.requiredWrites[x] = true
	}
}

// observeDiskAlarm also notices an alarm that has begun and ended since its last call.
func (s *durableScenario) observeDiskAlarm(h *durableHost) {
	storage := h.process.simNode.Cluster().Report().Storage
	if storage.Behind || h.hadDiskAlarm || storage.Delays != h.diskAlarmCount {
		h.lastDiskAlarmAt = s.world.now
	}
	h.hadDiskAlarm = storage.Behind
	h.diskAlarmCount = storage.Delays
}

func (d *simulatedDisk) clone() *simulatedDisk {
	c := &simulatedDisk{d.Clone(), maps.Clone(d.requiredWrites)}
	c.Err = nil
	return c
}

func (h *durableHost) backUpDisk(scenario *durableScenario) {
	scenario.markOverdueCommitted(h)
	h.diskBackups = append(h.diskBackups, h.disk.clone())
}

type durableLedger struct {
	scenario                                    *durableScenario
	writeCount                                  int
	retainedTopics, historyTopics, revokedUsers []*durableWriteTarget
}

func (l *durableLedger) init(scenario *durableScenario) {
	l.scenario = scenario
	l.historyTopics = []*durableWriteTarget{{name: logHistoryTopic, historyCapacity: logHistoryCapacity}}
	for i := range stateTopicCount {
		l.retainedTopics = append(l.retainedTopics, &durableWriteTarget{name: fmt.Sprint(stateTopicPrefix, i)})
	}
	for i := range roomTopicCount {
		l.historyTopics = append(l.historyTopics,
			&durableWriteTarget{name: fmt.Sprint(roomTopicPrefix, i), historyCapacity: roomHistoryCapacity})
	}
}

// checkStartedNode checks that a node that has just become ready has every retained event and
// revocation that its own disk must contain.
func (l *durableLedger) checkStartedNode(h *durableHost) {
	p := h.process
	covers := maps.Clone(h.disk.requiredWrites)
	requestedAt := l.scenario.world.now
	if p == nil {
		return
	}

	mustBeOnDisk := func(x *durableWrite) bool { return covers[x] }
	l.checkRevoked(p, mustBeOnDisk)

	c := l.scenario.world.connectJSON(h.site, durableRealm)
	c.readRetained(func(got map[string]int) {
		c.conn.close()
		l.checkRetained(p, got, requestedAt, mustBeOnDisk)
	})
}

// nodeStoredData holds the retained events and histories that a node returned to a client, by
// topic.
type nodeStoredData struct {
	retainedValueByTopic map[string]int
	historyByTopic       map[string]historyResult
}

// checkAllNodes reads the retained events, revocations and histories on all nodes, and checks them
// against the recorded writes. It then marks the writes that the nodes returned as received by
// every node.
func (l *durableLedger) checkAllNodes() {
	hosts := l.scenario.hosts
	w := l.scenario.world
	if w.isAborted() {
		return
	}

	// Read everything on all nodes at once.
	contents := make([]nodeStoredData, len(hosts))
	requestedAt := w.now
	pending := len(hosts) * (1 + len(l.historyTopics))
	for i, h := range hosts {
		c := w.connectJSON(h.site, durableRealm)
		got := &contents[i]
		defer c.conn.close()

		got.historyByTopic = map[string]historyResult{}
		c.readRetained(func(values map[string]int) {
			got.retainedValueByTopic = values
			pending--
		})
		for _, item := range l.historyTopics {
			c.readHistory(item.name, func(result historyResult) {
				got.historyByTopic[item.name] = result
				pending--
			})
		}
	}

	allResponded := w.waitFor(time.Second, func() bool { return pending == 0 })
	if !allResponded {
		w.reportViolation("%d reads have no response", pending)
		return
	}
	w.counters.RestartsChecked++

	mustBeOnDisk := func(x *durableWrite) bool {
		return slices.ContainsFunc(hosts, func(h *durableHost) bool { return h.disk.requiredWrites[x] })
	}
	onlyInFirst := func(a, b []*durableWrite) []*durableWrite {
		return slices.DeleteFunc(slices.Clone(a), func(x *durableWrite) bool {
			expiredDuringReads := x.expiredAt(w.now+maxRequestFlightTime) &&
				!x.expiredAt(requestedAt-maxRequestFlightTime)
			return slices.Contains(b, x) || expiredDuringReads
		})
	}

	// Check each node's data, and compare it with that of the first node.
	var agreed []*durableWrite
	for i, h := range hosts {
		retained := l.checkRetained(h.process, contents[i].retainedValueByTopic, requestedAt, mustBeOnDisk)
		revoked := l.checkRevoked(h.process, mustBeOnDisk)
		returnedWrites := slices.Concat(retained, revoked)
		for _, item := range l.historyTopics {
			returnedWrites = append(returnedWrites,
				l.checkHistory(h.process, item, contents[i].historyByTopic[item.name])...)
		}

		if i == 0 {
			agreed = returnedWrites
		} else if !slices.Equal(returnedWrites, agreed) {
			missing := onlyInFirst(agreed, returnedWrites)
			extra := onlyInFirst(returnedWrites, agreed)
			if len(missing)+len(extra) > 0 {
				w.reportViolation("the nodes have not converged: only %v has %v, and only %v has %v",
					hosts[0].process, missing, h.process, extra)
			}
		}
	}

	for _, x := range agreed {
		x.reachedHosts = slices.Clone(hosts)
		x.membershipWasStable = true
		for _, h := range hosts {
			h.uncommittedWrites = append(h.uncommittedWrites, writeReceipt{x, w.now})
		}
	}
}

// checkRetained checks the retained events that a node returned. For each topic, it returns the
// write that the node has. If the node has no event, it returns the earliest write that explains
// why: one that cleared the topic or has expired.
func (l *durableLedger) checkRetained(
	p *process,
	got map[string]int,
	requestedAt int64,
	mustBeOnDisk func(*durableWrite) bool,
) (seen []*durableWrite) {
	w := l.scenario.world
	for _, item := range l.retainedTopics {
		lastRequiredIndex := len(item.writes) - 1
		for lastRequiredIndex >= 0 && !mustBeOnDisk(item.writes[lastRequiredIndex]) {
			lastRequiredIndex--
		}

		value, present := got[item.name]
		at := slices.IndexFunc(item.writes, func(x *durableWrite) bool { return x.value == value && !x.isClear })
		switch {
		case present && at < 0:
			w.reportViolation("%v has the value %d for %s, which was not written to it", p, value, item.name)
		case present && at < lastRequiredIndex:
			w.reportViolation("%v has %v, although a disk covers the later %v (clear: %v)",
				p, item.writes[at], item.writes[lastRequiredIndex], item.writes[lastRequiredIndex].isClear)
		case present && item.writes[at].expiredAt(requestedAt-maxRequestFlightTime):
			w.reportViolation("%v has %v, which has expired", p, item.writes[at])
		case present:
			countIf(&w.counters.StoredEventsChecked, lastRequiredIndex >= 0)
			seen = append(seen, item.writes[at])
		case lastRequiredIndex >= 0:
			at = slices.IndexFunc(item.writes[lastRequiredIndex:], func(x *durableWrite) bool {
				return x.isClear || x.expiredAt(w.now+maxRequestFlightTime)
			})
			if at < 0 {
				w.reportViolation("%v has lost %v", p, item.writes[lastRequiredIndex])
				continue
			}
			w.counters.StoredDeletionsChecked++
			seen = append(seen, item.writes[lastRequiredIndex+at])
		}
	}

	return seen
}

// checkRevoked checks that a node enforces every revocation that must be on disk. It returns the
// revocations that the node enforces.
func (l *durableLedger) checkRevoked(p *process, mustBeOnDisk func(*durableWrite) bool) (seen []*durableWrite) {
	w := l.scenario.world
	for _, user := range l.revokedUsers {
		x := user.writes[0]
		principal := &auth.Principal{AuthID: user.name, AuthProvider: auth.ProviderToken}
		if p.simNode.Realms().Revoked(tokenRealm, principal) {
			countIf(&w.counters.StoredRevocationsChecked, mustBeOnDisk(x))
			seen = append(seen, x)
		} else if mustBeOnDisk(x) {
			w.reportViolation("%v has lost the revocation of %s", p, user.name)
		}
	}
	return seen
}

// checkHistory checks that the history that a node returned is in order and lacks no guaranteed
// event. It returns the writes in that history.
func (l *durableLedger) checkHistory(
	p *process,
	item *durableWriteTarget,
	result historyResult,
) (seen []*durableWrite) {
	w := l.scenario.world
	got := result.values
	l.checkHistoryNotice(p, item, result)

	if len(got) > item.historyCapacity {
		w.reportViolation("%v returns more than %d events of %s: %v", p, item.historyCapacity, item.name, got)
		return nil
	}
	if !slices.IsSorted(got) {
		w.reportViolation("%v returns the history of %s out of order: %v", p, item.name, got)
		return nil
	}

	// Only a history per topic can report that it has trimmed an event in favor of one that was
	// then lost.
	mayBeShort := result.isIncomplete || item.name == logHistoryTopic
	isFull := len(got) == item.historyCapacity
	rest := got
	for i, x := range item.writes {
		isBeyondCapacity := len(seen) == 0 && len(item.writes)-i > item.historyCapacity
		switch {
		case len(rest) > 0 && rest[0] == x.value:
			countIf(&w.counters.StoredHistoryChecked, l.mustBeInHistory(x))
			rest = rest[1:]
			seen = append(seen, x)
		case isBeyondCapacity && (isFull || (mayBeShort && l.mayHaveBeenEvicted(item, i))):
			// later events have displaced x
		case l.mustBeInHistory(x):
			w.reportViolation("%v lacks %v in its history: %v", p, x, got)
			return seen
		}
	}

	if len(rest) > 0 {
		w.reportViolation("%v returns %d twice or without a publication in the history of %s: %v",
			p, rest[0], item.name, got)
	}
	return seen
}

// checkHistoryNotice checks that an incomplete result of a history per topic has a cause. All nodes
// are back, so the only one is that the history has overflowed, and has then lost one of its latest
// events. A node that has not joined the cluster yet may always report an incomplete read.
func (l *durableLedger) checkHistoryNotice(p *process, item *durableWriteTarget, result historyResult) {
	if !result.isIncomplete || item.name == logHistoryTopic || !p.hasReachedPeer {
		return
	}

	overflow := len(item.writes) - item.historyCapacity
	isMissing := func(x *durableWrite) bool { return !slices.Contains(result.values, x.value) }
	if result.reason != "evicted" || overflow <= 0 || !slices.ContainsFunc(item.writes[overflow:], isMissing) {
		l.scenario.world.reportViolation("%v reads %s as incomplete (%v), although all nodes are back: %v",
			p, item.name, result.reason, result.values)
	}
}

// mayHaveBeenEvicted reports whether event i may be missing from a history that is not full. That
// is so if a later event is not guaranteed to be stored, because the later event may have evicted
// event i and then been lost itself.
func (l *durableLedger) mayHaveBeenEvicted(item *durableWriteTarget, i int) bool {
	return slices.ContainsFunc(item.writes[i+1:], func(x *durableWrite) bool { return !l.mustBeInHistory(x) })
}

// mustBeInHistory reports whether an event of a history is guaranteed to be stored. The checker
// does not know which two nodes are the history's replicas, so it requires one of two conditions.
// Either the event must be on all disks but one, or it must be on the disks of all nodes that
// received it and no disk has had a fault since.
func (l *durableLedger) mustBeInHistory(x *durableWrite) bool {
	disksWithWrite := 0
	mayBeMissingOnDisk := false
	for _, h := range l.scenario.hosts {
		if h.disk.requiredWrites[x] {
			disksWithWrite++
		} else if slices.Contains(x.reachedHosts, h) {
			mayBeMissingOnDisk = true
		}
		mayBeMissingOnDisk = mayBeMissingOnDisk || h.lastDiskFaultAt >= x.writtenAt
	}

	// Only the two replicas record events of this topic, and both may have been down.
	if x.target.name == logHistoryTopic && !x.membershipWasStable {
		return false
	}

	return disksWithWrite > 0 && (disksWithWrite >= len(l.scenario.hosts)-1 || !mayBeMissingOnDisk)
}

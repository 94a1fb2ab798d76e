package sim

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// This file checks the cluster events that watchers receive. A watcher is a session that subscribes
// to a node's meta events. Cluster events report nodes that come up, go down or are partitioned,
// lost registration conflicts, and frames that a link has discarded.

const (
	ruleNodeEvents       = "node events alternate"
	ruleConflictReported = "conflicts are reported"
)

// patternNodeEvents matches the cluster events. It is the last pattern to which a watching session
// subscribes.
var patternNodeEvents = pattern{wamp.Prefix, "kleeblatt."}

// nodeEventState is the state that one watching session has derived from its node's cluster events.
type nodeEventState struct {
	isUpByNodeName    map[string]bool // whether each node is up according to its latest event, by node name
	partitionedNodes  []string        // the nodes in the latest on_partition
	sawPartitionEvent bool            // on_partition or on_heal has arrived
	// when the watcher first got a conflict event about each losing registration
	conflictReportedAt map[conflictLoser]int64
}

// conflictLoser is a registration that lost a conflict.
type conflictLoser struct {
	session   uint64
	procedure string
}

func (l conflictLoser) compare(b conflictLoser) int {
	return cmp.Or(cmp.Compare(l.session, b.session), cmp.Compare(l.procedure, b.procedure))
}

// onNodeEvent checks and records one cluster event.
func (l *ledger) onNodeEvent(s *session, m *codec.Message) {
	args, _ := codec.ReadPayload(s.serializer, m.Payload)
	state := &s.nodeEvents
	if state.isUpByNodeName == nil {
		state.isUpByNodeName = map[string]bool{}
		state.conflictReportedAt = map[conflictLoser]int64{}
	}
	l.counters.NodeNews++

	topic := string(m.Options.Topic)
	name := ""
	if len(args) > 0 {
		name, _ = args[0].(string)
	}

	ok := true
	switch topic {
	case tables.TopicNodeUp, tables.TopicNodeDown:
		was, known := state.isUpByNodeName[name]
		state.isUpByNodeName[name] = topic == tables.TopicNodeUp
		ok = name != "" && (!known || was != state.isUpByNodeName[name])
	case tables.TopicPartition:
		ok = state.recordPartitionEvent(args)
		l.counters.PartitionsHeard++
	case tables.TopicHeal:
		ok = !state.sawPartitionEvent || len(state.partitionedNodes) > 0
		state.sawPartitionEvent = true
		state.partitionedNodes = nil
		l.counters.HealsHeard++
	case tables.TopicLinkGap:
		l.onLinkGapEvent(s, name, args)
	case tables.TopicDrain:
		ok = name == nodeName(s.node)
	case tables.TopicConflict:
		ok = len(args) > 0 && l.onConflictEvent(s, args[0])
	default:
		ok = false
	}

	if !ok {
		l.reportViolation(ruleNodeEvents, "session %v receives %s %v, after %v and %v",
			s, topic, args, state.isUpByNodeName, state.partitionedNodes)
	}
}

// recordPartitionEvent records an on_partition event. It reports whether the event is valid: its
// list of nodes is not empty, differs from the previous list, and has no node that the watcher
// knows as up.
func (n *nodeEventState) recordPartitionEvent(args []any) (ok bool) {
	var names []string
	ok = len(args) > 0
	if ok {
		eachListItem(args[0], func(v any) {
			name, _ := v.(string)
			names = append(names, name)
			ok = ok && !n.isUpByNodeName[name]
		})
	}

	isRepeated := n.sawPartitionEvent && slices.Equal(names, n.partitionedNodes)
	ok = ok && len(names) > 0 && !isRepeated

	n.sawPartitionEvent = true
	n.partitionedNodes = names
	return ok
}

// onLinkGapEvent handles a cluster event that reports frames discarded by a link. It checks that a
// fault explains the loss.
func (l *ledger) onLinkGapEvent(s *session, name string, args []any) {
	l.counters.GapsHeard++
	frames := uint64(0)
	if len(args) > 1 {
		frames, _ = args[1].(uint64)
	}

	now := l.clock()
	if frames == 0 ||
		(l.faultLevel(s.node, hostIndexOf(name), now-l.tolerances.faultRecovery, now) == faultLevelHealthy &&
			!l.hasDuplicateName(name)) {
		l.reportViolation("no loss without a fault",
			"session %v is notified that the link to %s has dropped %d frames", s, name, frames)
	}
}

// onConflictEvent handles a cluster event about a registration conflict. It records the losing
// registration, and reports whether the event is well-formed.
func (l *ledger) onConflictEvent(s *session, v any) (ok bool) {
	id, _ := dictValue(v, "session").(uint64)
	procedure, _ := dictValue(v, "procedure").(string)
	outcome := "revoked"
	if l.usesStandbyPolicy {
		outcome = "standby"
	}

	k := conflictLoser{id, procedure}
	if s.nodeEvents.conflictReportedAt[k] == 0 {
		s.nodeEvents.conflictReportedAt[k] = l.clock()
	}
	l.counters.ConflictsHeard++

	x := l.sessionsByID[id]
	isOnWatchersNode := x == nil || x.node == s.node
	return id != 0 && procedure != "" && dictValue(v, "outcome") == outcome && isOnWatchersNode
}

// checkNodeEvents checks at the end of a run that the conflict events that each watching session
// received match the registrations that were actually revoked.
func (l *ledger) checkNodeEvents() {
	for _, watcher := range l.sessions {
		if watcher.watchingSince() == 0 {
			continue
		}

		for _, k := range slices.SortedFunc(maps.Keys(watcher.nodeEvents.conflictReportedAt), conflictLoser.compare) {
			at := watcher.nodeEvents.conflictReportedAt[k]
			x := l.sessionsByID[k.session]
			isRevocationDue := !l.usesStandbyPolicy && l.clock()-at > l.tolerances.messageDelivery
			if x != nil && isRevocationDue && l.stillHoldsProcedure(x, k.procedure, at) {
				l.reportViolation(ruleConflictReported,
					"session %v was notified at %v that session %v has lost %s, which it still holds",
					watcher, time.Duration(at), x, k.procedure)
			}
		}

		for _, p := range testProcedures {
			for _, r := range l.registrations[p.pattern] {
				if r.revokedAt != 0 && r.session.node == watcher.node {
					l.checkConflictReported(watcher, r)
				}
			}
		}
	}
}

// stillHoldsProcedure reports whether a session registered a procedure before the given time, and
// still holds that registration.
func (l *ledger) stillHoldsProcedure(s *session, procedure string, at int64) bool {
	if s.state != sessionOpen || s.stalledWithin(at, l.clock()) {
		return false
	}
	return slices.ContainsFunc(s.registrations, func(r *registration) bool {
		return r.uri == procedure && r.grantedAt != 0 && r.grantedAt < at && r.unregisteredAt == 0
	})
}

// checkConflictReported checks that the watching session w, which is on the same node as the
// revoked registration r, received a conflict event about r.
func (l *ledger) checkConflictReported(w *session, r *registration) {
	sub := w.allSubscriptions[len(w.allSubscriptions)-1]
	from := r.revokedAt - l.tolerances.messageDelivery
	until := r.revokedAt + l.tolerances.messageDelivery

	subscribedInTime := sub.pattern == patternNodeEvents && sub.grantedAt != 0 && sub.grantedAt <= from
	if !subscribedInTime || !isActiveAt(w.endedAt, until) || until > l.clock() {
		return
	}
	if r.session.stalledWithin(from, until) || l.faultLevel(w.node, w.node, from, until) != faultLevelHealthy {
		return
	}

	l.counters.ConflictsToldOf++
	if w.nodeEvents.conflictReportedAt[conflictLoser{r.session.id, r.uri}] == 0 {
		l.reportViolation(ruleConflictReported, "watcher %v was not notified that %v was revoked at %v",
			w, r, time.Duration(r.revokedAt))
	}
}

// checkHealedNodesSeenUp checks at the end of a run that none of the nodes whose faults were
// permanently repaired reports another such node as down or partitioned.
func (c *randomClients) checkHealedNodesSeenUp() {
	l, now := c.ledger, c.ledger.clock()
	for _, watcher := range l.sessions {
		if watcher.watchingSince() == 0 || watcher.state != sessionOpen ||
			!slices.Contains(c.healedNodes, watcher.node) {
			continue
		}

		for _, node := range c.healedNodes {
			name := nodeName(node)
			up, reported := watcher.nodeEvents.isUpByNodeName[name]
			if l.faultLevel(watcher.node, node, now-l.tolerances.messageDelivery, now) != faultLevelHealthy {
				continue
			}

			l.counters.HealedJudged++
			if (reported && !up) || slices.Contains(watcher.nodeEvents.partitionedNodes, name) {
				l.reportViolation(ruleNodeEvents, "session %v still sees %s as down or partitioned (partitioned: %s)",
					watcher, name, strings.Join(watcher.nodeEvents.partitionedNodes, " "))
			}
		}
	}
}

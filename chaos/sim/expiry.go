package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"kleeblatt/internal/wamp"
)

// This file has the workload that expires and clears retained events. It uses topics of its own,
// without subscribers, and reads them with kleeblatt.retained.list.

const (
	ruleDeletedStaysDeleted = "a cleared or expired event never comes back"

	expiryTopicPrefix        = "x."
	meanExpiryActionInterval = 700 * time.Millisecond // the mean time between two operations
	maxRetainFor             = 20 * time.Second
)

var expiryTopics = []string{expiryTopicPrefix + "1", expiryTopicPrefix + "2", expiryTopicPrefix + "3"}

type expiryWorkload struct {
	randomClients *randomClients
	random        *rand.Rand
	// clocksAreCorrect reports whether all wall clocks have been correct so far.
	clocksAreCorrect func() bool

	// the retained publications and the calls that clear them, in order; an entry without retain is
	// such a call
	writes       []*publication
	listedEvents []*listedRetainedEvent
}

// listedRetainedEvent records that a node returned an event from kleeblatt.retained.list.
type listedRetainedEvent struct {
	publication              *publication
	node                     int
	requestedAt, respondedAt int64
	firstMissingAt           int64 // when the node first returned a list without the event; 0 if it has not
}

// startExpiry starts the workload that expires and clears retained events. It does nothing if the
// run has a small limit on retained events, because this workload's events would then evict those
// of other workloads.
func (wl *workload) startExpiry() {
	if wl.ledger.retainedLimit != 0 {
		return
	}

	w := wl.world
	wl.clients.expiryWorkload = &expiryWorkload{
		randomClients:    wl.clients,
		random:           rand.New(rand.NewPCG(w.options.Seed, 0x657870697279)),
		clocksAreCorrect: w.clocksWereCorrect,
	}
	wl.clients.expiryWorkload.runRandomAction()
}

func (ew *expiryWorkload) runRandomAction() {
	if ew.randomClients.isStopped {
		return
	}
	ew.randomClients.env.scheduleAfter(time.Duration(ew.random.Int64N(int64(2*meanExpiryActionInterval))),
		ew.runRandomAction)

	s := pickRandom(ew.random, ew.randomClients.clients).session
	topic := pickRandom(ew.random, expiryTopics)
	if s == nil || s.state != sessionOpen || s.stalledSince != 0 {
		return
	}

	switch n := ew.random.IntN(12); {
	case n < 3:
		p := publication{isRetained: true, wantsAck: true}
		if n > 0 {
			p.retainFor = time.Duration(1+ew.random.Int64N(maxRetainFor.Milliseconds())) * time.Millisecond
		}
		ew.writes = append(ew.writes, s.publish(topic, 0, p))
	case n == 3:
		p := &publication{session: s, topic: topic, sentAt: s.now()}
		ew.writes = append(ew.writes, p)
		s.callBuiltin(wamp.ProcedureRetainedClear, []any{topic}, nil, func(r builtinResponse) {
			if r.err == "" {
				p.ackedAt = s.now()
			}
		})
	default:
		ew.listAndCheckRetained(s)
	}
}

func (ew *expiryWorkload) listAndCheckRetained(s *session) {
	requestedAt := s.now()
	s.callBuiltin(wamp.ProcedureRetainedList, []any{expiryTopicPrefix}, nil, func(r builtinResponse) {
		if len(r.args) == 0 { // the node was paused for longer than the timeout
			return
		}

		var listed []*publication
		eachListItem(dictValue(r.args[0], "events"), func(e any) {
			id, _ := dictValue(e, "publication").(uint64)
			// the id is unknown until the event's PUBLISHED arrives
			if p := ew.randomClients.ledger.publicationsByID[id]; p != nil {
				listed = append(listed, p)
			}
		})

		ew.checkStaysDeleted(s, requestedAt, listed)
		ew.checkDeleted(s, requestedAt, listed)
	})
}

// checkStaysDeleted checks that once a retained event has disappeared from a process's list, that
// process never lists the event again. This must hold regardless of faults and clock skew.
func (ew *expiryWorkload) checkStaysDeleted(s *session, requestedAt int64, listed []*publication) {
	l := ew.randomClients.ledger
	now := s.now()
	fresh := slices.Clone(listed)
	ew.listedEvents = slices.DeleteFunc(ew.listedEvents, func(v *listedRetainedEvent) bool {
		return v.node == s.node && l.processEnded(v.node, v.requestedAt, now)
	})

	for _, v := range ew.listedEvents {
		if v.node != s.node {
			continue
		}

		fresh = removeFromList(fresh, v.publication)
		switch isListed := slices.Contains(listed, v.publication); {
		case isListed && v.firstMissingAt != 0 && v.firstMissingAt < requestedAt:
			l.reportViolation(ruleDeletedStaysDeleted, "node %d lists %v (%s) again, which was gone at %v",
				s.node, v.publication, v.publication.topic, time.Duration(v.firstMissingAt))
		case !isListed && v.firstMissingAt == 0 && v.respondedAt < requestedAt:
			v.firstMissingAt = now
			l.counters.RetainedGone++
		}
	}

	for _, p := range fresh {
		ew.listedEvents = append(ew.listedEvents,
			&listedRetainedEvent{publication: p, node: s.node, requestedAt: requestedAt, respondedAt: now})
	}
}

// checkDeleted checks that a node lists no retained event that has expired, or that the node must
// know to be replaced or cleared.
func (ew *expiryWorkload) checkDeleted(s *session, requestedAt int64, listed []*publication) {
	l := ew.randomClients.ledger
	for _, topic := range expiryTopics {
		at := slices.IndexFunc(listed, func(p *publication) bool { return p.topic == topic })

		// Of the writes after the listed event, if any, examine those that the node must know.
		for _, write := range slices.Backward(ew.writes) {
			if write.topic != topic {
				continue
			}
			if at >= 0 && write == listed[at] {
				break
			}
			if !ew.nodeMustKnowWrite(s, write, requestedAt) {
				continue
			}

			if at < 0 {
				countIf(&l.counters.ClearsJudged, !write.isRetained)
				countIf(&l.counters.ExpiriesJudged, ew.mustHaveExpired(write, s, requestedAt))
				break
			}
			if p := listed[at]; ew.writeReachedNode(p, write.session.node, write.sentAt) {
				l.reportViolation(ruleDeletedStaysDeleted, "session %v lists %v (%s) at %v, after %v (a clear: %v)",
					s, p, topic, time.Duration(requestedAt), write, !write.isRetained)
				break
			}
		}

		if at >= 0 && ew.mustHaveExpired(listed[at], s, requestedAt) {
			l.reportViolation(ruleDeletedStaysDeleted, "session %v lists %v (%s) at %v, which expires after %v",
				s, listed[at], topic, time.Duration(requestedAt), listed[at].retainFor)
		}
	}
}

// writeReachedNode reports whether the given node must have received a retained publication or a
// clear before the given time.
func (ew *expiryWorkload) writeReachedNode(w *publication, node int, at int64) bool {
	l := ew.randomClients.ledger
	wasAckedPromptly := w.ackedAt != 0 && w.ackedAt < w.sentAt+l.tolerances.tablePropagation
	if !wasAckedPromptly || !l.hasLearnedRetained(w, node, at) {
		return false
	}

	return at-w.sentAt >= l.tolerances.faultRecovery || !l.mayBeDelayed(w.session.node, node, w.sentAt, at)
}

// nodeMustKnowWrite reports whether the node of session s must have received a retained publication
// or a clear before the given time. After the final repair of faults, even a node that was
// unreachable during the write must have received it.
func (ew *expiryWorkload) nodeMustKnowWrite(s *session, w *publication, at int64) bool {
	if ew.writeReachedNode(w, s.node, at) {
		return true
	}

	c := ew.randomClients
	mustHaveMerged := s.isProbe && c.env.nodeCount() <= maxNodesForSingleRetainedCheck && !c.mayLackRetained(w)
	return mustHaveMerged &&
		slices.ContainsFunc(c.healedNodes, func(node int) bool { return ew.writeReachedNode(w, node, at) })
}

func (ew *expiryWorkload) mustHaveExpired(p *publication, s *session, at int64) bool {
	l := ew.randomClients.ledger
	margin := l.tolerances.tablePropagation
	isPastExpiry := p.retainFor != 0 && p.ackedAt != 0 && p.ackedAt+int64(p.retainFor)+margin < at
	if !isPastExpiry || !ew.clocksAreCorrect() {
		return false
	}

	return l.faultLevel(p.session.node, p.session.node, p.sentAt, p.ackedAt+margin) == faultLevelHealthy &&
		l.faultLevel(s.node, s.node, at-margin, s.now()) == faultLevelHealthy
}

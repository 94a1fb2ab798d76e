package sim

import "slices"

// This file checks the promise of docs/build/history.md that a subscriber with last gets "the past
// events and then the live ones, without a gap or a duplicate between them". historyChecker checks
// the events that were acknowledged before the call.

const ruleJoin = "live events join the past"

func (f *follower) report(h *pastHandler, problem string, e *historyEvent) {
	f.world.reportViolation("%s: %v %s %v; its %v at %v had %v and the notice %q, and then came %v",
		ruleJoin, f, problem, e, h.past, timeSinceRunStart(h.past.sentAt), h.past.payloadIndexes(), h.past.notice,
		payloadIndexesOf(h.live))
}

// isFollowedInSequenceBy reports whether other is a later event of the same publisher.
func (e *historyEvent) isFollowedInSequenceBy(other *historyEvent) bool {
	return other.sequence == e.sequence && other.number > e.number
}

// isFollowedInSessionBy reports whether other is a later event, and both were sent only in the same
// session.
func (e *historyEvent) isFollowedInSessionBy(other *historyEvent) bool {
	return e.isFollowedInSequenceBy(other) && e.attemptCount == 1 && other.attemptCount == 1 &&
		e.connections[0] == other.connections[0]
}

// checkLiveEvent checks that a live event is new to a handler, and in order. Without x_keep, the
// order holds only within a publisher's session, and an event that a fault has held up can follow
// the past.
func (f *follower) checkLiveEvent(h *pastHandler, e *historyEvent) {
	precedes := e.isFollowedInSessionBy
	if f.isKept {
		precedes = e.isFollowedInSequenceBy
	}
	precedesPast := slices.ContainsFunc(h.past.returned, func(other returnedEvent) bool {
		return precedes(other.historyEvent)
	})

	switch {
	case h.past.contains(e) || slices.Contains(h.live, e):
		f.report(h, "shows twice", e)
	case slices.ContainsFunc(h.live, precedes),
		precedesPast && (f.isKept || f.worstFault(e.firstSentAt, f.world.now) <= gracefulRestart):
		f.report(h, "shows out of order", e)
	}
}

// worstFault returns the worst fault whose effects can reach into a period. Large events count as
// one, because they fill the links.
func (f *follower) worstFault(from, until int64) faultSeverity {
	t := f.owner.workload
	if t.hasLargeEvents {
		return severeFault
	}

	since := from - defaultTolerances.faultRecovery - int64(f.world.params.maxRareAliveReportDelay)
	return t.deliveryChecker.worstFault(since, until)
}

// checkNoGaps runs at the end of a run.
func (l *followerLoad) checkNoGaps() {
	for _, f := range l.all {
		for _, h := range f.handlers {
			f.checkNoGap(h)
		}
	}
}

func (f *follower) checkNoGap(h *pastHandler) {
	counters := &f.world.counters.strictness
	for _, e := range f.topic.events {
		if e.ackedAt < h.past.sentAt || h.past.contains(e) {
			continue
		}

		isRequired := f.mustFollowPast(h.past, e) && f.mustHaveReceived(h, e)
		hasArrived := slices.Contains(h.live, e)
		countIf(&counters.FollowedEvents, hasArrived)
		countIf(&counters.FollowedEventsRequired, isRequired)

		if isRequired && !hasArrived {
			f.report(h, "lacks", e)
			return
		}
	}
}

// mustFollowPast reports whether an event that is not in the past cannot be older than it, or
// covered by its notice.
func (f *follower) mustFollowPast(x *historyRead, e *historyEvent) bool {
	if e.firstSentAt > x.receivedAt {
		return true
	}

	hasPredecessor := slices.ContainsFunc(x.returned, func(other returnedEvent) bool {
		return other.isFollowedInSequenceBy(e)
	})
	mayBeRemoved := e.mayBeCleared() || f.owner.run.checker.mayHaveExpired(e, x.receivedAt) || x.mayBeLost(e)
	return x.notice == noticeNone && (hasPredecessor || !x.hasMore) && !mayBeRemoved
}

// mustHaveReceived reports whether the faults allow no loss of a live event, and the follower has
// waited long enough for it or has its successor. A gap notice excuses a loss only if a fault or a
// small budget explains it.
func (f *follower) mustHaveReceived(h *pastHandler, e *historyEvent) bool {
	w := f.world
	dueAt := max(e.ackedAt, h.past.receivedAt) + defaultTolerances.messageDelivery
	isPassed := slices.ContainsFunc(h.live, e.isFollowedInSessionBy)
	worst := f.worstFault(e.firstSentAt, dueAt)

	switch {
	case f.hasGap && (w.params.maxReplayBufferBytes != 0 || f.worstFault(h.past.sentAt, w.now) > gracefulRestart):
		return false
	case !f.isKept && f.hasReadFromCrashedNode(e):
		return false
	case !f.isKept:
		return (worst <= gracefulRestart || f.hadHealthyPaths(e, dueAt)) && (isPassed || f.liveUntil > dueAt)
	case worst <= gracefulRestart:
		return isPassed || f.liveUntil > dueAt
	case w.plan.has(withOneFault) || f.worstFault(e.firstSentAt, dueAt+maxGapNoticeDelay) < severeFault:
		return isPassed || f.liveUntil > dueAt+maxGapNoticeDelay
	}

	return isPassed && w.counters.Twins == 0
}

// hasReadFromCrashedNode reports whether a handler has got an event in its past, after the node of
// the first attempt had crashed. That counts as the delivery to the shared subscription, so the
// other handlers do not get the retry.
func (f *follower) hasReadFromCrashedNode(e *historyEvent) bool {
	return slices.ContainsFunc(f.handlers, func(h *pastHandler) bool {
		if !h.past.contains(e) {
			return false
		}

		source := e.connections[0].site
		hasExited := anyTimeWithinPeriod(source.exitTimes, e.firstSentAt, h.past.receivedAt)
		return hasExited && !anyTimeWithinPeriod(source.gracefulExitTimes, e.firstSentAt, h.past.receivedAt)
	})
}

// hadHealthyPaths reports whether no fault lay between the follower's only session and any attempt
// of an event. A crash of the node of an earlier attempt is no such fault, because the retry has to
// make up for it.
func (f *follower) hadHealthyPaths(e *historyEvent, until int64) bool {
	w := f.world
	node := f.client.conn.site
	if p := f.client.conn.process; p != nil && p.mayHaveBeenQuarantined(e.firstSentAt, until) {
		// A fault between the node and any one peer can quarantine the node, which then withholds
		// the events of all peers.
		return false
	}

	connections := e.connections
	from := e.firstSentAt - defaultTolerances.faultRecovery
	if f.worstFault(e.firstSentAt, until) == crashWithClosedSockets {
		connections = connections[len(connections)-1:]
	}

	return !f.owner.workload.hasLargeEvents && !slices.ContainsFunc(connections, func(c *clientConn) bool {
		return !w.wasUndisturbed(c.site, node, from, until)
	})
}

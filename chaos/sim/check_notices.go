package sim

import (
	"cmp"
	"slices"
	"time"
)

// Every gap notice needs a cause: a fault in the journal, or a limit that the client has exceeded.
// The table of faults in docs/build/recovery.md defines which notices an isolated fault may cause.
// Overlapping faults may cause any. See "Further gap notices" in
// broker/eventstore/doc.go.

const ruleGapNoticeHasCause = "gap notices have a cause"

// The reasons of gap notices.
const (
	gapReasonEvicted     = "evicted"
	gapReasonOutOfOrder  = "out_of_order"
	gapReasonNotResumed  = "not_resumed"
	gapReasonDropped     = "dropped"
	gapReasonNoStart     = "no_start"
	gapReasonUnreachable = "unreachable"
	gapReasonCrashed     = "crashed"
)

const (
	// largeEventBytes is the padding from which an event may be copied to the replicas in parts.
	largeEventBytes = 255 << 10
	// resumeGraceMargin allows for the time between a client's SUBSCRIBE and its effect on other
	// nodes.
	resumeGraceMargin = int64(time.Second)
)

func (d *deliveryChecker) checkGapNotices() {
	for _, a := range d.applications {
		for _, n := range a.gapNotices {
			if from := a.earliestGapCauseTime(n.receivedAt); !a.gapNoticeHasCause(n, from) {
				d.ledger.counters.NeedlessNotices++
				d.ledger.reportViolation(ruleGapNoticeHasCause,
					"%v gets the gap %v for %v, and the worst fault since %v is: %v",
					a, n, n.Subscriptions[0].pattern, timeSinceRunStart(from), d.worstFault(from, n.receivedAt))
			}
		}

		a.countResumes()
	}
}

// countResumes counts the application's completed resumes by the worst fault that preceded each. It
// skips the resumes after a severe fault, which could excuse lost events.
func (a *resumingClientApp) countResumes() {
	count := a.checker.ledger.counters
	for _, x := range a.connections {
		if x.connectionIndex == 0 || x.resumeCompletedAt == 0 {
			continue
		}

		switch a.checker.worstFault(a.earliestGapCauseTime(x.resumeCompletedAt), x.resumeCompletedAt) {
		case noFault:
			count.ResumesWithoutFault++
		case gracefulRestart:
			count.ResumesAfterRestart++
		case shortPartition:
			count.ResumesAfterPartition++
		case crashWithClosedSockets:
			count.ResumesAfterCrash++
		}
	}
}

// connectedPeriods returns, in order, the periods in which the application had a session whose
// resume had completed.
func (a *resumingClientApp) connectedPeriods() (periods []timePeriod) {
	for _, x := range a.connections {
		if x.resumeCompletedAt == 0 {
			continue
		}

		until := earliestNonZero(x.leftAt(), a.checker.ledger.clock())
		for _, stall := range x.stallPeriods {
			if stall.from < until && stall.until+a.checker.ledger.tolerances.messageDelivery > until {
				until = stall.from // The node may have closed the stalled session at any time after the stall began.
			}
		}
		periods = append(periods, timePeriod{x.resumeCompletedAt, max(x.resumeCompletedAt, until)})
	}
	return periods
}

// earliestGapCauseTime returns the earliest time at which a fault could explain a gap notice that
// arrived at the given time. It goes back by the duration maxGapNoticeDelay, counting only the
// periods in which the application was connected and had resumed.
func (a *resumingClientApp) earliestGapCauseTime(at int64) int64 {
	remainingTime := maxGapNoticeDelay
	for _, s := range slices.Backward(a.connectedPeriods()) {
		if s.from >= at {
			continue
		}

		remainingTime -= min(s.until, at) - s.from
		if remainingTime <= 0 {
			return s.from - remainingTime
		}
	}

	return a.connections[0].joinedAt - exitTimeTolerance
}

// longestOfflineDuration returns the length of the longest period in which the application was
// disconnected or still resuming. It considers the periods that overlap the given time range, and
// does not count time after the end of the range.
func (a *resumingClientApp) longestOfflineDuration(from, until int64) (longest int64) {
	var since int64
	for _, s := range append(a.connectedPeriods(), timePeriod{from: 1 << 62}) {
		if since != 0 && s.from >= from && min(since, s.from) < until {
			// The minimum of 1 ns makes even a switch to another node without a disconnect count as
			// an absence.
			longest = max(longest, 1, min(s.from, until)-since)
		}
		since = s.until
	}
	return longest
}

func (a *resumingClientApp) gapNoticeHasCause(n *receivedGapNotice, from int64) bool {
	d := a.checker
	worst := d.worstFault(from, n.receivedAt)

	// If a client reconnects during a partition, the nodes on the other side consider it absent
	// until the partition heals.
	absence := a.longestOfflineDuration(from, n.receivedAt)
	graceExpired := absence > 0 &&
		absence+d.longestPartition(from, n.receivedAt) > d.ledger.resumeGrace-resumeGraceMargin

	switch n.Reason {
	case gapReasonCrashed:
		return worst >= crashWithClosedSockets && d.faultJournal.mayHaveEnded(n.Node, n.receivedAt)
	case gapReasonUnreachable:
		return worst == severeFault || a.addressedToUnverifiedSession(n, from) ||
			a.subscribedWhileSourceIsUnknown(n, from) || a.subscribedAfterUnseenExit(n, from) ||
			d.crashedDuringFirstCopy(n, from) || a.missedStopAndCrashOfOnlyPeer(n, from)
	case gapReasonEvicted:
		return worst == severeFault || graceExpired || d.replayMayLackEvent(n, from) ||
			(worst >= shortPartition && a.subscribedWhileUnreachable(n, from))
	case gapReasonNoStart:
		return worst == severeFault || graceExpired || a.mayLackStart(n, from)
	case gapReasonOutOfOrder:
		return d.resentAcrossSubscribe(n, from) || a.missedRetryOfEvictedEvent(n, from) ||
			a.mayBeOvertaken(n, from, graceExpired)
	}

	// No other reason is acceptable, because simulated clients always subscribe again before they
	// resume, and never drop events.
	return false
}

// subscribedWhileSourceIsUnknown reports whether the notice repeats, for a subscription that has
// just been confirmed, an earlier one about a node that the cluster no longer knows. That node
// remains unreachable.
func (a *resumingClientApp) subscribedWhileSourceIsUnknown(n *receivedGapNotice, from int64) bool {
	wasReported := slices.ContainsFunc(a.gapNotices, func(o *receivedGapNotice) bool {
		return o.Reason == gapReasonUnreachable && o.Node == "" && o.receivedAt < from
	})

	return n.Node == "" && wasReported && slices.ContainsFunc(a.subscriptions, func(k *keptSubscription) bool {
		at := earliestNonZero(k.startedAt, k.endedAt)
		return max(at-n.receivedAt, n.receivedAt-at) < a.checker.ledger.tolerances.messageDelivery
	})
}

// subscribedAfterUnseenExit reports whether the application has recently subscribed while the
// notice's node was down, after an exit that another fault may have hidden from its peers. They
// count such a node as unreachable until it returns.
func (a *resumingClientApp) subscribedAfterUnseenExit(n *receivedGapNotice, from int64) bool {
	d := a.checker
	if n.Node == "" {
		return false
	}

	exitedAt := d.faultJournal.incarnationAt(hostIndexOf(n.Node), from).exitedAt
	wasDown := exitedAt != 0 && exitedAt < from
	if !wasDown || d.worstFault(exitedAt-exitTimeTolerance, exitedAt+exitTimeTolerance) != severeFault {
		return false
	}

	return slices.ContainsFunc(a.subscriptions, func(k *keptSubscription) bool {
		at := earliestNonZero(k.requestedAt, k.startedAt)
		return at != 0 && at <= n.receivedAt && cmp.Or(k.startedAt, k.endedAt, n.receivedAt) >= from
	})
}

// crashedDuringFirstCopy reports whether the notice's node crashed so soon after it had gained a
// peer that it may still have been copying its large events there. The other nodes then cannot
// confirm that they have all that it had acknowledged.
func (d *deliveryChecker) crashedDuringFirstCopy(n *receivedGapNotice, from int64) bool {
	if n.Node == "" {
		return false
	}

	ended := d.endedIncarnations(hostIndexOf(n.Node), timePeriod{from, n.receivedAt})
	return slices.ContainsFunc(ended, func(x incarnation) bool {
		hasCrashed := x.exitedAt >= from && d.worstFault(x.exitedAt-1, x.exitedAt) == crashWithClosedSockets
		return hasCrashed && d.faultJournal.mayHaveBeenCopying(x)
	})
}

// missedStopAndCrashOfOnlyPeer reports whether, during one absence of the application, the notice's
// node has stopped and then its only peer has crashed. That peer had the only copy of its events.
func (a *resumingClientApp) missedStopAndCrashOfOnlyPeer(n *receivedGapNotice, from int64) bool {
	d := a.checker
	if n.Node == "" || d.faultJournal.nodeCount() != 2 {
		return false
	}

	absence := timePeriod{from, n.receivedAt}
	for _, s := range a.connectedPeriods() {
		if s.until < n.receivedAt {
			absence.from = max(absence.from, s.until)
		}
	}

	node := hostIndexOf(n.Node)
	return slices.ContainsFunc(d.endedIncarnations(node, absence), func(x incarnation) bool {
		return x.exitedAt >= absence.from && d.worstFault(x.exitedAt, n.receivedAt) == crashWithClosedSockets &&
			slices.ContainsFunc(d.endedIncarnations(1-node, absence), func(peer incarnation) bool {
				return peer.exitedAt > x.exitedAt
			})
	})
}

// addressedToUnverifiedSession reports whether a publication to one of the notice's subscriptions
// was addressed to a session that a node could not verify. The application knows of that from an
// earlier notice that names no node.
func (a *resumingClientApp) addressedToUnverifiedSession(n *receivedGapNotice, from int64) bool {
	if n.Node != "" {
		return false
	}

	isUnverified := func(s *session) bool {
		return a.connectionOf(s) != nil && slices.ContainsFunc(a.gapNotices, func(o *receivedGapNotice) bool {
			return o.Reason == gapReasonUnreachable && o.Node == "" && s.joinedAt < o.receivedAt && o.receivedAt < from
		})
	}

	ledger := a.checker.ledger
	return slices.ContainsFunc(slices.Concat(ledger.publications, ledger.oncePublications), func(p *publication) bool {
		isInPeriod := p.sentAt <= n.receivedAt && isActiveAt(p.ackedAt, from)
		return p.eligibleSession != nil && isInPeriod && isUnverified(p.eligibleSession) &&
			slices.ContainsFunc(n.Subscriptions, func(k *keptSubscription) bool { return k.matches(p.topic) })
	})
}

// replayMayLackEvent reports whether the budget may have evicted an event, or the notice's node has
// accepted a large one after the given time without acknowledging it. Its replicas may then have
// only a placeholder.
func (d *deliveryChecker) replayMayLackEvent(n *receivedGapNotice, from int64) bool {
	if d.hasSmallReplayBuffers {
		return true
	}

	isAtNode := func(t *publishAttempt) bool {
		return t.sentAt >= from && t.sentAt <= n.receivedAt && nodeName(t.session.node) == n.Node
	}
	return slices.ContainsFunc(
		slices.Concat(d.ledger.publications, d.ledger.oncePublications),
		func(p *publication) bool {
			attempts := p.allAttempts()
			lacksAck := p.ackedAt == 0 || len(attempts) > 1
			return p.paddingBytes >= largeEventBytes && lacksAck && slices.ContainsFunc(attempts, isAtNode) &&
				slices.ContainsFunc(n.Subscriptions, func(k *keptSubscription) bool { return k.matches(p.topic) })
		},
	)
}

// resentAcrossSubscribe reports whether a publication was first sent before one of the gap notice's
// subscriptions had started, and again after its SUBSCRIBE. The subscription need not receive that
// publication, but a node that replays events cannot detect this and may report a gap.
func (d *deliveryChecker) resentAcrossSubscribe(n *receivedGapNotice, from int64) bool {
	return slices.ContainsFunc(d.ledger.oncePublications, func(p *publication) bool {
		wasResent := len(p.attempts) > 1 && p.ackedAt >= from
		return wasResent && slices.ContainsFunc(n.Subscriptions, func(k *keptSubscription) bool {
			wasSentBeforeStart := isActiveAt(k.startedAt, p.sentAt)
			wasAckedAfterRequest := earliestNonZero(k.requestedAt, k.startedAt) <= p.ackedAt
			return k.matches(p.topic) && wasSentBeforeStart && wasAckedAfterRequest
		})
	})
}

// missedRetryOfEvictedEvent reports whether the notice describes a real loss: one attempt of a
// publication was evicted, another went through the notice's node, and neither reached the
// subscription, which had received a later publication by then.
func (a *resumingClientApp) missedRetryOfEvictedEvent(n *receivedGapNotice, from int64) bool {
	for _, p := range a.checker.ledger.oncePublications {
		isRetried := len(p.attempts) > 1 && slices.ContainsFunc(p.attempts, func(t *publishAttempt) bool {
			return nodeName(t.session.node) == n.Node && t.sentAt >= from && t.sentAt <= n.receivedAt
		})
		if !isRetried || !a.receivedLaterPublication(p, n.receivedAt) {
			continue
		}

		for _, k := range n.Subscriptions {
			_, arrived := k.arrivalTimes[p.messageTag]
			if !arrived && k.matches(p.topic) && a.wasReportedEvicted(k, p, n.receivedAt) {
				return true
			}
		}
	}

	return false
}

// receivedLaterPublication reports whether the application had, by the given time, a later
// publication of p's publisher.
func (a *resumingClientApp) receivedLaterPublication(p *publication, until int64) bool {
	return slices.ContainsFunc(a.subscriptions, func(k *keptSubscription) bool {
		return slices.ContainsFunc(k.events, func(e receivedEvent) bool {
			isLater := e.publication.oncePublisher == p.oncePublisher && e.publication.number > p.number
			return isLater && e.receivedAt <= until
		})
	})
}

// wasReportedEvicted reports whether k had, by the given time, an evicted notice about a node that
// p had been sent to.
func (a *resumingClientApp) wasReportedEvicted(k *keptSubscription, p *publication, until int64) bool {
	return slices.ContainsFunc(a.gapNotices, func(n *receivedGapNotice) bool {
		return n.Reason == gapReasonEvicted && n.receivedAt <= until && slices.Contains(n.Subscriptions, k) &&
			slices.ContainsFunc(p.attempts, func(t *publishAttempt) bool {
				return nodeName(t.session.node) == n.Node && t.sentAt <= n.receivedAt
			})
	})
}

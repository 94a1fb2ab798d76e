package sim

import (
	"slices"
	"time"
)

// A kept subscription must receive every event that was first sent after the subscription had started. Each such pair
// of a subscription and an event is an expectedDelivery. Before its deadline, the event must arrive or be covered by a
// gap notice. The only exceptions are those that docs/build/recovery.md lists: testaments, which the router may publish
// itself, the events of an incarnation that no surviving node has learned of, those of a node whose name a second
// process has taken, and those of a node that was given up before the subscription started, until it returns.

const (
	ruleNoUnannouncedLoss = "no unannounced losses"
	ruleDeliveryDeadline  = "events or gap notices arrive in time"

	// maxGapNoticeDelay is how long a connected subscriber may wait for an event or its gap notice. It allows up to 10 s to
	// notice that a node is silent, 30 s until the node counts as unreachable, and time to query its replicas.
	maxGapNoticeDelay = int64(45 * time.Second)
	// maxHealthyGapNoticeDelay is how long a connected subscriber may wait for an event or its gap notice while no fault
	// affects any node.
	maxHealthyGapNoticeDelay = int64(15 * time.Second)
	// maxEventLagAfterGapNotice is how long a node's events may still arrive after a gap notice about that node. Such events come
	// from the replicas of the node's other workers.
	maxEventLagAfterGapNotice = int64(5 * time.Second)
)

// expectedDelivery is a publication that a kept subscription must receive, or get a gap notice for.
type expectedDelivery struct {
	application  *resumingClientApp
	subscription *keptSubscription
	publication  *publication
}

// expectedDeliveries yields every pair of a publication and a kept subscription that must receive it.
func (d *deliveryChecker) expectedDeliveries(yield func(expectedDelivery) bool) {
	byTopic := map[string][]expectedDelivery{}
	for _, p := range slices.Concat(d.ledger.publications, d.ledger.oncePublications) {
		list, known := byTopic[p.topic]
		if !known {
			list = d.expectedDeliveriesForTopic(p.topic)
			byTopic[p.topic] = list
		}
		for _, x := range list {
			x.publication = p
			if p.sentAt > x.subscription.startedAt && isActiveAt(x.subscription.endedAt, p.sentAt) && x.application.passesFilters(x.subscription, p) && !yield(x) {
				return
			}
		}
	}
}

func (d *deliveryChecker) expectedDeliveriesForTopic(topic string) (list []expectedDelivery) {
	for _, a := range d.applications {
		for _, k := range a.subscriptions {
			if k.startedAt != 0 && k.matches(topic) {
				list = append(list, expectedDelivery{application: a, subscription: k})
			}
		}
	}
	return list
}

// allDeliveriesResolved reports whether every x_once publication is acknowledged, and no subscription waits for an event or a notice.
func (d *deliveryChecker) allDeliveriesResolved() bool {
	if slices.ContainsFunc(d.ledger.oncePublications, func(p *publication) bool { return p.ackedAt == 0 }) {
		return false
	}
	for x := range d.expectedDeliveries {
		if x.subscription.arrivalTimes[x.publication.messageTag] == 0 && x.subscription.endedAt == 0 && d.acceptanceProvenAt(x.publication) != 0 && x.gapNoticeAt() == 0 && !x.sourceHadDuplicateName() {
			return false
		}
	}
	return true
}

// checkLosses checks that every x_once publication was acknowledged, and that every expected event arrived or is
// covered by a gap notice. It runs when no delivery is outstanding, or after maxRunTimeAfterFinalRepair.
func (d *deliveryChecker) checkLosses() {
	for _, p := range d.ledger.oncePublications {
		if p.ackedAt == 0 {
			d.ledger.reportViolation("one response per request", "%v is never acknowledged", p.describe())
		}
	}
	for x := range d.expectedDeliveries {
		x.checkArrivedOrAnnounced()
	}
}

func (x expectedDelivery) checkArrivedOrAnnounced() {
	d, l := x.application.checker, x.application.checker.ledger
	arrived := x.subscription.arrivalTimes[x.publication.messageTag]
	countIf(&l.counters.KeptOwedArrived, arrived != 0)
	if arrived != 0 && arrived-x.publication.sentAt < maxHealthyGapNoticeDelay {
		return
	}
	accepted := d.acceptanceProvenAt(x.publication)
	if accepted == 0 {
		return // the publication may have been lost with its publisher's connection
	}
	announced, deadline := x.gapNoticeAt(), x.deadline(accepted)
	if first := earliestNonZero(arrived, announced); first != 0 {
		first = earliestNonZero(first, x.gapNoticeTimeAsOf(x.publication.sentAt))
		countIf(&l.counters.KeptLossesAnnounced, arrived == 0)
		if deadline != 0 && deadline < first && !x.sourceHadDuplicateName() && !x.recipientWasForgottenBy(deadline) {
			l.reportViolation(ruleDeliveryDeadline, "%v has neither %v nor a notice for %v from %v until %v",
				x.application, x.publication.describe(), x.subscription.pattern, timeSinceRunStart(deadline), timeSinceRunStart(first))
		}
		return
	}
	switch {
	case deadline == 0 && x.subscription.endedAt != 0 && !x.laterEventArrived(): // the application unsubscribed before the event's deadline
	case deadline == 0 && x.sourceUnknownToSurvivors():
		l.counters.KeptLossesUnknownNode++
	case x.sourceGivenUpUntil() == never:
	case x.recipientWasForgottenBy(deadline):
	case x.sourceHadDuplicateName():
		l.counters.KeptLossesDuplicateName++
	default:
		l.counters.KeptLossesUnannounced++
		l.reportViolation(ruleNoUnannouncedLoss, "%v never gets %v for %v, which started at %v; its notices are %v",
			x.application, x.publication.describe(), x.subscription.pattern, timeSinceRunStart(x.subscription.startedAt), x.application.gapNotices)
	}
}

// earliestNonZero returns the earlier of two times, where 0 means never.
func earliestNonZero(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// acceptanceProvenAt returns when a client first had proof that a node had accepted publication p, or 0 if none had.
// The proof is a PUBLISHED or an EVENT for p or, without x_once, for a later publication of the same session.
func (d *deliveryChecker) acceptanceProvenAt(p *publication) (at int64) {
	if p.oncePublisher != nil {
		return p.confirmedAt
	}
	for later := p; later != nil; later = d.ledger.publicationsByTag[messageTag{p.sender, later.number + 1}] {
		at = earliestNonZero(at, later.confirmedAt)
	}
	return at
}

// gapNoticeAt returns when the subscription got a gap notice that covers the event, or 0 if it got none. A notice with
// complete: false may refer to any PUBLISH of the event. A notice with complete: true counts only if the event was
// never acknowledged, and one PUBLISH of it was lost in a crash.
func (x expectedDelivery) gapNoticeAt() (at int64) {
	return x.gapNoticeTimeAsOf(x.application.checker.ledger.clock())
}

// gapNoticeTimeAsOf is like gapNoticeAt, with one difference. A gap notice about an unreachable node normally stops
// covering events once an event from that node arrives again. gapNoticeTimeAsOf ignores such an arrival if it happened
// after the given time.
func (x expectedDelivery) gapNoticeTimeAsOf(until int64) (at int64) {
	for _, n := range x.application.gapNotices {
		if n.Complete && x.publication.ackedAt != 0 || !slices.Contains(n.Subscriptions, x.subscription) {
			continue
		}
		if slices.ContainsFunc(x.publication.allAttempts(), func(t *publishAttempt) bool { return x.isCoveredByNotice(n, t, until) }) {
			return n.receivedAt
		}
	}
	return 0
}

// isCoveredByNotice reports whether gap notice n can refer to t, which is one attempt to publish the expected event.
func (x expectedDelivery) isCoveredByNotice(n *receivedGapNotice, t *publishAttempt, until int64) bool {
	if n.Node != "" && n.Node != nodeName(t.session.node) {
		return false
	}
	source := x.application.checker.receivingIncarnation(t)
	switch {
	case n.Complete && isActiveAt(source.exitedAt, n.receivedAt), n.receivedAt < source.startedAt:
		return false
	case n.receivedAt >= t.sentAt:
		// A notice covers the event only if it arrived before all later events from the same publisher session. The
		// exception is an out_of_order notice, which by definition follows a later event.
		return n.Reason == gapReasonOutOfOrder || !slices.ContainsFunc(x.subscription.events, func(e receivedEvent) bool {
			return e.receivedAt < n.receivedAt && x.isFollowedInSessionBy(e.publication, t)
		})
	case n.Reason != gapReasonUnreachable && n.Reason != gapReasonNoStart:
		return false
	}
	// The notice for an unreachable node also covers that node's later events, until one of its events arrives again.
	return !slices.ContainsFunc(x.subscription.events, func(e receivedEvent) bool {
		return e.publication.sentAt > n.receivedAt+maxEventLagAfterGapNotice && e.receivedAt <= until &&
			!slices.ContainsFunc(e.publication.allAttempts(), func(o *publishAttempt) bool { return x.application.checker.receivingIncarnation(o) != source })
	})
}

// isFollowedInSessionBy reports whether other is a later publication by the expected event's publisher, and was sent
// only in the session of attempt t.
func (x expectedDelivery) isFollowedInSessionBy(other *publication, t *publishAttempt) bool {
	return other.sender == x.publication.sender && other.number > x.publication.number && len(other.attempts) <= 1 && other.session == t.session
}

// laterEventArrived reports whether the expected event was sent only once, and the subscription has received a later
// event from the same session.
func (x expectedDelivery) laterEventArrived() bool {
	tries := x.publication.allAttempts()
	return len(tries) == 1 && slices.ContainsFunc(x.subscription.events, func(e receivedEvent) bool { return x.isFollowedInSessionBy(e.publication, tries[0]) })
}

// sourceUnknownToSurvivors reports whether every node that accepted the event has died without a survivor learning of it.
func (x expectedDelivery) sourceUnknownToSurvivors() bool {
	d := x.application.checker
	return !slices.ContainsFunc(x.publication.allAttempts(), func(t *publishAttempt) bool {
		return (t.ackedAt != 0 || x.publication.ackedAt == 0) && !d.faultJournal.unknownToSurvivors(d.receivingIncarnation(t))
	})
}

// sourceGivenUpUntil returns 0 unless every node that accepted the event may have been forgotten, or rejected by a firewall for too
// long, when the subscription started. Otherwise it returns when the first of them returned, or never.
func (x expectedDelivery) sourceGivenUpUntil() int64 {
	d, k := x.application.checker, x.subscription
	var until int64 = never
	for _, t := range x.publication.allAttempts() {
		if t.ackedAt != 0 || x.publication.ackedAt == 0 {
			until = min(until, d.faultJournal.givenUpUntil(k.startNode, d.receivingIncarnation(t), k.startedAt))
		}
	}
	return until
}

// recipientWasForgottenBy reports whether the event is addressed to a session that the client's position no longer had to record at
// the deadline, which may be 0.
func (x expectedDelivery) recipientWasForgottenBy(deadline int64) bool {
	recipient := x.application.connectionOf(x.publication.eligibleSession)
	if recipient == nil {
		return false
	}
	later := x.application.connections[recipient.connectionIndex+1:]
	return len(later) > maxRecognizedPastSessions && isActiveAt(deadline, later[maxRecognizedPastSessions].joinedAt)
}

// sourceHadDuplicateName reports whether a second process had taken the name of the event's node.
func (x expectedDelivery) sourceHadDuplicateName() bool {
	d := x.application.checker
	return slices.ContainsFunc(x.publication.allAttempts(), func(t *publishAttempt) bool {
		return d.faultJournal.hadDuplicateName(d.receivingIncarnation(t), t.sentAt+exitTimeTolerance)
	})
}

// deadline returns the time by which the subscriber should have received the event or a gap notice, or 0 if the
// subscriber never waited long enough. Waiting time counts only while the subscriber stays in one session and keeps
// reading, on a running node that knows of the publisher's node.
func (x expectedDelivery) deadline(accepted int64) int64 {
	d, l, tries := x.application.checker, x.application.checker.ledger, x.publication.allAttempts()
	accepted = max(accepted, x.publication.ackedAt, tries[len(tries)-1].sentAt, min(x.sourceGivenUpUntil(), l.clock()))
	for _, c := range x.application.connections {
		until := earliestNonZero(earliestNonZero(c.endStartedAt, c.supersededAt), earliestNonZero(x.subscription.endedAt, l.clock()))
		for from := max(c.resumeCompletedAt, accepted); c.resumeCompletedAt != 0 && from+maxHealthyGapNoticeDelay <= until; from += int64(time.Second) {
			end := from + maxGapNoticeDelay
			if d.worstFault(from-l.tolerances.faultRecovery, from+maxHealthyGapNoticeDelay) == noFault {
				end = from + maxHealthyGapNoticeDelay
			}
			if end <= until && !c.stalledWithin(from, end) && l.faultLevel(c.node, c.node, from, end) == faultLevelHealthy &&
				!slices.ContainsFunc(tries, func(t *publishAttempt) bool {
					return !d.faultJournal.knowsIncarnation(c.node, d.receivingIncarnation(t), from)
				}) {
				return end
			}
		}
	}
	return 0
}

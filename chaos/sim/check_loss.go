package sim

import (
	"slices"
	"time"
)

// A kept subscription must receive every event that was first sent after the subscription had
// started. Each such pair of a subscription and an event is an expectedDelivery. Before its
// deadline, the event must arrive or be covered by a gap notice. The only exceptions are those that
// broker/eventstore/doc.go lists under "Losses without a notice": the events of an
// incarnation that no surviving node has learned of, those of a node whose name a second process
// has taken, and those of a node that was given up before the subscription started, until it
// returns. Testaments have their own rule (orphans.go).

const (
	ruleNoUnannouncedLoss = "no unannounced losses"
	ruleDeliveryDeadline  = "events or gap notices arrive in time"

	// maxGapNoticeDelay is how long a connected subscriber may wait for an event or its gap notice.
	// It allows up to 10 s to notice that a node is silent, 30 s until the node counts as
	// unreachable, and time to query its replicas.
	maxGapNoticeDelay = int64(45 * time.Second)
	// maxHealthyGapNoticeDelay is how long a connected subscriber may wait for an event or its gap
	// notice while no fault affects any node.
	maxHealthyGapNoticeDelay = int64(15 * time.Second)
	// maxEventLagAfterGapNotice is how long a node's events may still arrive after a gap notice
	// about that node. Such events come from the replicas of the node's other workers.
	maxEventLagAfterGapNotice = int64(5 * time.Second)
)

// expectedDelivery is a publication that a kept subscription must receive, or get a gap notice for.
type expectedDelivery struct {
	application  *resumingClientApp
	subscription *keptSubscription
	publication  *publication
}

// expectedDeliveries yields every pair of a publication and a kept subscription that must receive
// it.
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
			wasSubscribed := p.sentAt > x.subscription.startedAt && isActiveAt(x.subscription.endedAt, p.sentAt)
			if !wasSubscribed || !x.application.passesFilters(x.subscription, p) {
				continue
			}
			if !yield(x) {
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

// allDeliveriesResolved reports whether every x_once publication is acknowledged, and no
// subscription waits for an event or a notice.
func (d *deliveryChecker) allDeliveriesResolved() bool {
	if slices.ContainsFunc(d.ledger.oncePublications, func(p *publication) bool { return p.ackedAt == 0 }) {
		return false
	}

	if slices.ContainsFunc(d.applications, (*resumingClientApp).mayRepeat) {
		return false
	}

	for x := range d.expectedDeliveries {
		isAwaited := x.subscription.arrivalTimes[x.publication.messageTag] == 0 && x.subscription.endedAt == 0
		isOwed := isAwaited && d.acceptanceProvenAt(x.publication) != 0
		if isOwed && x.gapNoticeAt() == 0 && !x.sourceHadDuplicateName() {
			return false
		}
	}

	return true
}

// checkLosses checks that every x_once publication was acknowledged, and that every expected event
// arrived or is covered by a gap notice. It runs when no delivery is outstanding, or after
// maxRunTimeAfterFinalRepair.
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

func (ed expectedDelivery) checkArrivedOrAnnounced() {
	d := ed.application.checker
	l := ed.application.checker.ledger

	arrived := ed.subscription.arrivalTimes[ed.publication.messageTag]
	countIf(&l.counters.KeptOwedArrived, arrived != 0)
	if arrived != 0 && arrived-ed.publication.sentAt < maxHealthyGapNoticeDelay {
		return
	}

	if arrived == 0 {
		ed.checkRepeated()
	}

	accepted := d.acceptanceProvenAt(ed.publication)
	if accepted == 0 {
		return // the publication may have been lost with its publisher's connection
	}

	// If the event or a notice has arrived, the earlier of them must have met the deadline.
	announced := ed.gapNoticeAt()
	deadline := ed.deadline(accepted)
	if first := earliestNonZero(arrived, announced); first != 0 {
		first = earliestNonZero(first, ed.gapNoticeTimeAsOf(ed.publication.sentAt))
		countIf(&l.counters.KeptLossesAnnounced, arrived == 0)

		isLate := !l.waivesTimeLimits && deadline != 0 && deadline < first
		if isLate && !ed.sourceHadDuplicateName() && !ed.recipientWasForgottenBy(deadline) {
			l.reportViolation(ruleDeliveryDeadline, "%v has neither %v nor a notice for %v from %v until %v",
				ed.application, ed.publication.describe(), ed.subscription.pattern, timeSinceRunStart(deadline),
				timeSinceRunStart(first))
		}
		return
	}

	// Neither has arrived, so one of the exceptions must apply.
	switch {
	case deadline == 0 && ed.subscription.endedAt != 0 && !ed.laterEventArrived():
		// the application unsubscribed before the event's deadline
	case deadline == 0 && ed.sourceUnknownToSurvivors():
		l.counters.KeptLossesUnknownNode++
	case ed.sourceGivenUpUntil() == never:
	case ed.recipientWasForgottenBy(deadline):
	case ed.sourceHadDuplicateName():
		l.counters.KeptLossesDuplicateName++
	default:
		l.counters.KeptLossesUnannounced++
		l.reportViolation(ruleNoUnannouncedLoss, "%v never gets %v for %v, which started at %v; its notices are %v",
			ed.application, ed.publication.describe(), ed.subscription.pattern,
			timeSinceRunStart(ed.subscription.startedAt), ed.application.gapNotices)
	}
}

// earliestNonZero returns the earlier of two times, where 0 means never.
func earliestNonZero(a, b int64) int64 {
	if a == 0 || (b != 0 && b < a) {
		return b
	}
	return a
}

// acceptanceProvenAt returns when a client first had proof that a node had accepted publication p,
// or 0 if none had. The proof is a PUBLISHED or an EVENT for p or, without x_once, for a later
// publication of the same session.
func (d *deliveryChecker) acceptanceProvenAt(p *publication) (at int64) {
	if p.oncePublisher != nil {
		return p.confirmedAt
	}

	for later := p; later != nil; later = d.ledger.publicationsByTag[messageTag{p.sender, later.number + 1}] {
		at = earliestNonZero(at, later.confirmedAt)
	}
	return at
}

// gapNoticeAt returns when the subscription got a gap notice that covers the event, or 0 if it got
// none. A notice with complete: false may refer to any PUBLISH of the event. A notice with
// complete: true counts only if the event was never acknowledged, and one PUBLISH of it was lost in
// a crash.
func (ed expectedDelivery) gapNoticeAt() (at int64) {
	return ed.gapNoticeTimeAsOf(ed.application.checker.ledger.clock())
}

// gapNoticeTimeAsOf is like gapNoticeAt, with one difference. A gap notice about an unreachable
// node normally stops covering events once an event from that node arrives again. gapNoticeTimeAsOf
// ignores such an arrival if it happened after the given time.
func (ed expectedDelivery) gapNoticeTimeAsOf(until int64) (at int64) {
	for _, n := range ed.application.gapNotices {
		deniesLoss := n.Complete && ed.publication.ackedAt != 0
		if deniesLoss || !slices.Contains(n.Subscriptions, ed.subscription) {
			continue
		}

		isCovered := slices.ContainsFunc(ed.publication.allAttempts(), func(t *publishAttempt) bool {
			return ed.isCoveredByNotice(n, t, until)
		})
		if isCovered {
			return n.receivedAt
		}
	}

	return 0
}

// isCoveredByNotice reports whether gap notice n can refer to t, which is one attempt to publish
// the expected event.
func (ed expectedDelivery) isCoveredByNotice(n *receivedGapNotice, t *publishAttempt, until int64) bool {
	if n.Node != "" && n.Node != nodeName(t.session.node) {
		return false
	}

	source := ed.application.checker.receivingIncarnation(t)
	switch {
	case n.Complete && isActiveAt(source.exitedAt, n.receivedAt), n.receivedAt < source.startedAt:
		return false // the notice is about an earlier incarnation
	case n.receivedAt >= t.sentAt:
		// A notice covers the event only if it arrived before all later events from the same
		// publisher session. The exception is an out_of_order notice, which by definition follows a
		// later event.
		return n.Reason == gapReasonOutOfOrder ||
			!slices.ContainsFunc(ed.subscription.events, func(e receivedEvent) bool {
				return e.receivedAt < n.receivedAt && ed.isFollowedInSessionBy(e.publication, t)
			})
	case n.Reason != gapReasonUnreachable && n.Reason != gapReasonNoStart:
		return false
	}

	// The notice for an unreachable node also covers that node's later events, until one of its
	// events arrives again.
	return !slices.ContainsFunc(ed.subscription.events, func(e receivedEvent) bool {
		return e.publication.sentAt > n.receivedAt+maxEventLagAfterGapNotice && e.receivedAt <= until &&
			!slices.ContainsFunc(e.publication.allAttempts(), func(o *publishAttempt) bool {
				return ed.application.checker.receivingIncarnation(o) != source
			})
	})
}

// isFollowedInSessionBy reports whether other is a later publication by the expected event's
// publisher, and was sent only in the session of attempt t.
func (ed expectedDelivery) isFollowedInSessionBy(other *publication, t *publishAttempt) bool {
	isLater := other.sender == ed.publication.sender && other.number > ed.publication.number
	return isLater && len(other.attempts) <= 1 && other.session == t.session
}

// laterEventArrived reports whether the expected event was sent only once, and the subscription has
// received a later event from the same session.
func (ed expectedDelivery) laterEventArrived() bool {
	tries := ed.publication.allAttempts()
	return len(tries) == 1 && slices.ContainsFunc(ed.subscription.events, func(e receivedEvent) bool {
		return ed.isFollowedInSessionBy(e.publication, tries[0])
	})
}

// sourceUnknownToSurvivors reports whether every node that accepted the event has died without a
// survivor learning of it.
func (ed expectedDelivery) sourceUnknownToSurvivors() bool {
	d := ed.application.checker
	return !slices.ContainsFunc(ed.publication.allAttempts(), func(t *publishAttempt) bool {
		mayBeAccepted := t.ackedAt != 0 || ed.publication.ackedAt == 0
		return mayBeAccepted && !d.faultJournal.unknownToSurvivors(d.receivingIncarnation(t))
	})
}

// sourceGivenUpUntil returns 0 unless every node that accepted the event may have been forgotten,
// or rejected by a firewall for too long, when the subscription started. Otherwise it returns when
// the first of them returned, or never.
func (ed expectedDelivery) sourceGivenUpUntil() int64 {
	d := ed.application.checker
	k := ed.subscription
	var until int64 = never
	for _, t := range ed.publication.allAttempts() {
		if t.ackedAt != 0 || ed.publication.ackedAt == 0 {
			until = min(until, d.faultJournal.givenUpUntil(k.startNode, d.receivingIncarnation(t), k.startedAt))
		}
	}
	return until
}

// recipientWasForgottenBy reports whether the event is addressed to a session that the client's
// position no longer had to record at the deadline, which may be 0.
func (ed expectedDelivery) recipientWasForgottenBy(deadline int64) bool {
	recipient := ed.application.connectionOf(ed.publication.eligibleSession)
	if recipient == nil {
		return false
	}

	later := ed.application.connections[recipient.connectionIndex+1:]
	return len(later) > maxRecognizedPastSessions && isActiveAt(deadline, later[maxRecognizedPastSessions].joinedAt)
}

// sourceHadDuplicateName reports whether a second process had taken the name of the event's node.
func (ed expectedDelivery) sourceHadDuplicateName() bool {
	d := ed.application.checker
	return slices.ContainsFunc(ed.publication.allAttempts(), func(t *publishAttempt) bool {
		return d.faultJournal.hadDuplicateName(d.receivingIncarnation(t), t.sentAt+exitTimeTolerance)
	})
}

// deadline returns the time by which the subscriber should have received the event or a gap notice,
// or 0 if the subscriber never waited long enough. Waiting time counts only while the subscriber
// stays in one session and keeps reading, on a running node that knows of the publisher's node.
func (ed expectedDelivery) deadline(accepted int64) int64 {
	d := ed.application.checker
	l := ed.application.checker.ledger
	tries := ed.publication.allAttempts()
	accepted = max(accepted, ed.publication.ackedAt, tries[len(tries)-1].sentAt,
		min(ed.sourceGivenUpUntil(), l.clock()))

	for _, c := range ed.application.connections {
		if c.resumeCompletedAt == 0 {
			continue
		}

		// Find the first wait in this session that was long enough and undisturbed.
		start := max(c.resumeCompletedAt, accepted)
		sessionEndedAt := earliestNonZero(c.leftAt(), c.supersededAt)
		until := earliestNonZero(sessionEndedAt, earliestNonZero(ed.subscription.endedAt, l.clock()))
		for from := start; from+maxHealthyGapNoticeDelay <= until; from += int64(time.Second) {
			end := from + maxGapNoticeDelay
			if ed.isHealthyFrom(from) {
				end = from + maxHealthyGapNoticeDelay
			}

			keptReading := end <= until && !c.stalledWithin(from, end)
			if !keptReading || l.faultLevel(c.node, c.node, from, end) != faultLevelHealthy {
				continue
			}

			hasUnknownSource := slices.ContainsFunc(tries, func(t *publishAttempt) bool {
				return !d.faultJournal.knowsIncarnation(c.node, d.receivingIncarnation(t), from)
			})
			if !hasUnknownSource {
				return end
			}
		}
	}

	return 0
}

// isHealthyFrom reports whether maxHealthyGapNoticeDelay applies to a wait that begins at from.
func (ed expectedDelivery) isHealthyFrom(from int64) bool {
	d := ed.application.checker
	return d.worstFault(from-d.ledger.tolerances.faultRecovery, from+maxHealthyGapNoticeDelay) == noFault &&
		!d.ledger.waivesTimeLimits
}

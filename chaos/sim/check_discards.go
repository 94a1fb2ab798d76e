package sim

import (
	"slices"

	"kleeblatt/internal/client/resume"
)

// A publisher that changes to a node which cannot reach its former one repeats what that has
// acknowledged. So no notice excuses the loss of an event that was due for a repeat, and the notice
// out_of_order needs an event that no repeat could have saved.

const ruleNoDiscardedEvent = "no acknowledged event is discarded"

// checkRepeated is called for an event that has never arrived.
func (ed expectedDelivery) checkRepeated() {
	d := ed.application.checker
	if x := d.missedRepeatOf(ed.publication); x != nil && ed.subscription.endedAt == 0 {
		d.ledger.reportViolation(ruleNoDiscardedEvent, "%v never gets %v, which session %v has not repeated at %v",
			ed.application, ed.publication.describe(), x, timeSinceRunStart(x.askedForRepeatsAt))
	}
}

// missedRepeatOf returns a later session of the publisher that should have repeated the last attempt
// of p, or nil. That session's node knows the attempt's node, but has not reached it since the
// acknowledgement.
func (d *deliveryChecker) missedRepeatOf(p *publication) *resumingConnection {
	if p.oncePublisher == nil || len(p.attempts) == 0 {
		return nil
	}

	t := p.attempts[len(p.attempts)-1]
	source := d.receivingIncarnation(t)
	for _, x := range p.oncePublisher.connections {
		askedAt := x.askedForRepeatsAt
		if t.ackedAt == 0 || askedAt <= t.ackedAt || x.node == source.node || d.mayBeForgotten(p, askedAt) {
			continue
		}

		wasCutOff := d.faultJournal.wereCutOff(x.node, source.node, t.sentAt, earliestNonZero(source.exitedAt, askedAt))
		if wasCutOff && d.faultJournal.knowsIncarnation(x.node, source, askedAt) {
			return x
		}
	}
	return nil
}

// mayBeForgotten reports whether an acknowledged publication is beyond its client's memory at a
// time.
func (d *deliveryChecker) mayBeForgotten(p *publication, at int64) bool {
	const maxOverheadBytes = 256
	bytes := 0
	for _, other := range d.ledger.oncePublications {
		if other.oncePublisher == p.oncePublisher && other.number >= p.number && other.sentAt <= at {
			bytes += other.paddingBytes + maxOverheadBytes
		}
	}
	return at-p.sentAt > int64(resume.MaxRememberedAge) || bytes > resume.MaxRememberedBytes
}

// mayBeOvertaken reports whether a notice out_of_order can stand for an event that its publisher had
// no means or no reason to repeat.
func (a *resumingClientApp) mayBeOvertaken(n *receivedGapNotice, from int64, graceExpired bool) bool {
	d := a.checker
	counters := &d.ledger.counters.strictness

	// A subscriber can lack an event although the publisher's next node still reached the former one,
	// or had never known it.
	mayBeBehind := graceExpired || d.worstFault(from, n.receivedAt) == severeFault ||
		a.wasBehindInPartition(from, n.receivedAt)

	lacksMeans := func(p *publication) bool {
		return n.mayConcern(p) && (p.oncePublisher.neverRepeats() || d.mayBeForgotten(p, n.receivedAt))
	}
	hadOutage := mayBeBehind || d.longestPartition(from, n.receivedAt) > 0
	if hadOutage && slices.ContainsFunc(d.ledger.oncePublications, lacksMeans) {
		counters.OvertakenWithoutRepeats++
		return true
	}

	lacksReason := func(p *publication) bool { return n.mayConcern(p) && d.missedRepeatOf(p) == nil }
	if mayBeBehind && slices.ContainsFunc(d.ledger.oncePublications, lacksReason) {
		counters.OvertakenWhileBehind++
		return true
	}
	return false
}

// mayConcern reports whether the notice can be about p. Its node has had p, and a subscription
// lacks it. Or p is a retry, which can lie between two missing events.
func (n *receivedGapNotice) mayConcern(p *publication) bool {
	isAtNode := slices.ContainsFunc(p.attempts, func(t *publishAttempt) bool {
		return nodeName(t.session.node) == n.Node && t.sentAt <= n.receivedAt
	})
	return isAtNode && slices.ContainsFunc(n.Subscriptions, func(k *keptSubscription) bool {
		return k.matches(p.topic) && (k.arrivalTimes[p.messageTag] == 0 || len(p.attempts) > 1)
	})
}

// wasBehindInPartition reports whether a partition in the given period may have kept events from the
// application whose publisher had changed nodes before it. The application must have reconnected
// during that partition, or some client just before its start.
func (a *resumingClientApp) wasBehindInPartition(from, until int64) bool {
	d := a.checker
	return slices.ContainsFunc(d.applications, func(other *resumingClientApp) bool {
		return slices.ContainsFunc(other.connections, func(x *resumingConnection) bool {
			isNearPartition := x.joinedAt >= from && x.joinedAt <= until && d.wasPartitionedAt(x.joinedAt)
			return isNearPartition && (other == a || d.longestPartition(x.joinedAt, x.joinedAt) == 0)
		})
	})
}

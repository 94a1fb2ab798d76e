package sim

import (
	"fmt"
	"slices"
)

// This file judges a run with the feature one-fault by the table of faults in
// docs/build/recovery.md. For subscriptions from before the fault, it uses none of the exceptions
// of check_loss.go and check_notices.go.

// report reports the first violation of each fault.
func (r *oneFaultRun) report(f *tableFault, format string, args ...any) {
	if !f.hasViolation {
		f.hasViolation = true
		r.ledger.reportViolation("the table of faults", "%s from %v to %v: %s",
			f.row, timeSinceRunStart(f.beganAt), timeSinceRunStart(f.repairedAt), fmt.Sprintf(format, args...))
	}
}

func (r *oneFaultRun) check() {
	if r.world.isAborted() {
		return
	}

	for x := range r.deliveryChecker.expectedDeliveries {
		r.checkDelivery(x)
	}

	for _, a := range r.deliveryChecker.applications {
		if a == r.alternatingPublisher {
			continue
		}
		for _, f := range r.faults {
			r.checkNotices(f, a)
		}
	}
}

// checkNotices checks that an application gets the notice of a fault's row in time, and no other.
func (r *oneFaultRun) checkNotices(f *tableFault, a *resumingClientApp) {
	isDue := f.row == rowKill || f.row == rowMachineFailure ||
		(f.row == rowLongPartition && f.repairedAt-f.beganAt > maxGapNoticeDelay)

	unconfirmed := map[*resumingConnection][]*keptSubscription{}
	for _, n := range a.gapNotices {
		if r.faultAt(n.receivedAt) != f {
			continue
		}
		isDue = isDue && n.receivedAt > min(f.recoveredAt, f.beganAt+maxGapNoticeDelay)

		wasReported := func(k *keptSubscription) bool { return slices.Contains(unconfirmed[n.connection], k) }
		switch {
		case f.allowsNotice(a, n), r.isAboutAlternatingPublisher(f, a, n):
		case n.Reason == gapReasonOutOfOrder && f.row == rowKill &&
			r.deliveryChecker.resentAcrossSubscribe(n, f.beganAt):
			// Only the killed node knew that the retried event precedes the subscription.
		case !f.isAboutLateSubscription(a, n):
			r.report(f, "%v gets the notice %v", a, n)
		case n.Node == "":
		case slices.ContainsFunc(n.Subscriptions, wasReported):
			r.report(f, "%v gets the notice %v twice for one subscription", a, n)
		default:
			unconfirmed[n.connection] = append(unconfirmed[n.connection], n.Subscriptions...)
		}
	}

	if isDue {
		r.report(f, "%v gets no notice in time", a)
	}
}

// isAboutLateSubscription reports whether a notice is the no_start of a client that the table
// excludes, because it was subscribing when a node was killed or its connection broke.
func (f *tableFault) isAboutLateSubscription(a *resumingClientApp, n *receivedGapNotice) bool {
	switch {
	case n.Reason != gapReasonNoStart:
		return false
	case n.Node == "":
		return n.precedesSubscriptionStart()
	}

	return f.row == rowKill && f.affects(hostIndexOf(n.Node)) &&
		slices.ContainsFunc(a.subscriptions, func(k *keptSubscription) bool {
			s := k.startPeriod(n.receivedAt)
			return s.from <= n.receivedAt && s.until > f.beganAt
		})
}

func (r *oneFaultRun) checkDelivery(x expectedDelivery) {
	p := x.publication
	tolerance := r.ledger.tolerances.messageDelivery
	f := r.faultAt(p.sentAt + tolerance) // the event may have been in flight
	dueAt := max(f.recoveredAt, p.sentAt+tolerance)

	wasAccepted := p.confirmedAt != 0 || r.deliveryChecker.acceptanceProvenAt(p) != 0
	mayBeMissing := f.allowsLoss(x) || r.isReplacedByNotice(f, x)
	isRequired := wasAccepted && !mayBeMissing && (isActiveAt(x.subscription.endedAt, dueAt-1) || x.laterEventArrived())

	if f.beganAt <= p.sentAt && p.sentAt <= f.repairedAt {
		r.world.counters.strictness.TableDeliveries++
		countIf(&r.world.counters.strictness.TableDeliveriesRequired, isRequired)
	}

	switch at := x.subscription.arrivalTimes[p.messageTag]; {
	case !isRequired:
	case at == 0:
		r.report(f, "%v never gets %v for %v", x.application, p.describe(), x.subscription.pattern)
	case at > dueAt:
		r.report(f, "%v gets late, at %v, %v", x.application, timeSinceRunStart(at), p.describe())
	}
}

// allowsLoss is the table's column "events".
func (f *tableFault) allowsLoss(x expectedDelivery) bool {
	switch p := x.publication; f.row {
	case rowKill, rowMachineFailure:
		return p.ackedAt == 0 && f.affects(p.session.node) && p.sentAt < f.repairedAt
	case rowLongPartition:
		return p.sentAt < f.repairedAt-replayedAfterPartition && f.separates(x.application, p.session.node)
	}
	return false
}

// allowsNotice is the table's column "notice".
func (f *tableFault) allowsNotice(a *resumingClientApp, n *receivedGapNotice) bool {
	switch node := hostIndexOf(n.Node); {
	case n.Node == "":
	case f.row == rowKill:
		return f.affects(node) && n.Reason == gapReasonCrashed
	case f.row == rowMachineFailure:
		return f.affects(node) && n.Reason == gapReasonUnreachable
	case f.row == rowLongPartition && f.separates(a, node):
		return n.Reason == gapReasonUnreachable ||
			(n.Reason == gapReasonEvicted && f.repairedAt-f.beganAt > replayedAfterPartition)
	}
	return false
}

// separates reports whether a partition lies between a client and a node.
func (f *tableFault) separates(a *resumingClientApp, node int) bool {
	return slices.ContainsFunc(a.connections, func(x *resumingConnection) bool {
		return x.joinedAt < f.repairedAt && isActiveAt(x.endedAt, f.beganAt) && f.affects(x.node) != f.affects(node)
	})
}

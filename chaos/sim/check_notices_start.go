package sim

import (
	"cmp"
	"slices"
	"time"
)

// The causes of the gap notice no_start: "a node may have accepted events without knowing about the
// subscription".

const (
	// maxConfirmationWait is how long a kept subscription waits for the reachable nodes, according
	// to docs/reference/limits.md.
	maxConfirmationWait = int64(3 * time.Second)
	// linkSettleTime is how long a node's workers may take to use a link that has come up.
	linkSettleTime = int64(time.Second)
	// maxJoinTime is how long a starting node may take to confirm the subscriptions of the
	// connected clients.
	maxJoinTime = int64(10 * time.Second)
)

func (a *resumingClientApp) mayLackStart(n *receivedGapNotice, from int64) bool {
	if n.Node == "" {
		return n.precedesSubscriptionStart()
	}
	return a.subscribedWhileUnreachable(n, from) || a.remainedUnreachable(n, from) || a.endedBeforeConfirming(n, from)
}

// precedesSubscriptionStart reports whether a gap notice concerns only subscriptions whose
// subscribe call had not returned yet. If the first resume of such a subscription was interrupted,
// the client's position is older than the subscription.
func (n *receivedGapNotice) precedesSubscriptionStart() bool {
	return !slices.ContainsFunc(n.Subscriptions, func(k *keptSubscription) bool {
		return k.startedAt != 0 && k.startedAt < n.receivedAt
	})
}

// subscribedWhileUnreachable reports whether the notice's node was unreachable, or too congested to
// respond in time, between the first SUBSCRIBE of one of the notice's subscriptions and its start.
// A position does not record which subscription a node has yet to confirm, so the others inherit
// the doubt after a resume, or if that one ends.
func (a *resumingClientApp) subscribedWhileUnreachable(n *receivedGapNotice, from int64) bool {
	d := a.checker
	node := hostIndexOf(n.Node)
	return n.Node != "" && slices.ContainsFunc(a.subscriptions, func(k *keptSubscription) bool {
		s := k.startPeriod(n.receivedAt)
		if s.from == 0 || s.from > n.receivedAt || s.until < from {
			return false
		}

		timedOut := s.until-s.from >= maxConfirmationWait && a.anyLinkTo(node, s, d.faultJournal.mayBeCongested)
		hasResumed := slices.ContainsFunc(a.connections, func(x *resumingConnection) bool {
			return s.from < x.joinedAt && x.joinedAt <= n.receivedAt
		})
		concernsNotice := slices.Contains(n.Subscriptions, k) || hasResumed || !isActiveAt(k.endedAt, n.receivedAt)
		return (timedOut || a.couldNotReach(node, s)) && concernsNotice
	})
}

// startPeriod returns the period up to the given time in which a node may have started the
// subscription.
func (k *keptSubscription) startPeriod(until int64) timePeriod {
	last := cmp.Or(k.startedAt, cmp.Or(k.endedAt, until)+maxConfirmationWait) // a SUBSCRIBE cannot be canceled
	return timePeriod{earliestNonZero(k.requestedAt, k.startedAt), min(last, until)}
}

// remainedUnreachable reports whether the notice's node was reported as unreachable before the time
// from, and still was after it. That can outlast the fault, because membership can be slow to
// report a returning node.
func (a *resumingClientApp) remainedUnreachable(n *receivedGapNotice, from int64) bool {
	return a.couldNotReach(hostIndexOf(n.Node), timePeriod{from, n.receivedAt}) &&
		slices.ContainsFunc(a.gapNotices, func(o *receivedGapNotice) bool {
			return o.Reason == gapReasonUnreachable && o.Node == n.Node && o.receivedAt < from
		})
}

// endedBeforeConfirming reports whether a process of the notice's node has ended before the
// application was in contact with it. Only that process knew whether it had buffered the
// subscriptions from its first publication on.
func (a *resumingClientApp) endedBeforeConfirming(n *receivedGapNotice, from int64) bool {
	d := a.checker
	wasInContactWith := func(x incarnation) bool {
		return slices.ContainsFunc(a.connectedPeriods(), func(s timePeriod) bool {
			last := min(s.until, x.exitedAt)
			return last > max(s.from, x.startedAt+maxJoinTime) &&
				!a.anyLinkTo(x.node, timePeriod{last - membershipExchangeTime, last}, d.faultJournal.wereUnlinked)
		})
	}

	ended := d.endedIncarnations(hostIndexOf(n.Node), timePeriod{from, n.receivedAt})
	return slices.ContainsFunc(ended, func(x incarnation) bool { return x.exitedAt >= from && !wasInContactWith(x) })
}

// couldNotReach reports whether a node was unreachable from the application's node at some time in
// a period: it ran without a link, or was down after anything but an undisturbed drain.
func (a *resumingClientApp) couldNotReach(node int, s timePeriod) bool {
	d := a.checker
	return a.anyLinkTo(node, s, d.faultJournal.wereUnlinked) ||
		slices.ContainsFunc(d.endedIncarnations(node, s), func(x incarnation) bool {
			return d.worstFault(x.exitedAt-exitTimeTolerance, x.exitedAt+exitTimeTolerance) > gracefulRestart
		})
}

// anyLinkTo reports whether, in a period, a condition held between the given node and one that the
// application was connected to.
func (a *resumingClientApp) anyLinkTo(node int, s timePeriod, held func(a, b int, from, until int64) bool) bool {
	return slices.ContainsFunc(a.connections, func(x *resumingConnection) bool {
		from := max(s.from, x.joinedAt)
		until := earliestNonZero(x.endStartedAt, s.until)
		return x.joinedAt != 0 && from <= until && held(x.node, node, from-linkSettleTime, until)
	})
}

// endedIncarnations returns the processes of a node that ended in a period, or had ended and had no
// successor when it began.
func (d *deliveryChecker) endedIncarnations(node int, s timePeriod) (ended []incarnation) {
	for at := s.until; at >= max(s.from, 0); {
		x := d.faultJournal.incarnationAt(node, at)
		if x.exitedAt != 0 && x.exitedAt <= s.until {
			ended = append(ended, x)
		}
		at = x.startedAt - 1
	}
	return ended
}

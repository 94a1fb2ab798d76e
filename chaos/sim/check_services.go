package sim

import (
	"slices"
	"time"

	"kleeblatt/internal/wamp"
)

// This file checks "Load balancing and failover" of docs/build/calls.md against what the handlers
// and callers of the feature services have seen. Its exceptions are under "Cases that callees see"
// in dealer/doc.go.

const (
	// The manual's figures.
	failuresBeforeSkipping = 5
	calleeProbeInterval    = int64(5 * time.Second)

	// serviceMessageDelay bounds the time from one client to another without a fault, with all
	// skips.
	serviceMessageDelay = int64(2 * time.Second)
	// callsPerRotation is a number of calls from one node that reaches every replica of roundrobin.
	callsPerRotation = 2 * replicaCount
)

// checkConcurrencyLimit checks that the handler of v finds a free place.
func (l *ledger) checkConcurrencyLimit(v *invocation) {
	r := v.registration
	running := uint64(0)
	for _, other := range r.invocations {
		// The router may free a place after the mode kill, and when the caller's node is lost.
		isKilled := other.call.cancelledAt != 0 && other.call.cancelMode == wamp.CancelKill
		if other != v && other.respondedAt == 0 && !isKilled && l.wasUndisturbed(other.call, r, l.clock()) {
			running++
			countIf(&l.counters.PlacesHeld, other.call.respondedAt != 0 && r.concurrencyLimit > 0)
		}
	}

	if r.concurrencyLimit > 0 && running >= r.concurrencyLimit {
		l.reportViolation("at most concurrency handlers", "%v starts a handler for %v while %d are running",
			r, v.call.messageTag, running)
	}
}

// wasUndisturbed reports whether no fault has affected the nodes of a call and a registration.
func (l *ledger) wasUndisturbed(c *call, r *registration, until int64) bool {
	return l.faultLevel(c.session.node, r.session.node, c.sentAt-l.tolerances.faultRecovery, until) == faultLevelHealthy
}

// hasSucceeded reports whether the caller got the callee's result, or an error of the application.
func (inv *invocation) hasSucceeded() bool {
	c := inv.call
	return c.respondedAt != 0 && (c.errURI == "" || (c.errURI == deliberateErrorURI && inv.interruptedAt == 0))
}

// mayHaveFailed reports whether the callee's node may have counted the invocation as a failure.
func (inv *invocation) mayHaveFailed() bool {
	c := inv.call
	isAwaited := c.respondedAt == 0 && c.cancelledAt == 0 && c.timeout == 0 && c.session.state == sessionOpen
	return c.cancelledAt != 0 || inv.errURI == wamp.ErrRuntime || (!inv.hasSucceeded() && !isAwaited)
}

// mayHaveReturnedInTime reports whether the callee's node may have got a result before it learned
// that the caller had given up.
func (inv *invocation) mayHaveReturnedInTime() bool {
	if inv.errURI != "" || inv.respondedAt == 0 || inv.interruptedAt != 0 {
		return false
	}

	// With the mode skip, no INTERRUPT shows when the CANCEL has arrived.
	c := inv.call
	return c.cancelMode != wamp.CancelSkip || inv.respondedAt < c.cancelledAt+serviceMessageDelay/2
}

// mayBeSkipped reports whether calls may have skipped the callee at some time since the given one.
func (r *registration) mayBeSkipped(since int64) bool {
	if !r.sharesCalls() {
		return false
	}
	if r.session.stalledWithin(since-serviceMessageDelay, r.session.now()) { // it has yet to see its failures
		return true
	}

	lastSuccessAt := int64(0)
	for _, v := range r.invocations {
		if v.hasSucceeded() && v.call.respondedAt <= since {
			lastSuccessAt = max(lastSuccessAt, v.respondedAt)
		}
	}

	failures := 0
	for _, v := range r.invocations {
		if v.mayHaveFailed() && isActiveAt(v.respondedAt, lastSuccessAt-1) {
			failures++
		}
	}
	return failures >= failuresBeforeSkipping
}

// serviceChecker examines each call of the replicas once its invocation must have arrived.
type serviceChecker struct {
	ledger   *ledger
	replicas []*replica
	nextCall int // the first entry of ledger.calls that has not been examined
}

func (sc *serviceChecker) check() {
	l := sc.ledger
	for ; sc.nextCall < len(l.calls); sc.nextCall++ {
		c := l.calls[sc.nextCall]
		if c.sentAt > l.clock()-2*serviceMessageDelay {
			break
		}

		if c.errURI == wamp.ErrUnavailable {
			sc.checkAllWereBusy(c)
		}
		if c.invocation != nil && c.procedure == unlimitedProcedure.uri {
			sc.checkNotSkipped(c.invocation)
		}
	}

	for _, r := range sc.registrationsOf(unlimitedProcedure.uri) {
		sc.checkStillCalled(r)
	}
}

// registrationsOf returns the current registrations of a procedure.
func (sc *serviceChecker) registrationsOf(uri string) (list []*registration) {
	for _, r := range sc.replicas {
		if r.session == nil {
			continue
		}
		for _, x := range r.session.registrations {
			if x.uri == uri {
				list = append(list, x)
			}
		}
	}
	return list
}

// wasAvailable reports whether the caller's node had to be able to give the call to this callee,
// and the callee had to receive it by now.
func (sc *serviceChecker) wasAvailable(r *registration, c *call) bool {
	l := sc.ledger
	s := r.session
	isReachable := l.mustKnowGrant(s, r.grantedAt, c.session.node, c.sentAt, l.clock()) &&
		l.wasUndisturbed(c, r, l.clock())
	if !isReachable || s.stalledWithin(c.sentAt-serviceMessageDelay, l.clock()) {
		return false
	}

	return !s.conn.(*clientConn).process.isShuttingDown && !c.session.conn.(*clientConn).process.isShuttingDown
}

// checkAllWereBusy checks that a call was refused only while the handlers of each callee, skipped
// or not, filled its limit. That also finds places that the router has not freed.
func (sc *serviceChecker) checkAllWereBusy(c *call) {
	for _, r := range sc.registrationsOf(c.procedure) {
		if !sc.wasAvailable(r, c) {
			continue
		}

		running := uint64(0)
		for _, v := range r.invocations {
			if v.call.sentAt <= c.respondedAt && isActiveAt(v.respondedAt, c.sentAt-serviceMessageDelay/2) {
				running++
			}
		}

		sc.ledger.counters.BusyJudged++
		if r.concurrencyLimit == 0 || running < r.concurrencyLimit {
			sc.ledger.reportViolation("no refusal below concurrency",
				"call %v at %v is refused, but %v runs %d handlers",
				c.messageTag, time.Duration(c.sentAt), r, running)
		}
	}
}

// checkNotSkipped checks that a callee that keeps failing gets only probes while a healthy one is
// available.
func (sc *serviceChecker) checkNotSkipped(v *invocation) {
	r := v.registration
	c := v.call
	hasAlternative := slices.ContainsFunc(sc.registrationsOf(c.procedure), func(other *registration) bool {
		return other != r && sc.wasAvailable(other, c) && !other.mayBeSkipped(c.sentAt)
	})
	if !hasAlternative || !sc.wasAvailable(r, c) {
		return
	}

	lastResultAt := int64(0)
	for _, x := range r.invocations {
		if x.errURI == "" && x.respondedAt != 0 && x.respondedAt <= v.receivedAt && x.call.errURI == "" {
			lastResultAt = max(lastResultAt, x.respondedAt)
		}
	}

	// Of the calls since the callee's last result in time, count those whose failure its node knew.
	var failures int
	var previous *invocation
	earlier := r.invocations[:slices.Index(r.invocations, v)]
	for _, x := range slices.Backward(earlier) {
		if x.call.sentAt <= lastResultAt+serviceMessageDelay/2 {
			break
		}
		if x.mayHaveReturnedInTime() || !sc.ledger.wasUndisturbed(x.call, r, v.receivedAt) {
			return
		}

		if previous == nil {
			previous = x
		}
		if x.call.errURI != "" && x.call.respondedAt < previous.call.sentAt-serviceMessageDelay/2 {
			failures++
		}
	}
	if failures < failuresBeforeSkipping {
		return
	}

	sc.ledger.counters.ProbesJudged++
	if sc.wasAvailable(r, previous.call) && v.receivedAt-previous.call.sentAt < calleeProbeInterval {
		sc.ledger.reportViolation("failing callees are skipped", "after %d failures, %v gets %v at %v and %v at %v",
			failures, r, previous.call.messageTag, time.Duration(previous.receivedAt),
			c.messageTag, time.Duration(v.receivedAt))
	}
}

// checkStillCalled checks that a callee gets its share, or at least its probes if it has failed.
func (sc *serviceChecker) checkStillCalled(r *registration) {
	l := sc.ledger
	dueAt := r.grantedAt
	if n := len(r.invocations); n > 0 {
		dueAt = r.invocations[n-1].receivedAt
	}
	if r.mayBeSkipped(dueAt) {
		dueAt += int64(serviceCallTimeout) + serviceMessageDelay + calleeProbeInterval
	}

	callsByNode := map[int]int{}
	for _, c := range slices.Backward(l.calls) {
		if c.sentAt <= dueAt {
			return
		}
		wentElsewhere := c.procedure == r.uri && c.invocation != nil && c.sentAt < l.clock()-serviceMessageDelay
		if !wentElsewhere || !sc.wasAvailable(r, c) {
			continue
		}

		callsByNode[c.session.node]++
		if callsByNode[c.session.node] == callsPerRotation {
			l.reportViolation("callees are probed and return", "%v has had none of node %d's calls since %v",
				r, c.session.node, time.Duration(dueAt))
			return
		}
	}
}

package dealer

import (
	"maps"
	"slices"
	"time"

	"kleeblatt/dealer/inflight"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// The policies roundrobin and random skip a callee whose latest calls have all failed. Only the
// callee's worker sees the calls of all callers, so it counts the failures, and refuses the calls
// that the caller's worker has marked as skippable.
//
// Skipping is only a preference. A refused call has not run, and if no other callee takes it, it
// returns to the callees that it has skipped. So no call runs twice, and none fails that a callee
// would have received.

const (
	// failuresBeforeSkipping is the number of consecutive failures after which a callee is skipped.
	failuresBeforeSkipping = 5
	// calleeProbeInterval is how often a skipped callee still gets a call, to find out whether it
	// has recovered.
	calleeProbeInterval = 5 * time.Second
	// maxSkipsPerCall bounds the additional hops of a call when all callees fail, as under
	// overload.
	maxSkipsPerCall = 3
	// skipReportWindow is for how long after a skip the callee is reported as being skipped.
	skipReportWindow = 2 * calleeProbeInterval
)

// failingCallees is the callee's side of skipping. Each registration holds its own count of
// consecutive failures.
type failingCallees struct {
	dealer *Dealer

	// suspectCount is the number of registrations with at least one failure. While it is 0, a
	// result needs no lookup of its registration.
	suspectCount int
	// skipped has the registrations that have reached failuresBeforeSkipping.
	skipped map[registrationKey]skippedCallee
}

// skippedCallee holds times on the worker's clock.
type skippedCallee struct {
	nextProbeAt   int64
	reportedUntil int64
}

// recordFailure counts a failure of the invocation against its registration.
func (fc *failingCallees) recordFailure(v *inflight.Invocation) {
	d := fc.dealer
	x := d.registrations.get(uint32(v.Callee), v.Registration)
	if x == nil || !x.isSkippable || x.isSkipped() {
		return
	}

	if x.consecutiveFailures == 0 {
		fc.suspectCount++
	}
	x.consecutiveFailures++
	if x.isSkipped() {
		fc.skipped[x.key()] = skippedCallee{nextProbeAt: d.core.Now + int64(calleeProbeInterval)}
	}
}

// recordSuccess notes that the callee of an invocation works.
func (fc *failingCallees) recordSuccess(v *inflight.Invocation) {
	if x := fc.dealer.registrations.get(uint32(v.Callee), v.Registration); x != nil {
		fc.reset(x)
	}
}

// recordError classifies the ERROR of a callee. An error of the application shows that it works.
func (fc *failingCallees) recordError(v *inflight.Invocation, uri string) {
	if v.Interrupted { // the CANCEL has counted already
		return
	}

	isBroken := uri == wamp.ErrRuntime || uri == wamp.ErrUnavailable || uri == wamp.ErrCanceled
	hasTimedOut := v.Timed && uri == wamp.ErrTimeout
	if isBroken || hasTimedOut {
		fc.recordFailure(v)
	} else {
		fc.recordSuccess(v)
	}
}

// recordCancel notes that the caller has given up. That is no failure after a progressive result,
// because a caller may stop reading those at any time.
func (fc *failingCallees) recordCancel(v *inflight.Invocation) {
	if !v.Yielded && !v.Interrupted {
		fc.recordFailure(v)
	}
}

// reset forgets the failures of a registration.
func (fc *failingCallees) reset(x *registration) {
	if x.consecutiveFailures == 0 {
		return
	}

	delete(fc.skipped, x.key())
	x.consecutiveFailures = 0
	fc.suspectCount--
}

// refuses reports whether a skipped registration refuses the call f, and counts the skip.
func (fc *failingCallees) refuses(x *registration, f *wire.Frame) bool {
	d := fc.dealer
	state := fc.skipped[x.key()]

	// A call that may not skip the callee serves as a probe too, so no further call is risked.
	isProbe := d.core.Now >= state.nextProbeAt || f.Flags&wire.FlagSkippable == 0
	if isProbe {
		state.nextProbeAt = d.core.Now + int64(calleeProbeInterval)
	} else {
		state.reportedUntil = d.core.Now + int64(skipReportWindow)
		d.core.Stats.Skipped++
	}

	fc.skipped[x.key()] = state
	return !isProbe
}

// recentlySkipped returns the sorted ids of the sessions that calls have recently skipped, and that
// have not recovered since.
func (fc *failingCallees) recentlySkipped(now int64) (sessions []uint64) {
	for _, key := range slices.SortedFunc(maps.Keys(fc.skipped), compareRegistrationKeys) {
		if now < fc.skipped[key].reportedUntil {
			sessions = append(sessions, fc.dealer.core.Sessions.BySlot[key.slot].ID)
		}
	}
	slices.Sort(sessions)
	return slices.Compact(sessions)
}

// The rest of this file is the caller's side. The first Call.Skips entries of Frame.Tried are the
// callees that the call has skipped.

// policyAllowsSkipping reports whether calls may skip the callees of an invocation policy. With
// first and last, that would activate a standby beside a primary that is still running.
func policyAllowsSkipping(invoke wamp.Invoke) bool {
	return invoke == wamp.RoundRobin || invoke == wamp.Random
}

// pickCalleeByPolicy selects the next callee for a call without a routing key, or returns nil. It
// also decides whether that callee may be skipped.
func pickCalleeByPolicy(d *Dealer, c *inflight.Call, r *procedures.Registration, f *wire.Frame) *procedures.Callee {
	// A quarantined session cannot call other nodes, so a skip could make its call fail.
	maySkip := r != nil && policyAllowsSkipping(r.Invoke) && len(r.Called()) > 1 && !c.NoMoreSkips &&
		!d.core.Quarantine.CoversSession(uint32(c.Caller))

	f.Flags &^= wire.FlagSkippable
	if c.Skips == 0 {
		if maySkip {
			f.Flags |= wire.FlagSkippable
		}
		if c.PrefersLocal && len(f.Tried) == 0 {
			if callee := pickPreferredCallee(r, d.core.Config.Rand()); callee != nil {
				return callee
			}
		}
		return d.pickCallee(r, f)
	}

	if maySkip && mayTryAnotherCallee(f) {
		if callee := d.picker.pickRandomUntriedCallee(r, d.core.Config.Rand(), f.Tried); callee != nil {
			if c.Skips < maxSkipsPerCall {
				f.Flags |= wire.FlagSkippable
			}
			return callee
		}
	}
	return returnToSkippedCallees(d, c, r, f)
}

// returnToSkippedCallees routes a call as if no callee were failing. It starts with the callee
// that the policy had selected. Callees that have refused for another reason stay excluded.
func returnToSkippedCallees(d *Dealer, c *inflight.Call, r *procedures.Registration, f *wire.Frame) *procedures.Callee {
	first := f.Tried[0]
	f.Tried = slices.Delete(f.Tried, 0, int(c.Skips))
	c.Skips = 0
	c.NoMoreSkips = true
	if r == nil {
		return nil
	}

	callees := r.Called()
	for i := range callees {
		if callees[i].Session == first && d.core.Peers.IsReachable(callees[i].Node) {
			return &callees[i]
		}
	}
	return d.pickCallee(r, f)
}

// noteRefusal records that the call's current callee has refused it.
func noteRefusal(c *inflight.Call, f *wire.Frame, reason uint8) {
	// The frame has come back from another node, so its list may be shorter than expected.
	c.Skips = uint8(min(int(c.Skips), len(f.Tried)))
	if reason == wire.RefusedFailing {
		f.Tried = slices.Insert(f.Tried, int(c.Skips), c.Callee)
		c.Skips++
	} else {
		f.Tried = append(f.Tried, c.Callee)
	}
}

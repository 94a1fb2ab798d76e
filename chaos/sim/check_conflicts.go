package sim

import (
	"slices"
	"time"

	"kleeblatt/internal/wamp"
)

// This file checks conflicting registrations, which may coexist only briefly after a partition
// heals. The losing registration is then revoked or, with conflict: standby, waits until the
// winning one has ended.

const (
	// maxConflictDuration is how long two conflicting registrations may coexist without faults. A
	// node resolves a conflict once its routing tables are up to date and have shown the same
	// winner for 500 ms. The rest of the duration allows for the delays until the losing callee is
	// notified.
	maxConflictDuration = int64(6 * time.Second)
	// conflictCheckInterval is the interval between the points in time at which the checker looks
	// for conflicts.
	conflictCheckInterval = int64(500 * time.Millisecond)

	ruleOneOwner = "single: one owner"
	ruleStandby  = "standby: the loser stays"
)

// checkConflicts checks at the end of a run that no conflicting registrations coexisted for too
// long.
func (l *ledger) checkConflicts() {
	if l.usesStandbyPolicy {
		return
	}

	for _, p := range testProcedures {
		var granted []*registration
		for _, r := range l.registrations[p.pattern] {
			if r.grantedAt != 0 {
				granted = append(granted, r)
			}
		}

		for i, r := range granted {
			for _, o := range granted[:i] {
				if r.session == o.session {
					continue
				}
				if at := l.overlongConflictAt(r, o); at != 0 {
					l.reportViolation(ruleOneOwner,
						"%v (%v) and %v (%v) have both been registered for %v at %v, and neither was revoked",
						o, o.invoke, r, r.invoke, time.Duration(maxConflictDuration), time.Duration(at))
				}
			}
		}
	}
}

// conflictsWith reports whether the two registrations cannot coexist.
func (r *registration) conflictsWith(o *registration) bool {
	return r.invoke == wamp.Single || r.invoke != o.invoke
}

// endTimeCappedAt returns the time at which the client unregistered or lost the registration. It
// returns the end argument if that time is earlier, or if the registration still exists.
func (r *registration) endTimeCappedAt(end int64) int64 {
	for _, at := range []int64{r.endedAt, r.unregisteredAt} {
		if at != 0 {
			end = min(end, at)
		}
	}
	return end
}

// overlongConflictAt returns the time at which two conflicting registrations had coexisted for
// maxConflictDuration with no fault or stalled client to explain it. It returns 0 if that never
// happened.
func (l *ledger) overlongConflictAt(r, o *registration) int64 {
	if !r.conflictsWith(o) {
		return 0
	}

	from := max(r.grantedAt, o.grantedAt) + l.tolerances.tablePropagation
	until := min(r.endTimeCappedAt(l.clock()), o.endTimeCappedAt(l.clock()))
	for ; from+maxConflictDuration <= until; from += conflictCheckInterval {
		end := from + maxConflictDuration
		if r.session.stalledWithin(from, end) || o.session.stalledWithin(from, end) {
			continue
		}

		since := from - l.tolerances.tablePropagation
		if l.faultLevel(r.session.node, o.session.node, since, end) != faultLevelHealthy {
			continue
		}

		wereUpToDate := l.wasUpToDate(r.session.node, from, end) && l.wasUpToDate(o.session.node, from, end)
		if wereUpToDate && !l.sharesWithUnseenRegistration(r, o, since, end) {
			return end
		}
	}

	return 0
}

// sharesWithUnseenRegistration reports whether a third registration may explain why the conflicting
// registrations r and o coexist. That is so if one of the two shares the procedure with the third,
// and a fault may have hidden the third from the node of the other. Each node then sees its own
// registration as the winner.
func (l *ledger) sharesWithUnseenRegistration(r, o *registration, from, until int64) bool {
	return slices.ContainsFunc(l.registrations[r.pattern], func(x *registration) bool {
		existedInPeriod := x.grantedAt != 0 && x.grantedAt <= until && isActiveAt(x.endedAt, from)
		sharesWithOnlyOne := x.conflictsWith(r) != x.conflictsWith(o)
		if x == r || x == o || !existedInPeriod || !sharesWithOnlyOne {
			return false
		}

		other := r
		if x.conflictsWith(o) {
			other = o
		}
		return l.faultLevel(x.session.node, other.session.node, from, until) != faultLevelHealthy
	})
}

// tookOverFromStandby reports whether r was granted while an earlier conflicting registration
// existed that has since ended, so that r had to wait as a standby.
func (l *ledger) tookOverFromStandby(r *registration) bool {
	for _, o := range l.registrations[r.pattern] {
		wasHeldAndEnded := o.grantedAt != 0 && o.endedAt != 0 && o.grantedAt <= o.endedAt
		wasAhead := o.requestedAt < r.requestedAt && o.endedAt > r.grantedAt
		if o != r && wasHeldAndEnded && wasAhead && r.conflictsWith(o) {
			return true
		}
	}
	return false
}

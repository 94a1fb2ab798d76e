package sim

import (
	"slices"
	"time"

	"kleeblatt/internal/wamp"
)

// When the faults are over and the clients are idle, the simulator opens a test session, called a
// probe, on each repaired node. Each probe publishes to every topic and calls every procedure. The
// ledger checks these messages as usual, and checkProbes then checks which callees the calls
// reached.

// probeJoinDelay is the delay between opening a probe (a test session at the end of a run) and
// sending its requests, so that it can join first.
const probeJoinDelay = 2 * time.Second

// openProbeSessions opens a probe, which is a test session for the final routing checks, on each of
// the given nodes.
func (c *randomClients) openProbeSessions(nodes []int) {
	c.healedNodes = nodes
	c.probedAt = c.ledger.clock() + int64(probeJoinDelay)

	for _, node := range nodes {
		s := c.newSession(node)
		s.isProbe = true
		s.calleeFeatures |= wamp.FeatureCallCanceling
		c.probeSessions = append(c.probeSessions, s)
		c.env.scheduleAfter(probeJoinDelay, func() { c.runProbe(s) })
	}
}

func (c *randomClients) runProbe(s *session) {
	if s.state != sessionOpen {
		c.ledger.reportViolation("every request is served", "the probe on node %d received no WELCOME", s.node)
		return
	}

	s.subscribe(subscription{pattern: pattern{wamp.Prefix, "t"}, wantsRetained: true})
	c.listSessions(s)
	if c.expiryWorkload != nil {
		c.expiryWorkload.listAndCheckRetained(s)
	}
	c.readHistory(s)

	for _, topic := range testTopics {
		s.publish(topic, 0, publication{wantsAck: true})
	}
	for _, p := range testProcedures {
		for range max(1, c.ledger.countActiveCallees(p.pattern)) {
			s.call(p.matchingURI(), 0)
		}
	}
}

// matchingURI returns a URI for which the procedure is the best match.
func (p procedure) matchingURI() string {
	switch p.match {
	case wamp.Prefix:
		return p.uri + ".a"
	case wamp.Wildcard:
		return "q.y.b"
	}
	return p.uri
}

// healedRegistrations returns the active registrations of a pattern, as seen by the clients, whose
// sessions are on the nodes that the simulator has permanently repaired.
func (c *randomClients) healedRegistrations(p pattern) (list []*registration) {
	for _, r := range c.ledger.registrations[p] {
		isActive := r.grantedAt != 0 && r.unregisteredAt == 0 && r.endedAt == 0
		if isActive && slices.Contains(c.healedNodes, r.session.node) {
			list = append(list, r)
		}
	}
	return list
}

// countActiveCallees returns how many sessions may serve a pattern, including those on nodes that
// are still broken.
func (l *ledger) countActiveCallees(p pattern) (n int) {
	for _, r := range l.registrations[p] {
		if r.endedAt == 0 {
			n++
		}
	}
	return n
}

// checkProbes checks which retained events the final test sessions (the probes) received, and which
// callees their calls reached.
func (c *randomClients) checkProbes() {
	l := c.ledger
	c.checkSameRetained()
	c.checkFinalValues()
	c.checkHealedNodesSeenUp()

	for _, p := range testProcedures {
		owners := c.healedRegistrations(p.pattern)
		if c.isRoutingUncertain(p, owners) {
			continue
		}

		if len(owners) > 0 {
			c.ledger.counters.OwnersJudged++
		}
		if len(owners) > 1 && anyConflict(owners) && !l.usesStandbyPolicy {
			l.reportViolation(ruleOneOwner, "%v is registered by %d sessions, %v and %v among them",
				p.pattern, len(owners), owners[0].session, owners[1].session)
		}

		// exactly one callee must get all calls, even if others are on standby
		singleCallee := len(owners) > 0 && !slices.ContainsFunc(owners, (*registration).sharesCalls)
		var first *call
		for _, s := range c.probeSessions {
			last := l.checkCalleesReached(s, p, owners)
			if last != nil && singleCallee {
				if first == nil {
					first = last
				}
				if first.invocation.session != last.invocation.session {
					l.reportViolation("all nodes route alike",
						"%v: calls of node %d go to session %v, those of node %d to session %v",
						p.pattern, first.session.node, first.invocation.session, s.node, last.invocation.session)
				}
			}
		}
	}
}

// isRoutingUncertain reports whether the expected callee of a procedure cannot be determined. That
// is the case if a session on a node that is still broken may have, or recently had, a registration
// that takes precedence, because only some repaired nodes may know that registration. It is also
// the case if a callee had stopped reading during the final test calls.
func (c *randomClients) isRoutingUncertain(p procedure, owners []*registration) bool {
	hasStalled := func(r *registration) bool { return r.session.stalledWithin(c.probedAt, c.ledger.clock()) }
	if slices.ContainsFunc(owners, hasStalled) {
		return true
	}

	all := slices.Clone(owners)
	for _, r := range c.ledger.registrations[p.pattern] {
		endedRecently := r.grantedAt != 0 && c.ledger.clock()-r.endedAt < c.ledger.tolerances.linkBufferTime
		if (r.endedAt == 0 || endedRecently) && !slices.Contains(c.healedNodes, r.session.node) {
			all = append(all, r)
		}
	}
	return len(all) > len(owners) && (anyConflict(all) || !all[0].sharesCalls())
}

// sharesCalls reports whether the registration's invocation policy distributes calls over all
// callees.
func (r *registration) sharesCalls() bool {
	return r.invoke == wamp.RoundRobin || r.invoke == wamp.Random
}

// anyConflict reports whether the given registrations of one procedure conflict, because one has
// the policy single or their policies differ.
func anyConflict(owners []*registration) bool {
	for _, r := range owners {
		if r.invoke == wamp.Single || r.invoke != owners[0].invoke {
			return true
		}
	}
	return false
}

// checkCalleesReached checks that the test session s reached a callee when it called procedure p.
// With the roundrobin policy, every callee in the owners list must have received a call. It returns
// one of the calls that reached a callee, or nil.
func (l *ledger) checkCalleesReached(s *session, p procedure, owners []*registration) (one *call) {
	ran := map[*session]bool{}
	for _, c := range l.calls {
		if c.session == s && c.procedure == p.matchingURI() && c.invocation != nil {
			one = c
			ran[c.invocation.session] = true
		}
	}

	if len(owners) > 0 && one == nil && p.concurrencyLimit == 0 {
		l.reportViolation("every REGISTERED is routed by all",
			"%v of session %v is not called from node %d", p.pattern, owners[0].session, s.node)
	}

	rotatesCalls := len(owners) > 0 && !anyConflict(owners) && owners[0].invoke == wamp.RoundRobin
	if p.concurrencyLimit > 0 || !rotatesCalls {
		return one
	}
	for _, r := range owners {
		if !ran[r.session] && !r.mayBeSkipped(s.joinedAt) {
			l.reportViolation("every REGISTERED is routed by all",
				"%v of session %v is not called from node %d, others are", p.pattern, r.session, s.node)
		}
	}
	return one
}

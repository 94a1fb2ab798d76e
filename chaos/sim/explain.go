package sim

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// This file tests kleeblatt.cluster.explain. A client calls it for a topic or procedure, and then
// publishes to that topic or calls that procedure. Unless the routing has changed in between, the
// message must go to the receivers that the explain result listed.

// ruleExplain names the rule that messages go to the receivers that kleeblatt.cluster.explain has
// listed.
const ruleExplain = "explain matches routing"

// explainResult is a result of kleeblatt.cluster.explain.
type explainResult struct {
	requestedAt int64
	sessions    map[uint64]bool // the session ids of the listed subscribers on the same node, or of the listed callees
	nodes       map[string]bool // the names of the other nodes that have subscribers
}

// explainThenSend calls kleeblatt.cluster.explain for a random topic or procedure, and then
// publishes to that topic or calls that procedure.
func (rc *randomClient) explainThenSend() {
	s := rc.session
	rnd := rc.randomClients.random
	uri := pickRandom(rnd, testTopics)
	calls := rnd.IntN(2) == 0
	if calls {
		uri = pickRandom(rnd, callableURIs)
	}

	requestedAt := s.now()
	s.callBuiltin("kleeblatt.cluster.explain", []any{uri}, nil, func(r builtinResponse) {
		if s.state != sessionOpen || rc.randomClients.isStopped ||
			rc.randomClients.ledger.timedOutInPause(s, r, requestedAt) {
			return
		}
		if r.err != "" || len(r.args) == 0 || dictValue(r.args[0], "uri") != uri {
			rc.randomClients.ledger.reportViolation(ruleExplain, "session %v calls explain for %s and receives %v %s",
				s, uri, r.args, r.err)
			return
		}

		e := parseExplainResult(r.args[0])
		e.requestedAt = requestedAt
		if calls {
			s.call(uri, 0).priorExplainResult = e
		} else {
			s.publish(uri, 0, publication{priorExplainResult: e})
		}
	})
}

func parseExplainResult(v any) *explainResult {
	e := &explainResult{sessions: map[uint64]bool{}, nodes: map[string]bool{}}
	addSession := func(x any) {
		if id, ok := dictValue(x, "session").(uint64); ok {
			e.sessions[id] = true
		}
	}

	eachListItem(dictValue(v, "publication"), func(sub any) {
		eachListItem(dictValue(sub, "sessions"), addSession)
		eachListItem(dictValue(sub, "nodes"), func(x any) {
			name, _ := dictValue(x, "node").(string)
			e.nodes[name] = true
		})
	})

	eachListItem(dictValue(dictValue(v, "call"), "callees"), func(x any) {
		if dictValue(x, "called") == true {
			addSession(x)
		}
	})

	return e
}

// checkExplainResults checks at the end of a run that each publication and call that followed
// kleeblatt.cluster.explain went to the receivers that the result listed.
func (l *ledger) checkExplainResults() {
	for _, p := range l.publications {
		if p.priorExplainResult != nil {
			l.checkExplainedEvent(p)
		}
	}

	for _, c := range l.calls {
		v := c.invocation
		if c.priorExplainResult == nil || v == nil || v.registration == nil {
			continue
		}
		r := v.registration
		if !l.mustAlreadyKnowGrant(r.session, r.grantedAt, c.session.node, c.priorExplainResult.requestedAt) {
			continue
		}

		if !c.priorExplainResult.sessions[v.session.id] && l.explainedCalleesAvailable(c) {
			l.reportViolation(ruleExplain,
				"call %v (%s) of session %v runs in session %v, which explain did not list at %v", c.messageTag,
				c.procedure, c.session, v.session, time.Duration(c.priorExplainResult.requestedAt))
		}
		l.counters.Explained++
	}
}

// explainedCalleesAvailable reports whether all callees listed in the call's explain result were
// still reachable and registered. If not, another callee may legitimately get the call.
func (l *ledger) explainedCalleesAvailable(c *call) bool {
	for id := range c.priorExplainResult.sessions {
		s := l.sessionsByID[id]
		if s == nil {
			return false
		}

		since := c.priorExplainResult.requestedAt - l.tolerances.faultRecovery
		hadFault := l.faultLevel(c.session.node, s.node, since, c.invocation.receivedAt) != faultLevelHealthy
		if hadFault || l.unregisteredAroundCall(s, c) {
			return false
		}
	}
	return true
}

// unregisteredAroundCall reports whether session s unregistered the called procedure, or ended,
// between shortly before the explain request and shortly after the invocation.
func (l *ledger) unregisteredAroundCall(s *session, c *call) bool {
	from := c.priorExplainResult.requestedAt - l.tolerances.tablePropagation
	until := c.invocation.receivedAt + l.tolerances.tablePropagation
	endedInPeriod := func(r *registration) bool {
		end := cmp.Or(r.unregisteredAt, r.endedAt) // a registration also ends with its session
		return r.session == s && end >= from && end <= until
	}

	for p, all := range l.registrations {
		if p.matches(c.procedure) && slices.ContainsFunc(all, endedInPeriod) {
			return true
		}
	}
	return false
}

// checkExplainedEvent checks that the explain result listed every receiver of a publication, and
// that every listed node had a subscriber. Delivery to the listed receivers is checked by
// checkEventArrived.
func (l *ledger) checkExplainedEvent(p *publication) {
	e := p.priorExplainResult
	subscribedNodes := map[string]bool{} // nodes with a subscriber, or one that was subscribing
	for _, sub := range l.subscriptionsMatching(p.topic) {
		s := sub.session
		if sub.requestedAt <= p.sentAt && isActiveAt(sub.endedAt, e.requestedAt-l.tolerances.tablePropagation) {
			subscribedNodes[nodeName(s.node)] = true
		}
		if !sub.receivedTags[p.messageTag] || !l.mustAlreadyKnowGrant(s, sub.grantedAt, p.session.node, e.requestedAt) {
			continue
		}

		l.counters.Explained++
		isLocal := s.node == p.session.node
		isListed := (isLocal && e.sessions[s.id]) || (!isLocal && e.nodes[nodeName(s.node)])
		if !isListed {
			l.reportViolation(ruleExplain,
				"publication %v reaches session %v, subscribed to %v, which explain did not list for session %v at %v",
				p, s, sub.pattern, p.session, time.Duration(e.requestedAt))
		}
	}

	// The result also lists nodes that only have a kept subscription for the topic.
	for _, name := range slices.Sorted(maps.Keys(e.nodes)) {
		if subscribedNodes[name] || l.wasTopicEverKept(p.topic) {
			continue
		}

		since := e.requestedAt - l.tolerances.faultRecovery
		if l.faultLevel(p.session.node, hostIndexOf(name), since, p.sentAt) == faultLevelHealthy {
			l.reportViolation(ruleExplain,
				"explain for session %v at %v lists a subscriber on %s to %s, but there is none",
				p.session, time.Duration(e.requestedAt), name, p.topic)
		}
	}
}

// mustAlreadyKnowGrant reports whether the given node must have known a subscription or
// registration of session s by the time at. That requires that the grant is old enough to have
// reached all nodes, and that no recent fault affected the two nodes.
func (l *ledger) mustAlreadyKnowGrant(s *session, grantedAt int64, node int, at int64) bool {
	return grantedAt != 0 && grantedAt+l.tolerances.tablePropagation <= at &&
		l.faultLevel(s.node, node, at-l.tolerances.faultRecovery-l.tolerances.tablePropagation, at) == faultLevelHealthy
}

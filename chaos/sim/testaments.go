package sim

import (
	"slices"
	"time"
)

// This file checks testaments. A session's testaments are published when the session ends, for any
// reason. If the session's node dies, they are published when the first other node declares it
// gone. No testament is published for the sessions of a node that is partitioned and returns within
// leave_grace.

const (
	// testamentNumberBase is the base of the sequence numbers in the payloads of testaments. It is
	// higher than the number of any other publication, so the two cannot collide.
	testamentNumberBase = 1 << 31

	ruleTestament = "testaments only at session end"
)

// testamentDelivery is a testament that a subscription received.
type testamentDelivery struct {
	publication  *publication
	subscription *subscription
	deliveredAt  int64
}

// maybeAddTestament adds a testament to the client's session, with a probability of 3 in 16. Most
// testaments use topicOfMetaEventWatchers, because only that topic's subscribers stay connected
// until a dead node is declared gone.
func (rc *randomClient) maybeAddTestament() {
	switch rnd := rc.randomClients.random; rnd.IntN(16) {
	case 0, 1:
		rc.session.addTestament(topicOfMetaEventWatchers)
	case 2:
		rc.session.addTestament(pickRandom(rnd, testTopics))
	}
}

// addTestament adds a testament for a topic.
func (s *session) addTestament(topic string) {
	l := s.randomClients.ledger
	s.testamentCount++
	p := &publication{
		messageTag:  messageTag{s.serialNumber, testamentNumberBase + s.testamentCount},
		session:     s,
		topic:       topic,
		isTestament: true,
	}
	l.publicationsByTag[p.messageTag] = p

	args := []any{topic, []any{uint64(p.sender), uint64(p.number)}}
	s.callBuiltin("wamp.session.add_testament", args, nil, func(r builtinResponse) {
		if r.err != "" {
			l.reportViolation("every request is served", "session %v cannot add a testament: %s", s, r.err)
			return
		}

		p.ackedAt = s.now()
		l.testaments = append(l.testaments, p)
	})
}

// onTestament records the delivery of a testament.
func (l *ledger) onTestament(s *session, sub *subscription, p *publication) {
	l.deliveredTestaments = append(l.deliveredTestaments, testamentDelivery{p, sub, l.clock()})
	l.counters.Testaments++
}

// mayRepeatTestament reports whether a subscription may receive the same testament again. That is
// allowed if the previous delivery happened because the subscriber's node had declared the
// publisher's node gone, although that node later returned.
func (l *ledger) mayRepeatTestament(p *publication, sub *subscription) bool {
	return p.isTestament && sub.session.node != p.session.node &&
		l.hasDeclaredNodeGone(sub.session.node, p.session, p.session.joinedAt, l.lastTestamentDelivery(p, sub))
}

// lastTestamentDelivery returns when the subscription last received the testament p as a live
// event. It returns the current time if no such delivery is recorded.
func (l *ledger) lastTestamentDelivery(p *publication, sub *subscription) int64 {
	for _, x := range slices.Backward(l.deliveredTestaments) {
		if x.publication == p && x.subscription == sub {
			return x.deliveredAt
		}
	}
	return l.clock()
}

// hasDeclaredNodeGone reports whether the given node has treated all sessions on the node of
// session p as ended. The given node either declared p's node gone itself, or joined later and
// learned it from nodes that did.
func (l *ledger) hasDeclaredNodeGone(node int, p *session, from, until int64) bool {
	return l.declaredGone(node, p.node, from, until) ||
		(l.inheritedHandoffState != nil && l.inheritedHandoffState(node, p.node, p.joinedAt, until))
}

// orphanedByAnyPeer reports whether some other node has treated a session as ended by the given
// time, and may thus have had its testaments published.
func (wl *workload) orphanedByAnyPeer(s *session, until int64) bool {
	for node := range wl.world.sites {
		if node != s.node && wl.ledger.hasDeclaredNodeGone(node, s, s.joinedAt, until) {
			return true
		}
	}
	return false
}

// checkTestaments checks at the end of a run that no testament was published early, and that none
// is missing.
func (l *ledger) checkTestaments() {
	for _, x := range l.deliveredTestaments {
		p := x.publication.session
		to := x.subscription.session
		until := x.deliveredAt + l.tolerances.messageDelivery

		// A client ends its session with GOODBYE, however long a frozen node takes to reply.
		staysOpen := !p.hadBegunToEnd(x.deliveredAt) && isActiveAt(p.endedAt, until) && until <= l.clock() &&
			!p.stalledWithin(x.deliveredAt, until)
		isLocalCopy := to.node != p.node && l.hasDeclaredNodeGone(to.node, p, to.dialedAt, x.deliveredAt)
		isPublication := l.orphanedByAnyPeer != nil && l.orphanedByAnyPeer(p, x.deliveredAt)
		if staysOpen && !isLocalCopy && !isPublication {
			l.reportViolation(
				ruleTestament,
				"session %v receives the testament of session %v at %v, which is open, and whose node was not declared gone",
				to,
				p,
				time.Duration(x.deliveredAt),
			)
		}
	}

	for _, p := range l.testaments {
		if p.session.endedAt == 0 {
			continue
		}

		p.sentAt = p.session.endStartedAt
		for _, sub := range l.subscriptionsMatching(p.topic) {
			l.checkTestamentArrived(p, sub)
		}
	}
}

// checkTestamentArrived checks that a testament reached the subscription, if an ordinary
// publication at the end of the session would have reached it. If the session's node died, the
// testament must reach every subscription that lasted until that node was declared gone.
func (l *ledger) checkTestamentArrived(p *publication, sub *subscription) {
	wasSubscribed := sub.grantedAt != 0 && sub.grantedAt <= p.sentAt && isActiveAt(sub.endedAt, p.sentAt)
	if !wasSubscribed || sub.session == p.session {
		return
	}

	// A node that shuts down gracefully publishes its sessions' testaments itself, and so does a
	// node that crashes just after the session's end. Those testaments may then be lost like any
	// other event of that node.
	dead := l.processEnded(p.session.node, p.session.joinedAt, p.session.endedAt-exitTimeTolerance) &&
		!l.leftGracefully(p.session.node, p.session.joinedAt, p.session.endedAt)
	if sub.receivedTags[p.messageTag] {
		l.counters.TestamentsDue++
		countIf(&l.counters.TestamentsOfDead, dead && l.mustReceiveTestament(p, sub))
		return
	}

	switch {
	case p.session.stalledWithin(p.sentAt-maxStallNanos, p.session.endedAt):
		// a stalled client may have been disconnected long ago
		return
	case dead && !l.mustReceiveTestament(p, sub), !dead && l.classifyMissingEvent(p, sub) != faultLevelHealthy:
		return
	}

	l.reportViolation(
		ruleTestament,
		"the testament of session %v, added at %v and due at %v (its node died: %v), never reached session %v, subscribed to %v since %v",
		p.session,
		time.Duration(p.ackedAt),
		time.Duration(p.sentAt),
		dead,
		sub.session,
		sub.pattern,
		time.Duration(sub.grantedAt),
	)
}

// mustReceiveTestament reports whether a subscription must have got the testament of a session that
// died with its node.
func (l *ledger) mustReceiveTestament(p *publication, sub *subscription) bool {
	node := sub.session.node
	heard := p.ackedAt + l.tolerances.tablePropagation
	until := p.sentAt + l.tolerances.deadNodeCleanup + l.tolerances.messageDelivery

	if node == p.session.node || heard > p.sentAt {
		return false
	}

	staysSubscribed := until <= l.clock() && isActiveAt(sub.endedAt, until) && isActiveAt(sub.unsubscribedAt, until)
	if !staysSubscribed || sub.session.stalledWithin(p.sentAt, until) {
		return false
	}

	return l.faultLevel(p.session.node, node, p.ackedAt-l.tolerances.faultRecovery, heard) == faultLevelHealthy &&
		l.faultLevel(node, node, p.ackedAt, until) == faultLevelHealthy &&
		!l.declaredGone(node, p.session.node, p.ackedAt, p.sentAt)
}

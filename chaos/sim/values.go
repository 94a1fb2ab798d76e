package sim

import (
	"slices"
	"time"

	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// This file checks that a subscriber with get_retained ends with the value that its node stores,
// and that the corrections which bring it there are needed.

const (
	ruleLastValue  = "a subscriber ends with the retained value"
	ruleCorrection = "a correction replaces an outdated value"
)

// publishRival makes a client of another node retain a value at the same moment as every second
// retained publication, so that the two live events cross. It then schedules a check of the topic.
func (c *randomClients) publishRival(p *publication) {
	l := c.ledger
	at := slices.IndexFunc(c.clients, func(x *randomClient) bool {
		s := x.session
		return s != nil && s.state == sessionOpen && s.stalledSince == 0 && s.node != p.session.node
	})
	if at >= 0 && p.number%2 == 0 {
		c.clients[at].session.publish(p.topic, 0, publication{isRetained: true})
	}

	c.env.scheduleAfter(time.Duration(l.tolerances.tablePropagation), func() {
		if !l.hadFault(p.sentAt, l.clock()) {
			l.checkLastValues(p.topic, p.sentAt)
		}
	})
}

// checkFinalValues checks all topics after the final repair. A node that is still broken may hold a
// value that subscribers have got, and that the other nodes lack.
func (c *randomClients) checkFinalValues() {
	l := c.ledger
	if c.env.nodeCount() > len(c.healedNodes) {
		return
	}
	for _, topic := range retainableTopics() {
		l.checkLastValues(topic, l.clock()-l.tolerances.messageDelivery)
	}
}

// checkLastValues compares a topic's subscribers with their nodes' retained events, if the topic
// has been quiet after the given time.
func (l *ledger) checkLastValues(topic string, quietSince int64) {
	now := l.clock()
	isRecent := func(p *publication) bool {
		return max(p.sentAt, p.confirmedAt-int64(time.Second), l.backlogEnd(p.session.node, p.sentAt)) > quietSince
	}
	if l.storedValue == nil || slices.ContainsFunc(l.retainedByTopic[topic], isRecent) {
		return
	}

	for _, s := range l.sessions {
		if s.state != sessionOpen || s.stalledWithin(quietSince, now) || l.processEnded(s.node, s.joinedAt, now) {
			continue
		}

		// A client cannot know in which order the router saw its own publication and the others.
		// See "Another library lacks x_stored_value" in docs/build/retained-events.md.
		tag, isStored := l.storedValue(s.node, topic)
		stored := l.publicationsByTag[tag]
		if !isStored || stored == nil || (stored.session == s && !stored.includeMe) {
			continue
		}

		for _, sub := range s.subscriptions {
			isActive := sub.grantedAt != 0 && sub.grantedAt <= quietSince && sub.unsubscribedAt == 0 && sub.endedAt == 0
			if !isActive || !sub.wantsRetained || !sub.matches(topic) {
				continue
			}

			l.counters.LastValuesJudged++
			if last := sub.valueByTopic[topic]; last != stored {
				l.reportViolation(ruleLastValue, "session %v, subscribed to %v, ends with %v of %s, but %v is retained",
					s, sub.pattern, last, topic, stored)
			}
		}
	}
}

// storedValue returns the tag of the event that a node retains for a topic of the random clients.
func (wl *workload) storedValue(node int, topic string) (messageTag, bool) {
	p := wl.world.sites[node].process
	if p == nil {
		return messageTag{}, false
	}

	realm := p.simNode.Realms().Get(wl.clients.realm)
	if realm == nil {
		return messageTag{}, false
	}

	var f wire.Frame
	e := realm.Retained().Of(topic).Latest()
	if e == nil || e.Void || f.Parse(wamp.UnsafeBytes(e.Body)) != nil {
		return messageTag{}, false
	}
	return decodeTag(f.Serializer, f.Payload)
}

// onCorrection checks and records an event with the detail x_correction.
func (l *ledger) onCorrection(s *session, sub *subscription, p *publication) {
	last := sub.valueByTopic[p.topic]
	hasOwnValue := slices.ContainsFunc(l.retainedByTopic[p.topic], func(own *publication) bool {
		return own.session == s && !own.includeMe && own != p
	})

	switch {
	case !sub.wantsRetained || !p.isRetained || !sub.matches(p.topic) || p.excludedSession == s:
		l.reportViolation(ruleCorrection, "session %v gets %v of %s for %v, which is not for it",
			s, p, p.topic, sub.pattern)
	case last == p && !hasOwnValue:
		l.reportViolation(ruleCorrection, "session %v gets %v of %s, which it already has", s, p, p.topic)
	case last != nil && l.hasReplaced(last, p, s.node):
		l.reportViolation(ruleCorrection, "session %v gets %v of %s after %v, which has replaced it",
			s, p, p.topic, last)
	}

	// The subscriber has missed this event, so it stands in for the one after SUBSCRIBED.
	if !sub.receivedTags[p.messageTag] {
		sub.recordRetainedEvent(p)
	}
	sub.receivedTags[p.messageTag] = true
	sub.recordValue(p)
	l.counters.Corrections++
}

// checkFollowsFirstValue checks that a live value is not older than the retained event with
// which the subscription has begun, if both are from the same publisher.
func (l *ledger) checkFollowsFirstValue(sub *subscription, p *publication) {
	first := sub.firstByTopic[p.topic]
	if first != nil && p.isRetained && !p.isTestament && !first.isTestament && first.session == p.session &&
		p.number < first.number {
		l.reportViolation(ruleFollowers, "session %v gets %v of %s, although it has begun with %v",
			sub.session, p, p.topic, first)
	}
}

// hasReplaced reports whether a publication must replace an earlier one on a node. It need not if
// its own node has ended, because its table change may then be lost.
func (l *ledger) hasReplaced(later, earlier *publication, node int) bool {
	now := l.clock()
	isSameSession := later.session == earlier.session && later.number > earlier.number
	isLater := isSameSession || l.hasLearnedRetained(earlier, later.session.node, later.sentAt)
	if !isLater || later.isTestament || earlier.isTestament || l.retainedLimit != 0 {
		return false
	}
	return !l.processEnded(later.session.node, later.sentAt, now) &&
		l.faultLevel(later.session.node, node, later.sentAt, now) == faultLevelHealthy
}

package sim

import (
	"time"

	"kleeblatt/internal/wamp"
)

// This file checks that nodes buffer the events of a kept subscription only while it has a
// subscriber with x_keep, and for three times resume_grace after that.

const (
	ruleKeptOnlyIfRequested = "events are kept only on request"

	defaultResumeGrace              = 30 * time.Second
	maxKeptSubscriptionGracePeriods = 3
)

// patternWithOneKeptSubscriber is a pattern to which only one session subscribes with x_keep, early
// in a run, so that the kept subscription can expire. The other patterns nearly always have a
// subscriber.
var patternWithOneKeptSubscriber = pattern{wamp.Exact, "u.kept.once"}

// startOnlyKeptSubscriber subscribes to patternWithOneKeptSubscriber as soon as a client can. That
// client unsubscribes or leaves at a random time.
func (c *randomClients) startOnlyKeptSubscriber() {
	c.env.scheduleAfter(time.Second, func() {
		s := c.activeSession()
		if s != nil {
			s.subscribe(subscription{pattern: patternWithOneKeptSubscriber, isKept: true})
		} else if !c.isStopped {
			c.startOnlyKeptSubscriber()
		}
	})
}

// checkKeptTopics checks once a second that each node has only kept subscriptions that a client has
// requested with x_keep and that have not expired.
func (wl *workload) checkKeptTopics() {
	for _, s := range wl.world.sites {
		if s.process == nil || s.process.isPaused || s.isDuplicateNode {
			continue
		}

		s.process.simNode.EachKept(func(match wamp.Match, topic string) {
			if isChatTopic(topic) { // it belongs to a realm that the ledger does not record
				return
			}

			wl.world.counters.KeptTopicsSeen++
			p := pattern{match, topic}
			if !wl.ledger.mayKeepSubscription(p, wl.world.now) &&
				!wl.ledger.mayKeepSinceJoin(p, s.process, wl.world.now) {
				wl.ledger.reportViolation(ruleKeptOnlyIfRequested, "%v keeps events of %v", s.process, p)
			}
		})
	}

	wl.world.scheduleAfter(time.Second, wl.checkKeptTopics)
}

// recordKeptSubscription records a subscription with x_keep of a client that the ledger does not
// follow. It ends with its connection.
func (wl *workload) recordKeptSubscription(conn *clientConn, topic string) {
	sub := &subscription{pattern: pattern{wamp.Exact, topic}}
	wl.ledger.keptSubscriptions[sub.pattern] = append(wl.ledger.keptSubscriptions[sub.pattern], sub)

	var poll func()
	poll = func() {
		if conn.isClosed {
			sub.endedAt = wl.world.now
		} else {
			wl.world.scheduleAfter(time.Second, poll)
		}
	}
	poll()
}

// mayKeepSubscription reports whether a node may still have a kept subscription for pattern p at
// the given time.
func (l *ledger) mayKeepSubscription(p pattern, at int64) bool {
	lastEndedAt := int64(-1 << 62)
	for _, sub := range l.keptSubscriptions[p] {
		if sub.endedAt == 0 {
			return true
		}
		lastEndedAt = max(lastEndedAt, sub.endedAt)
	}

	until := lastEndedAt + maxKeptSubscriptionGracePeriods*l.resumeGrace + l.tolerances.messageDelivery
	if at <= until {
		return true
	}

	// After a fault, a kept subscription may last longer, for two reasons. The subscribers on an
	// unreachable node count as present until that node is purged, and a node that joins the
	// cluster starts a new grace period.
	wasEverKept := len(l.keptSubscriptions[p]) > 0
	since := at - maxKeptSubscriptionGracePeriods*l.resumeGrace - l.deadNodePurgeTime
	return wasEverKept && l.anyFaultActive != nil && l.anyFaultActive(since, at)
}

// mayKeepSinceJoin reports whether a node may still have a kept subscription for pattern p that its
// peers had while it joined. It may learn of the subscription from one peer, and of its end only
// when it reaches the subscriber's node.
func (l *ledger) mayKeepSinceJoin(p pattern, node *process, at int64) bool {
	return l.mayKeepSubscription(p, node.startedAt) &&
		at <= node.readyAt+maxKeptSubscriptionGracePeriods*l.resumeGrace+l.tolerances.messageDelivery
}

// wasTopicEverKept reports whether any client has subscribed with x_keep to a pattern that matches
// the topic. It also returns true for the topic that has an event history.
func (l *ledger) wasTopicEverKept(topic string) bool {
	for p := range l.keptSubscriptions {
		if p.matches(topic) {
			return true
		}
	}
	return topic == patternWithHistory.uri
}

package sim

import (
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const (
	procedureGetEvents = "wamp.subscription.get_events"

	ruleKeptForSubscribers = "kept events are for subscribers"
)

// patternForReadsByAge is the pattern to which the random clients subscribe with x_keep but without
// position tokens. Like clients of version 0.2, they request missed events by their maximum age
// instead.
var patternForReadsByAge = pattern{wamp.Exact, "t.a.b"}

// getEventsByAge requests the last minute of a subscription's kept events, as clients of version
// 0.2 do. It checks that only a subscriber receives events, and only if some client has subscribed
// with x_keep.
func (rc *randomClient) getEventsByAge() {
	s := rc.session
	l := rc.randomClients.ledger
	p := pickRandom(rc.randomClients.random, subscriptionPatterns)
	if rc.randomClients.random.IntN(2) == 0 {
		p = patternForReadsByAge
	}

	id := l.subscriptionIDByPattern[p]
	now := l.clock()
	// Any session that may subscribe can read a configured history.
	if id == 0 || l.usesShortIDs || p == patternWithHistory {
		return
	}

	isSubscribed := s.subscriptionByID(id) != nil
	for _, sub := range s.subscriptions {
		if sub.pattern == p && (sub.grantedAt == 0 || sub.unsubscribedAt != 0) {
			return // a SUBSCRIBE or UNSUBSCRIBE for the pattern is pending
		}
	}

	kwargs := codec.Dict{{Key: "ago", Value: uint64(time.Minute.Milliseconds())}}
	s.callBuiltin(procedureGetEvents, []any{id}, kwargs, func(r builtinResponse) {
		switch {
		case len(r.args) == 0:
			countIf(&l.counters.SnoopsRefused, !isSubscribed)
		case !isSubscribed && s.subscriptionByID(id) == nil:
			l.reportViolation(ruleKeptForSubscribers,
				"session %v, which has not subscribed to %v, receives %d events of it", s, p, len(r.args))
		case !l.mayKeepSubscription(p, now):
			l.reportViolation(ruleKeptOnlyIfRequested,
				"session %v receives %d events of %v, although no subscriber set x_keep", s, len(r.args), p)
		default:
			l.checkEventsReadByAge(s, p, r.args)
		}
	})
}

// checkEventsReadByAge checks that a get_events result has only events of the subscription, with
// the right ids and in each publisher's order.
func (l *ledger) checkEventsReadByAge(s *session, of pattern, events []any) {
	latest := map[uint32]uint32{}
	for _, e := range events {
		t := tagFromArgs(dictValue(e, "args"))
		p := l.publicationsByTag[t]
		if p == nil || !of.matches(p.topic) || p.excludedSession != nil {
			l.reportViolation(ruleHistory, "session %v requests the events of %v and gets %v", s, of, t)
			return
		}

		id, _ := dictValue(e, "publication").(uint64)
		l.checkPublicationID(p, id)

		// After a long partition, a peer publishes the testament of a session that goes on
		// publishing.
		if p.isTestament && l.orphanedByAnyPeer != nil && l.orphanedByAnyPeer(p.session, l.clock()) {
			continue
		}

		if p.oncePublisher == nil && t.number <= latest[t.sender] {
			l.reportViolation("order per pair",
				"session %v requests the events of %v and gets %v after number %d", s, of, t, latest[t.sender])
		}
		latest[t.sender] = t.number
		l.counters.EventsByAge++
	}
}

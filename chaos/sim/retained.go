package sim

import (
	"fmt"
	"slices"
	"time"
)

// Retained events: of each topic the latest by the hybrid clock comes with SUBSCRIBED to who asks for it, on whatever node, and whatever has
// become of the one where it was published.

const (
	// retainOf: one of so many publications is to be retained.
	retainOf = 12

	// topicOnce is published to once in a run, onceAfter its beginning: what is retained of it has to outlive its publisher's node, for nobody
	// will retain it anew.
	topicOnce = "t.once"
	onceAfter = 10 * time.Second

	// onceNodes is the largest cluster in which all nodes have to hand it out after the heal: it may take a grace for each of them until one
	// that knows of it is preferred to carry it on.
	onceNodes = 8

	ruleRetained = "the latest retained event for all"
)

// retainOnce publishes to topicOnce, as soon as somebody can.
func (c *crowd) retainOnce() {
	c.place.later(onceAfter, func() {
		if s := c.activeSession(); s != nil {
			s.publish(topicOnce, 0, publication{retain: true})
		} else if !c.stopped {
			c.retainOnce()
		}
	})
}

// retainable are the topics of which events are retained.
func retainable() []string { return append(slices.Clone(topics), topicOnce) }

// onRetained takes an event that came with SUBSCRIBED. What holds for all events has been looked at.
func (l *ledger) onRetained(s *session, sub *subscription, p *publication) {
	if !sub.getRetained || !p.retain || sub.retained[p.topic] != nil {
		l.broken(ruleRetained, "session %v gets %v (%s, to be retained: %v) for %v as a retained event (asked for: %v), after %v",
			s, p.tag, p.topic, p.retain, sub.pattern, sub.getRetained, sub.retained[p.topic])
		return
	}
	if sub.retained == nil {
		sub.retained = map[string]*publication{}
	}
	sub.retained[p.topic] = p
	l.count.RetainedSeen++
}

// checkRetained judges, at the end, what came with each SUBSCRIBED.
func (l *ledger) checkRetained() {
	if len(l.retained) == 0 {
		return
	}
	all := retainable()
	for _, s := range l.sessions {
		for _, sub := range s.everHeld {
			if !sub.getRetained || sub.since == 0 {
				continue
			}
			for _, topic := range all {
				if sub.matches(topic) {
					l.checkLatest(sub, topic)
				}
			}
		}
	}
}

// checkLatest: what came is not older than what the subscriber's node must have known.
func (l *ledger) checkLatest(sub *subscription, topic string) {
	until := sub.since + l.wait.settled
	got := sub.retained[topic]
	for _, p := range slices.Backward(l.retained[topic]) {
		if p == got {
			countIf(&l.count.RetainedJudged, l.learnt(p, sub.s.node, sub.asked))
			return
		}
		if !l.learnt(p, sub.s.node, sub.asked) {
			continue
		}
		if l.outdone(p, sub.s) {
			return
		}
		switch {
		case got == nil && (!ongoing(sub.over, until) || !ongoing(sub.leaving, until) || until > l.clock() || sub.s.stalledWithin(sub.since, until)):
		case l.crowded && (got == nil || l.learnt(got, p.s.node, p.at)):
			// It was refused or let go of. Who was cut off may since have brought an older one back.
			l.count.RetainedExcused++
			return
		case sub.asked-p.at < l.wait.recovered && l.late(p.s.node, sub.s.node, p.at, sub.asked):
			return // retransmissions may have delayed it without the link noticing
		case got == nil || l.learnt(got, p.s.node, p.at):
			l.broken(ruleRetained, "session %v, subscribed to %v at %v, is given %v of %s, and %v of node %d was retained at %v",
				sub.s, sub.pattern, time.Duration(sub.since), got, topic, p.tag, p.s.node, time.Duration(p.at))
		}
		l.count.RetainedJudged++
		return
	}
}

// outdone says that a session may have retained something itself that is later: it does not get its own, and that takes the place of all others.
func (l *ledger) outdone(p *publication, s *session) bool {
	return slices.ContainsFunc(l.retained[p.topic], func(own *publication) bool {
		return own.s == s && !own.includeMe && (own == p || !l.learnt(own, p.s.node, p.at))
	})
}

// learnt says that a node has known of a retained publication since before a time: nothing kept it from hearing, and it has not died since.
func (l *ledger) learnt(p *publication, node int, at int64) bool {
	heard := p.at + l.wait.visible
	return heard <= at && l.reached(p) && l.trouble(p.s.node, node, p.at-l.wait.recovered, heard) == calm && !l.died(node, p.at, at)
}

// checkSame: after the heal all nodes hand out the same. Where not every topic can have an event, a node that is still broken may carry one that takes
// the room of another, with those alone who reach it.
func (c *crowd) checkSame() {
	l := c.ledger
	if l.crowded && c.place.nodes() > len(c.healed) {
		return
	}
	for _, topic := range retainable() {
		if topic == topicOnce && c.place.nodes() > onceNodes {
			continue
		}
		var first *session
		var one *publication
		for _, s := range c.probes {
			if len(s.everHeld) == 0 || s.everHeld[0].since == 0 || s.state != sessionOpen {
				continue
			}
			got := s.everHeld[0].retained[topic]
			switch {
			case first == nil:
				first, one = s, got
			case got != one && !c.fresh(got) && !c.fresh(one):
				l.broken(ruleRetained, "of %s session %v is given %v, and session %v %v", topic, first, one, s, got)
			default:
				countIf(&l.count.RetainedSame, one != nil && got == one)
			}
		}
	}
}

// fresh says that not all of the healed nodes need have heard of a retained event: it is too new, or the node that carries it may still be broken,
// and then those alone hear of it who reach that node. Once its publisher's node has died any other may carry it.
func (c *crowd) fresh(p *publication) bool {
	if p == nil {
		return false
	}
	l, broken := c.ledger, c.place.nodes() > len(c.healed)
	return p.at+l.wait.visible > c.asked || !slices.Contains(c.healed, p.s.node) || broken && l.died(p.s.node, p.at, c.asked)
}

// String is how reports name the publication.
func (p *publication) String() string {
	if p == nil {
		return "nothing"
	}
	return fmt.Sprintf("%v of node %d at %v", p.tag, p.s.node, time.Duration(p.at))
}

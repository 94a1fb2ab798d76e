package continuity

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"kleeblatt/chaos/lab/figure"
)

const (
	// skew is how much earlier than a publication a notice about it may be stamped, because times
	// are rounded to milliseconds.
	skew = 5 * time.Millisecond
	// noticeLag is how long a client may hold a notice back after it has delivered later events:
	// until its resume has finished.
	noticeLag = 3 * time.Second
	// moveLag is how far the status "connected" can be from the moment when a client actually
	// switched sessions.
	moveLag = 5 * time.Second
)

// rule names the guarantee that a violation breaks.
type rule string

const (
	ruleDuplicate    rule = "duplicate"
	ruleOrder        rule = "reordering"
	ruleUnannounced  rule = "unannounced loss"
	ruleStray        rule = "event of another topic"
	ruleLoss         rule = "acknowledged event missing in a strict scene"
	ruleNotice       rule = "notice in a strict scene"
	ruleOnceFailed   rule = "once publication failed"
	ruleRepeatedCall rule = "call ran twice"
	ruleWrongResult  rule = "wrong result"
	ruleStalled      rule = "no recovery"
)

// noClient fills violation.publisher when no publisher is involved.
const noClient = -1

// violation is one observed breach of a guarantee.
type violation struct {
	rule              rule
	at                time.Duration
	client, publisher int
	text              string
}

// Tally counts events. Deliveries and losses count once for each subscription.
type Tally struct {
	Published   uint64 `json:"published"` // acknowledged, or received by a subscriber
	Received    uint64 `json:"received"`
	Missing     uint64 `json:"missing"`
	Announced   uint64 `json:"missing_and_announced"`
	Gone        uint64 `json:"gone_with_their_node"` // never acknowledged, and covered by a notice with complete: true
	Unannounced uint64 `json:"missing_and_unannounced"`
	Double      uint64 `json:"double"`
	Disorder    uint64 `json:"out_of_order"`
}

// findings is the result of an audit.
type findings struct {
	Tally
	notices    map[string]int // by reason
	violations []violation
}

// audit checks scenes that have ended, or the current one as if it ended now.
func (l *ledger) audit(scenes ...*scene) *findings {
	f := &findings{notices: map[string]int{}}
	f.Received = l.received
	for _, s := range scenes {
		for _, v := range l.found {
			if s.includes(v.at) {
				f.add(v)
			}
		}
		l.auditInversions(s, f)
		for _, a := range l.clients {
			auditNotices(s, a, f)
		}
		for _, from := range l.publishers {
			l.auditLosses(s, from, f)
		}
	}
	slices.SortStableFunc(f.violations, func(a, b violation) int { return cmp.Compare(a.at, b.at) })
	return f
}

func (f *findings) add(v violation) {
	switch v.rule {
	case ruleDuplicate:
		f.Double++
	case ruleOrder:
		f.Disorder++
	}
	f.violations = append(f.violations, v)
}

// auditInversions checks that a drain keeps the order of a publisher's sessions for subscribers
// that stay connected.
func (l *ledger) auditInversions(s *scene, f *findings) {
	if s.guarantee != guaranteeNoNotice {
		return
	}
	for _, x := range l.inversions {
		a := l.clients[x.client]
		sentAt := l.clients[x.publisher].publications[x.n].sentAt
		resumed := slices.ContainsFunc(a.history, func(e entry) bool {
			return e.Type == recordConnected && e.at >= sentAt && e.at <= x.at+moveLag
		})
		if s.includes(sentAt) && !resumed {
			f.add(violation{ruleOrder, x.at, x.client, x.publisher, fmt.Sprintf(
				"event %d on %v arrived after event %d of the publisher's next session, in a drain",
				x.n, a.Patterns[x.subscription], x.after)})
		}
	}
}

// auditNotices counts a client's gap notices, and checks them and its statuses against the promise
// of the scene.
func auditNotices(s *scene, a *account, f *findings) {
	for _, e := range a.history {
		if !s.includes(e.at) || (e.Type != recordGap && e.Type != recordConnected && e.Type != recordStatus) {
			continue
		}
		if e.Type == recordGap {
			f.notices[e.Reason]++
		}
		if (s.guarantee != guaranteeAnnounced && !e.Complete) ||
			(s.guarantee == guaranteeNoNotice && e.Type == recordGap) {
			f.add(violation{ruleNotice, e.at, a.Client, noClient, e.String()})
		}
	}
}

// auditLosses checks every event that a publisher sent during a scene against every subscription
// that it matches.
func (l *ledger) auditLosses(s *scene, from *account, f *findings) {
	var accepted []int
	for n := range from.publications {
		if p := &from.publications[n]; p.sent && p.sentAt >= s.began && p.sentAt < s.cutoff() && p.accepted() {
			accepted = append(accepted, n)
		}
	}
	f.Published += uint64(len(accepted))
	for _, a := range l.clients {
		for subscription := range a.Patterns {
			stream := &a.inbox(from).streams[subscription]
			lost := map[rule][]int{}
			for _, n := range accepted {
				if stream.wants(n) && !stream.events.Has(n) {
					if broken := f.countLoss(s, &from.publications[n], a.cover(s, subscription, from, n)); broken !=
						"" {
						lost[broken] = append(lost[broken], n)
					}
				}
			}
			for _, broken := range []rule{ruleUnannounced, ruleLoss} {
				if events := lost[broken]; len(events) > 0 {
					text := fmt.Sprintf("subscription %d (%v) lacks %s",
						subscription, a.Patterns[subscription], from.describe(events))
					f.add(violation{broken, from.publications[events[0]].sentAt, a.Client, from.Client, text})
				}
			}
		}
	}
}

// countLoss counts a missing event, and returns the rule that its loss breaks, if any.
func (f *findings) countLoss(s *scene, p *publication, notice *entry) rule {
	if notice != nil && notice.Complete {
		f.Gone++
		return ""
	}
	f.Missing++
	if notice == nil {
		f.Unannounced++
		return ruleUnannounced
	}
	f.Announced++
	if p.acked && s.guarantee != guaranteeAnnounced {
		return ruleLoss
	}
	return ""
}

// cover returns a gap notice that accounts for the loss of event n on a subscription, or nil.
func (a *account) cover(s *scene, subscription int, from *account, n int) *entry {
	p := &from.publications[n]
	holes := a.inbox(from).streams[subscription].holes
	hole := slices.IndexFunc(holes, func(h hole) bool { return h.after < n && n < h.before })
	for i := range a.history {
		e := &a.history[i]
		switch {
		case e.Type != recordGap || e.Subscription != subscription || !s.includes(e.at):
		case e.Complete && p.acked: // a crashed notice guarantees that all acknowledged events have arrived
		case hole >= 0 && e.at > holes[hole].closedAt+noticeLag:
		case e.at < p.sentAt-skew && !(e.Reason == "unreachable" && p.sentAt <= s.healed):
			// Only an unreachable notice also covers events that the node accepts
			// later in the same outage.
		case e.Node != "" && e.Reason != "out_of_order" && !from.mayHaveUsed(nodeOfName(e.Node), p):
			// out_of_order may name the node of the later event.
		default:
			return e
		}
	}
	return nil
}

// mayHaveUsed reports whether the publisher was connected to a node at some time while a
// publication was in flight.
func (a *account) mayHaveUsed(node int, p *publication) bool {
	// A publication without a response was sent in the session of that moment or, if that had
	// ended, in the next one.
	end := max(p.sentAt, p.doneAt) + moveLag
	current := unknownNode
	offline := false
	for _, e := range a.history {
		if e.Type == recordLost && e.at <= end {
			offline = true
		}
		if e.Type != recordConnected {
			continue
		}
		if e.at > end && !offline {
			break
		}
		if current == node && e.at >= p.sentAt-moveLag {
			return true
		}
		current = nodeOfURL(e.URL)
		offline = false
	}
	return current == node
}

// describe lists some events of a publisher for a report.
func (a *account) describe(events []int) string {
	one := func(n int) string {
		p := &a.publications[n]
		outcome := "not acknowledged"
		if p.acked {
			outcome = fmt.Sprint("acknowledged at ", figure.Short(p.doneAt))
		}
		return fmt.Sprintf("event %d (%s, sent at %v, %s, received by another subscription: %t)",
			n, a.Topics[n%len(a.Topics)], figure.Short(p.sentAt), outcome, p.received)
	}
	if len(events) == 1 {
		return one(events[0])
	}
	return fmt.Sprintf("%d events, from %s to %s", len(events), one(events[0]), one(events[len(events)-1]))
}

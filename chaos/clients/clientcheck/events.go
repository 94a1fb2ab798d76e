package clientcheck

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// A publication is the object of a publish command.
type publication struct {
	*command
	number int
	// The publisher's connections that have carried the first and the last attempt.
	firstConnection, lastConnection int

	isAcknowledged bool // a PUBLISHED has reached the publisher's connection
	reachedTwin    bool
}

// isAwaited reports whether the reply to a publication waits for its acknowledgement.
func (p *publication) isAwaited() bool { return p.option("acknowledge") != false }

// inFlight returns the period in which the publication may have been on its way to a node.
func (p *publication) inFlight() period {
	if p.repliedAt == 0 || !p.isAwaited() {
		return period{p.issuedAt, never}
	}
	return period{p.issuedAt, p.repliedAt}
}

// A handler is the object of a subscribe command.
type handler struct {
	*command
	deliveries    []delivery
	firstDelivery map[*publication]delivery
	// excusedUntil is the latest moment whose publications a gap notice covers.
	excusedUntil moment
	// twinExcusedUntil is like excusedUntil, for the publications that a twin has got.
	twinExcusedUntil moment
	relayedCount     int
	// subscriptionStarts are the moments at which the router granted the subscription, except in
	// planned moves.
	subscriptionStarts []moment
	followsRemoval     bool // see Checker.SubscriptionBegan
	hasIncompletePast  bool // the notice unreachable has preceded its past events
	// A handler that is resumed between its early response and its confirmation gets no_start.
	isEarly, wasResumedEarly bool
}

// A delivery is one call of a handler.
type delivery struct {
	handler            *handler
	publication        *publication
	at                 moment
	isPast, isRetained bool
	delay              time.Duration // since the publish command
}

func (h *handler) isKept() bool { return h.option("keep") != false }

func (h *handler) matches(topic string) bool {
	switch h.option("match") {
	case "prefix":
		return strings.HasPrefix(topic, h.topic())
	case "wildcard":
		return slices.EqualFunc(strings.Split(h.topic(), "."), strings.Split(topic, "."), func(want, got string) bool {
			return want == "" || want == got
		})
	}
	return topic == h.topic()
}

// receives reports whether a publication is for this handler.
func (h *handler) receives(p *publication) bool {
	return h.matches(p.topic()) && (p.client != h.client || p.option("exclude_me") == false)
}

func (c *Checker) recordDelivery(h *handler, event Fields) {
	if closing := h.client.closing; closing != nil && closing.repliedAt != 0 {
		c.violate("%s gets an event after its client has closed", h.name)
	}

	p := c.publicationOf(text(event["topic"]), argument(event, 0))
	if p == nil || p.topic() != event["topic"] || !h.receives(p) {
		c.violate("%s gets an event that was not published to it: %v", h.name, event)
		return
	}
	if dict(element(event["args"], 1))["$bytes"] != dict(element(p.fields["args"], 1))["$bytes"] {
		c.violate("%s gets the event %d with other bytes than were published", h.name, p.number)
	}

	d := delivery{
		handler:     h,
		publication: p,
		at:          c.now,
		isPast:      event["past"] == true,
		isRetained:  event["retained"] == true,
		delay:       c.clock - p.issuedTime,
	}
	followsLiveEvent := len(h.deliveries) > 0 && !h.deliveries[len(h.deliveries)-1].isPast
	if d.isPast && (followsLiveEvent || len(h.deliveries) >= integer(h.option("last"))) {
		c.violate("%s gets the unexpected past event %d", h.name, p.number)
	}
	if d.isRetained && h.option("get_retained") != true {
		c.violate("%s gets the unexpected retained event %d", h.name, p.number)
	}
	h.deliveries = append(h.deliveries, d)
	if !h.has(p) {
		h.firstDelivery[p] = d
	}
	p.reachedTwin = p.reachedTwin || h.isTwin()
	if topic := h.relayTopic(); topic != "" {
		c.publicationOf(topic, p.number)
	}
	if h.isKept() && !d.isPast {
		h.client.keptDeliveries = append(h.client.keptDeliveries, d)
	}
}

func (h *handler) has(p *publication) bool { return h.firstDelivery[p].at != 0 }

func (c *Checker) duplicates(h *handler) (found []string) {
	previous := map[*publication]delivery{}
	for i, d := range h.deliveries {
		first, isRepeated := previous[d.publication]
		if isRepeated && c.isOneSequence(first, d) && !c.isCorrection(h, i) && !h.mayHaveForgotten(d.publication) {
			found = append(found, fmt.Sprintf("%s gets the event %d twice", h.name, d.publication.number))
		}
		previous[d.publication] = d
	}
	return found
}

// maxKnownPublishers is the number of publishers whose retries a subscriber recognizes.
const maxKnownPublishers = 1024

// mayHaveForgotten reports whether a publication was retried before its acknowledgement, and the
// handler has had too many publishers to recognize that.
func (h *handler) mayHaveForgotten(p *publication) bool {
	if p.firstConnection == p.lastConnection {
		return false
	}

	publishers := map[*client]bool{}
	for _, d := range h.deliveries {
		publishers[d.publication.client] = true
	}
	return len(publishers) > maxKnownPublishers
}

// isCorrection reports whether a handler's delivery with the given index is a retained event that
// replaces another value. The handler has received that value last, or its client has published
// it, or has received it before the handler started.
func (c *Checker) isCorrection(h *handler, index int) bool {
	d := h.deliveries[index]
	isValue := func(p *publication) bool { return p.option("retain") == true && p.topic() == d.publication.topic() }
	if !d.isRetained {
		return false
	}

	for _, earlier := range slices.Backward(h.deliveries[:index]) {
		if earlier.publication == d.publication {
			break
		}
		if isValue(earlier.publication) {
			return true
		}
	}

	for _, p := range c.byNumber {
		if p != nil && p != d.publication && p.client == h.client && isValue(p) && p.option("exclude_me") != false {
			return true
		}
	}
	return h.correctsEarlierHandlers(index)
}

// correctsEarlierHandlers reports whether the delivery with the given index repeats the handler's
// first value of its topic, and the session's last live value was another one. The router cannot
// tell which of a session's handlers have seen that.
func (h *handler) correctsEarlierHandlers(index int) bool {
	d := h.deliveries[index]
	hasTopic := func(other delivery) bool { return other.publication.topic() == d.publication.topic() }

	first := slices.IndexFunc(h.deliveries, hasTopic)
	if slices.ContainsFunc(h.deliveries[first+1:index], hasTopic) {
		return false
	}

	for _, received := range slices.Backward(h.client.receivedValues) {
		if hasTopic(received) && received.at < h.deliveries[first].at {
			return received.publication != d.publication
		}
	}
	return false
}

// isOneSequence reports whether the guarantees against duplicates and reordering span two
// deliveries. Without keep they end with the session, except that a planned move preserves them for
// events that were not retried.
func (c *Checker) isOneSequence(first, second delivery) bool {
	h := second.handler
	if h.isKept() {
		return true
	}

	p := second.publication
	// The adapter can print the first delivery after its connection has ended, so the period starts
	// with the publication.
	between := period{first.publication.issuedAt, second.at}
	isRetried := p.firstConnection != p.lastConnection
	if isRetried {
		// A session that began after the first attempt gets the retry, and holds it back while the
		// old one delivers later events.
		between.from = min(between.from, p.issuedAt)
	}
	if !between.containsAny(h.client.sessionChanges) {
		return true
	}
	return c.isUndisturbed(h.client, between) && !isRetried
}

// mustPrecede reports whether a handler that gets both publications must get a first.
func (c *Checker) mustPrecede(h *handler, a, b *publication) bool {
	if a.client != b.client || a.issuedAt >= b.issuedAt {
		return false
	}

	if a.client.isBackend() {
		mayChangeSides := c.lacksMajority && slices.ContainsFunc(c.outages, a.inFlight().overlaps)
		return a.succeeded && !mayChangeSides && !slices.ContainsFunc(c.cuts, a.inFlight().overlaps)
	}

	// A retry of b takes another route, on which it can overtake a, like any later publication.
	hasOneRoute := a.lastConnection == b.firstConnection && b.firstConnection == b.lastConnection
	return hasOneRoute || (h.isKept() && a.isOnce())
}

// reorderings returns a line for each event that follows a later one of its publisher.
func (c *Checker) reorderings(deliveries []delivery) (found []string) {
	latest := map[*client]moment{} // of each publisher's events so far
	for i, d := range deliveries {
		if p := d.publication; p.issuedAt >= latest[p.client] {
			latest[p.client] = p.issuedAt
			continue
		}

		for _, earlier := range slices.Backward(deliveries[:i]) {
			if c.isOutsideOrder(earlier, d) || fillsIncompletePast(earlier, d) {
				continue
			}

			if c.mustPrecede(d.handler, d.publication, earlier.publication) && c.isOneSequence(earlier, d) {
				found = append(found, fmt.Sprintf("%s gets the event %d after %s got %d",
					d.handler.name, d.publication.number, earlier.handler.name, earlier.publication.number))
				break
			}
		}
	}
	return found
}

// isOutsideOrder reports whether one of two deliveries is a retained event that has no order with
// the other. It has one within a handler's topic. After a fault, that needs keep and once, and ends
// with a notice.
func (c *Checker) isOutsideOrder(first, second delivery) bool {
	if !first.isRetained && !second.isRetained {
		return false
	}

	h := second.handler
	isSameValue := first.handler == h && first.publication.topic() == second.publication.topic()
	if !isSameValue {
		return true
	}

	followsNotice := h.excusedUntil >= first.at
	if h.isKept() && second.publication.isOnce() && !followsNotice {
		return false
	}
	return !c.isUndisturbed(h.client, period{second.publication.issuedAt, second.at})
}

// fillsIncompletePast reports whether an ordinary handler gets a live event after a past that was
// reported as incomplete. The router hides only the events of that past, because an earlier handler
// may need the others. See "Past and live events" in internal/cluster/pertopic/doc.go.
func fillsIncompletePast(past, live delivery) bool {
	h := live.handler
	return past.isPast && !live.isPast && h.hasIncompletePast && !h.isKept()
}

func (c *Checker) missingEvents(h *handler) (found []string) {
	if h.isTwin() {
		return nil
	}

	candidates := c.publications
	if h.option("match") == nil {
		candidates = c.byTopic[h.topic()]
	}

	var missing, missingBesideTwin []int
	var latest *publication
	for _, p := range candidates {
		if !h.receives(p) {
			continue
		}

		latest = p
		switch {
		case h.has(p) || !c.isRequired(h, p) || c.hasNewerValue(h, p):
		case c.isOwedLikeTwin(h, p):
			missingBesideTwin = append(missingBesideTwin, p.number)
		default:
			missing = append(missing, p.number)
		}
	}

	if len(missing) > 0 {
		found = append(found, fmt.Sprintf("%s lacks the events %s", h.name, abridged(missing)))
	}
	if len(missingBesideTwin) > 0 {
		found = append(found, fmt.Sprintf("%s lacks the events %s, which a twin without keep has got",
			h.name, abridged(missingBesideTwin)))
	}
	if h.isOpen() && latest != nil && latest.isAccepted() && !h.has(latest) && latest.issuedAt > h.excusedUntil {
		isRetained := latest.option("retain") == true && h.option("get_retained") == true
		if isRetained || (c.faultsEndedAt != 0 && latest.issuedAt > c.faultsEndedAt) {
			found = append(found, fmt.Sprintf("%s lacks the latest event, %d", h.name, latest.number))
		}
	}
	return found
}

// hasNewerValue reports whether a handler with get_retained skips a publication as outdated. It has
// got a later one as the retained event, or an earlier one whose retry has followed the publication.
// A later one can also overtake it in an outage, unless the two have an order.
func (c *Checker) hasNewerValue(h *handler, p *publication) bool {
	return h.option("get_retained") == true && slices.ContainsFunc(h.deliveries, func(d delivery) bool {
		value := d.publication
		if value.topic() != p.topic() {
			return false
		}
		if value.issuedAt > p.issuedAt {
			isDelayed := slices.ContainsFunc(c.outages, period{p.issuedAt, value.issuedAt}.overlaps)
			return d.isRetained || (isDelayed && !c.mustPrecede(h, p, value))
		}
		return value.lastConnection > p.firstConnection
	})
}

func abridged(numbers []int) string {
	const maxShown = 20
	if len(numbers) <= maxShown {
		return fmt.Sprint(numbers)
	}
	return fmt.Sprintf("%v and %d more", numbers[:maxShown], len(numbers)-maxShown)
}

// isRequired reports whether a publication to a handler's topic has to arrive. That needs evidence
// that the handler had started before it, and had not ended when it was due.
func (c *Checker) isRequired(h *handler, p *publication) bool {
	if (!p.isAccepted() || p.issuedAt <= h.excusedUntil) && !c.isOwedLikeTwin(h, p) {
		return false
	}

	var active period
	isConfirmed := func(at moment) bool { return h.succeeded && h.repliedAt < at }
	// An ordinary subscription reaches the other nodes after its confirmation, unless it has a
	// barrier. Until then, a pattern gets only the topics that have other subscribers on its node,
	// so an event is evidence only for its topic.
	startsEverywhere := h.isKept() || h.option("x_barrier") != nil
	if isConfirmed(p.issuedAt) && startsEverywhere {
		active.from = h.issuedAt
	}
	if h.isOpen() {
		active.to = c.now
	}
	if h.isKept() && active.from != 0 && active.to != 0 {
		return true
	}

	// An event that was in transit when the subscription was restored is no evidence, because it
	// was sent for another subscriber.
	provesRoute := func(d delivery) bool {
		// the event may have taken the route of a subscriber that has just left
		if h.followsRemoval && p.issuedAt < d.at {
			return false
		}
		return d.publication.topic() == p.topic() &&
			!period{d.publication.issuedAt, d.at}.containsAny(h.subscriptionStarts)
	}
	for _, d := range h.deliveries {
		switch other := d.publication; {
		case d.isRetained:
		case c.mustPrecede(h, other, p) && d.isPast:
			active.from = max(active.from, h.issuedAt)
		case c.mustPrecede(h, other, p) && isConfirmed(other.issuedAt) && (startsEverywhere || provesRoute(d)):
			active.from = max(active.from, other.issuedAt)
		case c.mustPrecede(h, p, other) && (active.to == 0 || d.at < active.to):
			active.to = d.at
		}
	}
	if active.from == 0 || active.to == 0 {
		return false
	}
	return h.isKept() || (c.isUndisturbed(h.client, active) && !c.mayShareEviction(h, active))
}

// mayShareEviction reports whether an ordinary handler may have depended on a replay from small
// buffers, because a kept handler has made its subscription a kept one.
func (c *Checker) mayShareEviction(h *handler, active period) bool {
	if !slices.Contains(c.notices.Always, "evicted") || !active.containsAny(h.client.sessionChanges) {
		return false
	}

	return slices.ContainsFunc(h.client.handlersByTopic[h.topic()], func(other *handler) bool {
		return other.isKept() && other.issuedAt < active.to && (other.endedAt == 0 || other.endedAt > h.issuedAt)
	})
}

// Deliveries returns the number of events that handlers have got, and how many of them had to
// arrive.
func (c *Checker) Deliveries() (all, required int) {
	for _, cmd := range c.commands {
		if cmd.handler == nil || cmd.handler.isTwin() {
			continue
		}
		for p := range cmd.handler.firstDelivery {
			all++
			if c.isRequired(cmd.handler, p) {
				required++
			}
		}
	}
	return all, required
}

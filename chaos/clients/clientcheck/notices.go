package clientcheck

import (
	"cmp"
	"slices"
)

func (c *Checker) recordNotice(h *handler, gap Fields) {
	reason := text(gap["reason"])
	if !c.explainsNotice(h, reason) {
		c.violate("%s gets the notice %s, which no fault explains", h.name, reason)
	}

	if reason == "unreachable" && len(h.deliveries) == 0 {
		h.hasIncompletePast = true
	}

	// The application reloads its state on a notice, so the notice covers nothing that is published
	// later.
	if gap["complete"] != true {
		h.excusedUntil = c.now
	}
	if c.differsFromTwin(h, reason) {
		h.twinExcusedUntil = c.now
	}
}

// explainsNotice reports whether the manual allows a notice after the faults so far.
func (c *Checker) explainsNotice(h *handler, reason string) bool {
	followsFault := c.firstNodeFault != 0 && (h.repliedAt == 0 || h.repliedAt > c.firstNodeFault)
	if slices.Contains(c.notices.Always, reason) || (followsFault && slices.Contains(c.notices.AfterFault, reason)) {
		return true
	}
	switch reason {
	case "no_start":
		// A client's handlers of one topic share a subscription, and thus its notices.
		return slices.ContainsFunc(h.client.handlersByTopic[h.topic()], func(other *handler) bool {
			sharesStart := h.issuedAt < cmp.Or(other.repliedAt, never)
			return sharesStart && (other.wasResumedEarly || c.lacksEarlyEventOfMovedPublisher(other))
		})
	case "unreachable":
		precedesPast := followsFault && h.option("last") != nil && len(h.deliveries) == 0 && len(c.outages) > 0
		return precedesPast || c.sharesIncompletePast(h)
	case "out_of_order":
		hasIncompletePast := c.sharesIncompletePast(h)
		return slices.ContainsFunc(c.publications, func(p *publication) bool {
			if !p.isOnce() || !h.matches(p.topic()) {
				return false
			}
			if h.has(p) {
				return hasIncompletePast && p.firstConnection != p.lastConnection
			}
			return hasIncompletePast
		})
	}
	return false
}

// lacksEarlyEventOfMovedPublisher reports whether a handler has missed an event between its early
// response and its confirmation, from a publisher that has changed its connection. Such an event may
// have to wait for earlier ones, but is in no replay buffer yet.
func (c *Checker) lacksEarlyEventOfMovedPublisher(h *handler) bool {
	start := period{h.issuedAt, cmp.Or(h.repliedAt, never)}
	return h.isEarly && slices.ContainsFunc(c.publications, func(p *publication) bool {
		return p.isOnce() && p.lastConnection > 1 && h.matches(p.topic()) && !h.has(p) && start.overlaps(p.inFlight())
	})
}

// sharesIncompletePast reports whether a kept handler's client has read the past of its topic
// during an outage. A client's handlers of one topic share a subscription at the router, and thus
// its notices. See "Past and live events" in internal/cluster/pertopic/doc.go.
func (c *Checker) sharesIncompletePast(h *handler) bool {
	return h.isKept() && slices.ContainsFunc(c.commands, func(other *command) bool {
		read := period{other.issuedAt, cmp.Or(other.repliedAt, never)}
		return other.client == h.client && other.option("last") != nil && other.topic() == h.topic() &&
			slices.ContainsFunc(c.outages, read.overlaps)
	})
}

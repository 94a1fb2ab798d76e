package clientcheck

// isTwin reports whether a handler without keep shows what the kept ones must get at least.
func (h *handler) isTwin() bool { return h.fields["twin"] == true }

// isOwedLikeTwin reports whether a kept handler must get a publication because a twin has got it.
// That does not depend on an acknowledgement or on most notices.
func (c *Checker) isOwedLikeTwin(h *handler, p *publication) bool {
	if !p.reachedTwin || !h.isKept() || !h.succeeded || p.issuedAt <= max(h.repliedAt, h.twinExcusedUntil) {
		return false
	}

	// A node can fail after it has forwarded the event only to the twin's node.
	return p.isAccepted() || len(c.outages) == 0
}

// differsFromTwin reports whether a gap notice may cover events that a twin has got. A twin has
// subscribed before any fault, stays connected, and accepts events in any order.
func (c *Checker) differsFromTwin(h *handler, reason string) bool {
	switch reason {
	case "no_start", "out_of_order":
		return true
	case "evicted":
		// The runner announces drains of nodes that stay, so its planned moves need a replay too.
		return period{h.issuedAt, c.now}.containsAny(h.client.sessionChanges)
	}
	return false
}

package clientcheck

import "fmt"

// isAccepted reports whether the application may rely on a publication. One that was only reported
// as sent counts unless closing its client has failed.
func (p *publication) isAccepted() bool {
	closing := p.client.closing
	return p.succeeded && (p.isAwaited() || closing == nil || closing.succeeded)
}

// Acknowledged records that a PUBLISHED has reached the publisher's connection.
func (c *Checker) Acknowledged(topic string, number int) {
	c.publicationOf(topic, number).isAcknowledged = true
}

// checkAcknowledged checks a successful flush or close of a client.
func (c *Checker) checkAcknowledged(cmd *command) {
	var pending []int
	for _, p := range cmd.client.publications {
		if p.succeeded && p.repliedAt < cmd.issuedAt && !p.isAwaited() && !p.isAcknowledged {
			pending = append(pending, p.number)
		}
	}

	if len(pending) > 0 {
		c.violate("%s succeeds before the publications %s have been acknowledged", cmd.name, abridged(pending))
	}
}

// A relay is a client whose handlers publish their events to another topic.
type relay struct {
	client   *client
	byNumber map[int]*publication
}

// relayTopic returns the topic to which a handler publishes, or "".
func (h *handler) relayTopic() string { return text(dict(h.fields["relay"])["topic"]) }

// publicationOf returns the publication of a message or an event, or nil. A relay's publication has
// no command, so it begins when it is first mentioned.
func (c *Checker) publicationOf(topic string, number int) *publication {
	r := c.relays[topic]
	source := c.byNumber[number]
	if r == nil || source == nil {
		return source
	}

	if r.byNumber[number] == nil {
		// The client retries it for as long as it takes, whether or not the handler waits.
		fields := Fields{"topic": topic, "args": source.fields["args"], "options": Fields{"acknowledge": false}}
		r.byNumber[number] = c.addPublication(&command{fields: fields, client: r.client, issuedAt: c.tick()})
	}
	return r.byNumber[number]
}

// recordRelayed records the outcome of a handler's publication or call.
func (c *Checker) recordRelayed(h *handler, outcome Fields) {
	number := argument(outcome, 0)
	uri := text(dict(outcome["error"])["uri"])
	isCall := h.relayTopic() == ""
	h.relayedCount++

	switch {
	case uri != "":
		if h.client.closing == nil && !(isCall && isLostCall(uri)) {
			c.violate("%s fails to relay the event %d with %s", h.name, number, uri)
		}
	case !isCall:
		p := c.publicationOf(h.relayTopic(), number)
		p.succeeded = true
		p.repliedAt = c.now
	case c.invocations[number] == 0:
		c.violate("%s has a result for the event %d, which no callee has got", h.name, number)
	}
}

// isLostCall reports whether a fault of the caller, the callee or a node explains a call's error.
func isLostCall(uri string) bool {
	switch uri {
	case "kleeblatt.error.may_have_run", "wamp.error.canceled", "wamp.error.network_failure",
		"wamp.error.no_such_procedure", "wamp.error.no_available_callee", "wamp.error.unavailable":
		return true
	}
	return false
}

// unfinishedRelays returns a line if a handler still waits for its publication or call.
func (h *handler) unfinishedRelays() []string {
	if h.fields["relay"] == nil || !h.isOpen() || h.relayedCount == len(h.deliveries) {
		return nil
	}
	return []string{fmt.Sprintf("%s has finished %d of its %d events", h.name, h.relayedCount, len(h.deliveries))}
}

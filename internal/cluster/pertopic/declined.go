package pertopic

import "slices"

// A peer whose budget evicts a new event on arrival does not confirm it. Its response names the
// topic, and the timestamp up to which it lacks the pushed events. The acknowledgement then waits
// for the other replica, or for one further peer.

// appendEvictedOnArrival appends a section for each topic of a push of which this node has evicted
// some pushed event.
func (h *Histories) appendEvictedOnArrival(response []byte, pushed []topicSection) []byte {
	for _, s := range pushed {
		t := h.store.Get(s.Key)
		m := h.dropSummaryOf(s.Key, t)
		if m == nil {
			continue
		}

		for _, r := range slices.Backward(s.records) {
			// The mark alone does not show that the event is gone, because it may come from another
			// copy.
			if r.Stamp <= m.evictedUpToTimestamp && (t == nil || t.indexOf(r.Key) < 0) {
				evicted := &dropSummary{Bounds: Bounds{evictedUpToTimestamp: r.Stamp}}
				response = appendSection(response, topicSection{Key: s.Key, dropSummary: evicted})
				break
			}
		}
	}
	return response
}

// appendRefusal appends a section that reports all pushed events of a topic as evicted. The sender
// of a plain push knows no other way to decline them.
func appendRefusal(response []byte, pushed topicSection) []byte {
	m := new(dropSummary)
	if n := len(pushed.records); n > 0 {
		m.evictedUpToTimestamp = pushed.records[n-1].Stamp
	}
	return appendSection(response, topicSection{Key: pushed.Key, dropSummary: m})
}

// excludeEvictedEvents removes the events that k has evicted on arrival from the ranges that its
// response to p confirms.
func (h *Histories) excludeEvictedEvents(k *replica, p *pushRequest, evicted []topicSection) {
	if len(evicted) == 0 {
		return
	}

	evictedUpTo := make(map[Key]int64, len(evicted))
	for _, s := range evicted {
		if s.dropSummary != nil {
			evictedUpTo[s.Key] = s.dropSummary.evictedUpToTimestamp
		}
	}

	for i := range p.topicRanges {
		s := &p.topicRanges[i]
		upTo, ok := evictedUpTo[s.topic.Key()]
		if !ok {
			continue
		}

		for a := range h.pendingAcks.acksIn(sentRange{s.topic, s.fromTimestamp, upTo + 1}, p.lastAckSerial) {
			a.declinedBy = append(a.declinedBy, k)
			h.pendingAcks.sendToFallbackReplica(a)
		}
		s.fromTimestamp = upTo + 1
		h.skip(s.topic, k)
	}
}

package pertopic

import (
	"maps"
	"slices"
)

// maxIdleBacklogTopics bounds the memory of an empty backlog, which frees its queue and map if they
// have held more topics than this.
const maxIdleBacklogTopics = 128

// topicBacklog holds the topics whose events a peer has yet to confirm. Each topic is queued at
// most once, so the backlog cannot outgrow the store.
type topicBacklog struct {
	queue          []*Topic
	unsentSince    map[*Topic]int64 // for each queued topic, the timestamp from which its events have to be sent
	peakTopicCount int              // the largest number of topics that unsentSince has held
	pruneThreshold int
	inFlight       []*pushRequest
	inFlightBytes  int // the total size of the requests in inFlight

	silentCheckCount int // the number of checks by skipIfStalled since the last response
}

// pushRequest is a request that sends a peer the events of some topics, or offers it their digests
// (offer.go).
type pushRequest struct {
	topicRanges   []sentRange
	bytes         int
	lastAckSerial uint64 // the sequence number of the latest ack when the request was sent
}

// sentRange is the part of a topic that a push contains.
type sentRange struct {
	topic                          *Topic
	fromTimestamp, beforeTimestamp int64 // the events' timestamps are in [fromTimestamp, beforeTimestamp)
}

func (b *topicBacklog) isEmpty() bool { return len(b.queue)+len(b.inFlight) == 0 }

// add queues the events of t whose timestamps are at or after the parameter from.
func (b *topicBacklog) add(t *Topic, from int64) {
	if earlier, queued := b.unsentSince[t]; queued {
		b.unsentSince[t] = min(earlier, from)
		return
	}

	// The queue of a silent peer would otherwise keep removed topics alive. Doubling the threshold
	// keeps the total cost linear.
	if len(b.queue) > b.pruneThreshold {
		b.queue = slices.DeleteFunc(b.queue, (*Topic).IsRemoved)
		maps.DeleteFunc(b.unsentSince, func(t *Topic, _ int64) bool { return t.IsRemoved() })
		b.pruneThreshold = 2*len(b.queue) + maxTopicsPerScan
	}
	if b.unsentSince == nil {
		b.unsentSince = map[*Topic]int64{}
	}

	b.queue = append(b.queue, t)
	b.unsentSince[t] = from
	b.peakTopicCount = max(b.peakTopicCount, len(b.queue))
	t.pendingSendCount++
}

// removeFirstTopic removes the first topic from the queue. It does not decrement the topic's
// pendingSendCount, because the topic is now in flight.
func (b *topicBacklog) removeFirstTopic() {
	delete(b.unsentSince, b.queue[0])
	b.queue[0] = nil
	b.queue = b.queue[1:]
	if len(b.queue) == 0 && b.peakTopicCount > maxIdleBacklogTopics {
		b.queue = nil
		b.unsentSince = nil
		b.peakTopicCount = 0
	}
}

// addInFlight records that a push is in flight.
func (b *topicBacklog) addInFlight(p *pushRequest, bytes int) {
	p.bytes = bytes
	b.inFlightBytes += bytes
	b.inFlight = append(b.inFlight, p)
}

// clear empties the queue.
func (b *topicBacklog) clear() {
	for _, t := range b.queue {
		t.pendingSendCount--
	}
	b.queue = nil
	b.unsentSince = nil
}

// lowerToUnconfirmed lowers the timestamp of each topic in since to the one from which its events
// are unconfirmed. It ignores the topics that skip the backlog's peer k, which may be nil.
func (b *topicBacklog) lowerToUnconfirmed(k *replica, since map[*Topic]int64) {
	if b.isEmpty() {
		return
	}

	for t, known := range since {
		if from, queued := b.unsentSince[t]; queued && from < known && !t.skips(k) {
			since[t] = from
		}
	}

	for _, p := range b.inFlight {
		for _, s := range p.topicRanges {
			if known, ok := since[s.topic]; ok && s.fromTimestamp < known && !s.topic.skips(k) {
				since[s.topic] = s.fromTimestamp
			}
		}
	}
}

// unconfirmedTopics yields the queued topics and those in flight, each with the timestamp from
// which its events are unconfirmed.
func (b *topicBacklog) unconfirmedTopics(yield func(*Topic, int64) bool) {
	for _, t := range b.queue {
		if !yield(t, b.unsentSince[t]) {
			return
		}
	}
	for _, p := range b.inFlight {
		for _, s := range p.topicRanges {
			if !yield(s.topic, s.fromTimestamp) {
				return
			}
		}
	}
}

// containsFunc reports whether matches returns true for one of the unconfirmedTopics.
func (b *topicBacklog) containsFunc(matches func(t *Topic, from int64) bool) bool {
	for t, from := range b.unconfirmedTopics {
		if matches(t, from) {
			return true
		}
	}
	return false
}

// topics returns a copy of the unconfirmedTopics, for a caller that may change the backlog.
func (b *topicBacklog) topics() (topics []*Topic) {
	for t := range b.unconfirmedTopics {
		topics = append(topics, t)
	}
	return topics
}

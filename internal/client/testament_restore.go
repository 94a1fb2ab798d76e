package client

import (
	"slices"

	"kleeblatt/internal/wamp/codec"
)

// After a loss, the client adds its testaments again, and then repeats the last retained value on
// each of their topics. An application may also add them again itself, so its next testament for a
// topic takes the place of a restored one.

// retainedValue is a retained publication of the application.
type retainedValue struct {
	topic   string
	payload codec.Payload
	options *codec.PublishOptions
	epoch   UserEpoch
}

// testamentMemory is what the client keeps for its testaments between two sessions. It is guarded
// by Client.mu.
type testamentMemory struct {
	latestSession *session       // has the testaments, even after it has ended
	lastValue     *retainedValue // for a testament that is added after its topic's value
	formers       []*session     // the latest former sessions that had testaments, even after they have ended
}

// recordValue is called before a retained publication is sent.
func (c *Client) recordValue(topic string, payload codec.Payload, options *codec.PublishOptions) {
	value := &retainedValue{topic, payload, options, c.UserEpoch()}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.testaments.lastValue = value
	if s := c.testaments.latestSession; s != nil {
		for _, t := range s.testaments {
			if t.topic == topic {
				t.value = value
			}
		}
	}
}

// inheritTestaments restores the testaments of the previous session in s, if that was lost. The
// caller holds c.mu.
func (c *Client) inheritTestaments(s *session) {
	lost := c.testaments.latestSession
	c.testaments.latestSession = s
	if lost == nil || lost.isInPlannedMove() || lost.userEpoch != s.userEpoch {
		return
	}
	if len(lost.testaments) == 0 && len(c.testaments.formers) == 0 {
		return
	}

	s.testaments = slices.Clone(lost.testaments)
	for _, t := range s.testaments {
		t.isRestored = true
	}

	m := s.copyTestaments(s.testaments)
	c.goroutines.Go(func() {
		m.awaitCopies(c.ctx)
		s.repeatValues()
		s.replaceFormerSessions()
	})
}

// repeatValues publishes the last values on the topics of the session's testaments again.
func (s *session) repeatValues() {
	c := s.client
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.isLost() { // the next session repeats them
		return
	}

	var repeated []*retainedValue
	for _, t := range s.testaments {
		if t.value != nil && !slices.Contains(repeated, t.value) {
			repeated = append(repeated, t.value)
			s.repeatValue(t.value)
		}
	}
	c.sendDuePublications(false)
}

// repeatValue queues a publication with Once, and reports its failure as Refused. The caller holds
// client.mu, so a later value cannot overtake it.
func (s *session) repeatValue(v *retainedValue) {
	c := s.client
	options := *v.options
	options.Acknowledge = true
	reportFailure := func(_ uint64, err error) {
		if err != nil && c.checkOpen() == nil {
			c.goroutines.Go(func() { c.notify(Notice{Kind: Refused, Name: v.topic, URL: s.url, Err: err}) })
		}
	}

	message := publishMessage{topic: v.topic, payload: v.payload, options: &options, serializer: s.serializer}
	err := c.enqueuePublication(&publication{publishMessage: message, retries: true, onDone: reportFailure}, false)
	reportFailure(0, err)
}

// claimEqualTestament reports whether s has restored a testament that is equal to t, which then
// counts as t. The caller holds client.mu.
func (s *session) claimEqualTestament(t *testament) bool {
	i := slices.IndexFunc(s.testaments, func(o *testament) bool { return o.isRestored && o.equals(s.serializer, t) })
	if i >= 0 {
		s.testaments[i].isRestored = false
	}
	return i >= 0
}

// recordTestament records a testament that is about to be sent, in place of a restored one for its
// topic. The caller holds client.mu and s.writer.
func (s *session) recordTestament(t *testament) {
	last := s.client.testaments.lastValue
	if last != nil && last.topic == t.topic && last.epoch == s.userEpoch {
		t.value = last
	} else if i := slices.IndexFunc(s.testaments, func(o *testament) bool { return o.topic == t.topic }); i >= 0 {
		t.value = s.testaments[i].value
	}
	s.testaments = append(s.testaments, t)

	i := slices.IndexFunc(s.testaments, func(o *testament) bool { return o.isRestored && o.topic == t.topic })
	if i < 0 {
		return
	}

	// The router can only flush a whole scope, so the others are added again. These requests follow
	// the one for t.
	scope := s.testaments[i].scope
	s.testaments = slices.Delete(s.testaments, i, i+1)
	s.enqueueFlush(scope, ignoreResponse)
	s.copyTestaments(slices.DeleteFunc(slices.Clone(s.testaments), func(o *testament) bool { return o.scope != scope }))
}

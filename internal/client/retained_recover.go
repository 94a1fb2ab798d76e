package client

import (
	"kleeblatt/internal/wamp/codec"
)

// This file requests the retained events again for handlers that may have missed a value. They can
// overtake live events, which the handlers then skip by their versions (retained.go).
//
// In the end, the client lists the values that the new session has not confirmed. The router knows
// which of them are gone or lost.

// missingPerRequest is the number of topics in one x_missing, which has to fit a small limit on
// messages.
const missingPerRequest = 64

// repeatSubscribe sends SUBSCRIBE again without requesting the retained events, and calls done with
// client.mu held. The router responds only after the last retained event of an earlier request.
// missing is the option x_missing. The caller holds client.mu.
func (s *session) repeatSubscribe(sub *Subscription, missing []string, done func(error)) {
	c := s.client
	opt := codec.SubscribeOptions{
		Match:                sub.match,
		Missing:              missing,
		NewestIntervalMillis: c.shortestNewestIntervalMillis(sub),
		ExtraOptions:         sub.customOptions.passthrough,
	}

	s.enqueueRequest(func(_ *codec.Message, err error) bool {
		c.mu.Lock()
		defer c.unlockAndRunDeferred()
		done(err)
		return true
	}, func(dst []byte, request uint64) []byte {
		return codec.AppendSubscribeWithOptions(dst, s.serializer, request, &opt, sub.topic)
	})
}

// markStale records that the handlers of a subscription id may have missed a value, and requests
// the retained events for those that want them. The caller holds client.mu.
func (s *session) markStale(id uint64) {
	handlers := s.handlersOf(id)
	for _, sub := range handlers {
		sub.isStale = sub.retainedFilter != nil
	}
	for _, sub := range handlers {
		s.recoverRetained(sub)
	}
}

func (s *session) handlersOf(id uint64) []*Subscription {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.subscriptionsByID[id]
}

// mayRecoverIn reports whether s is to request the retained events for the subscription now. During
// a resume or a handover, they would be newer than some events of the replay, or older than some of
// the old session. The caller holds client.mu.
func (sub *Subscription) mayRecoverIn(s *session) bool {
	return sub.isStale && sub.isDeliveredBy(s)
}

func (sub *Subscription) isDeliveredBy(s *session) bool {
	return sub.takenOverBy == s && !sub.isRemoved && sub.client.activeSession == s
}

// recoverRetained requests the retained events if the subscription is stale. One request covers all
// handlers of the topic, and all gaps before its response. The caller holds client.mu.
func (s *session) recoverRetained(sub *Subscription) {
	c := s.client
	id := sub.id
	if !sub.isDeliveredBy(s) || s.recoveringRetained[id] {
		return
	}
	if !sub.isStale {
		s.checkMissing(sub)
		return
	}

	if s.recoveringRetained == nil {
		s.recoveringRetained = map[uint64]bool{}
	}
	s.recoveringRetained[id] = true

	opt := codec.SubscribeOptions{
		Match:                sub.match,
		GetRetained:          true,
		Corrections:          true,
		NewestIntervalMillis: c.shortestNewestIntervalMillis(sub),
		ExtraOptions:         sub.customOptions.passthrough,
	}
	s.enqueueRequest(func(_ *codec.Message, err error) bool {
		if mayRetryRestore(err) {
			s.retryWithBackoff(&sub.consecutiveRefusals, maxBackoff, func() {
				c.mu.Lock()
				defer c.unlockAndRunDeferred()
				s.continueRecovery(id)
			})
			return true
		}
		if err == nil {
			s.endEarlierRetained(id)
		}

		c.mu.Lock()
		defer c.unlockAndRunDeferred()
		if err == nil {
			s.onRetainedRecovered(sub, id)
		} else {
			delete(s.recoveringRetained, id)
		}
		return true
	}, func(dst []byte, request uint64) []byte {
		return codec.AppendSubscribeWithOptions(dst, s.serializer, request, &opt, sub.topic)
	})
}

// onRetainedRecovered handles the SUBSCRIBED of a request that recoverRetained has sent for sub.
// The caller holds client.mu.
func (s *session) onRetainedRecovered(sub *Subscription, id uint64) {
	// The router may have granted the request after an UNSUBSCRIBE that followed it.
	if sub.isRemoved {
		s.releaseSubscription(sub)
	}

	for _, o := range s.handlersOf(id) {
		if o.mayRecoverIn(s) {
			o.isStale = false
			o.retainedFilter.expectRetained(s)
		}
	}
	s.continueRecovery(id)
}

// continueRecovery ends a subscription's request, and sends the next one if a handler is stale. The
// caller holds client.mu.
func (s *session) continueRecovery(id uint64) {
	delete(s.recoveringRetained, id)
	for _, sub := range s.handlersOf(id) {
		s.recoverRetained(sub)
	}
}

// checkMissing waits for the retained events that are on their way, and then reports the values
// that they have not confirmed. The caller holds client.mu.
func (s *session) checkMissing(sub *Subscription) {
	if len(sub.retainedFilter.missingIn(s)) > 0 {
		s.reportMissing(sub, nil, func() {
			if missing := sub.retainedFilter.missingIn(s); len(missing) > 0 {
				s.reportAllMissing(sub, missing)
			}
		})
	}
}

func (s *session) reportAllMissing(sub *Subscription, missing []string) {
	n := min(len(missing), missingPerRequest)
	s.reportMissing(sub, missing[:n], func() {
		if n < len(missing) {
			s.reportAllMissing(sub, missing[n:])
		}
	})
}

// reportMissing repeats one SUBSCRIBE with x_missing until it succeeds, and then calls done with
// client.mu held. The caller holds client.mu.
func (s *session) reportMissing(sub *Subscription, missing []string, done func()) {
	c := s.client
	if !sub.isDeliveredBy(s) {
		return
	}

	s.repeatSubscribe(sub, missing, func(err error) {
		switch {
		case err == nil && sub.isRemoved:
			// The router may have granted the request after an UNSUBSCRIBE that followed it.
			s.releaseSubscription(sub)
		case err == nil:
			done()
		case mayRetryRestore(err):
			s.retryWithBackoff(&sub.consecutiveRefusals, maxBackoff, func() {
				c.mu.Lock()
				defer c.unlockAndRunDeferred()
				s.reportMissing(sub, missing, done)
			})
		}
	})
}

package client

import (
	"slices"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// This file requests the retained events again for handlers that may have missed a value.
//
// After a planned move, and with keep, a handler needs every live event. But a retained event can
// overtake live ones, and the handler would go back to older values. The first request is therefore
// a probe, whose events are not delivered. A second one follows for those that do not arrive as
// live events either.
//
// In the end, the client lists the values that the new session has not confirmed. The router knows
// which of them are gone or lost.

// missingPerRequest is the number of topics in one x_missing, which has to fit a small limit on
// messages.
const missingPerRequest = 64

// afterRetainedEvents calls done, with client.mu held, once all retained events of a subscription
// have arrived, or with an error. To detect that, it sends SUBSCRIBE again, because the router
// responds only after the last retained event. The caller holds client.mu.
func (s *session) afterRetainedEvents(sub *Subscription, done func(error)) {
	s.repeatSubscribe(sub, nil, done)
}

// repeatSubscribe sends SUBSCRIBE again without requesting the retained events, and calls done with
// client.mu held. missing is the option x_missing. The caller holds client.mu.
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

// confirmAllRetainedArrived clears sub.retainedEventsPending once all its retained events have
// arrived. If the session ends first, the next one requests them again. The caller holds client.mu.
func (s *session) confirmAllRetainedArrived(sub *Subscription) {
	s.afterRetainedEvents(sub, func(err error) {
		if err == nil && sub.session == s && !s.isMuted.Load() {
			sub.retainedEventsPending = false
		}
	})
}

// updateStaleness decides at a new session's SUBSCRIBED whether the retained events have yet to be
// requested. sub.session is still the previous session. The caller holds client.mu.
func (sub *Subscription) updateStaleness(requestedRetained bool) {
	if sub.retainedFilter == nil {
		return
	}

	isMove := sub.session != nil && sub.session.isInPlannedMove()
	isResumedPattern := sub.isKept && !isMove && sub.match != wamp.Exact
	sub.retainedFilter.startSession(isResumedPattern, sub.isStale || sub.retainedEventsPending)

	// A move or a resume loses no event, but it can lose a correction or a cleared event.
	sub.isStale = !requestedRetained
	sub.needsProbe = isMove || sub.isKept

	// Any other subscription requests the retained events in each session.
	sub.retainedEventsPending = requestedRetained && sub.isKept
}

// markStale records that the handlers of a subscription id may have missed a value, and requests
// the retained events for those that want them. The caller holds client.mu.
func (s *session) markStale(id uint64) {
	handlers := s.handlersOf(id)
	for _, sub := range handlers {
		sub.isStale = sub.retainedFilter != nil
		sub.needsProbe = true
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

	var probing []*Subscription
	for _, o := range s.handlersOf(id) {
		if !o.mayRecoverIn(s) {
			continue
		}

		o.isStale = false
		o.retainedFilter.expectRetained(s)
		switch {
		case o.needsProbe:
			o.needsProbe = false
			o.retainedFilter.startProbe()
			probing = append(probing, o)
		case o.isKept:
			o.retainedEventsPending = true
			s.confirmAllRetainedArrived(o)
		}
	}

	if len(probing) == 0 {
		s.continueRecovery(id)
		return
	}
	s.afterRetainedEvents(probing[0], func(err error) {
		s.client.goroutines.Go(func() { s.finishProbe(id, probing, err) })
	})
}

// finishProbe marks the handlers as stale that still lack a retained event when the live events
// have caught up. err is set if the probe's events may not all have arrived.
func (s *session) finishProbe(id uint64, handlers []*Subscription, err error) {
	lacksEvent := func(sub *Subscription) bool { return sub.retainedFilter.hasUnseenEvents() }
	if slices.ContainsFunc(handlers, lacksEvent) {
		s.catchUp()
	}

	c := s.client
	c.mu.Lock()
	defer c.unlockAndRunDeferred()
	if c.activeSession != s { // onSubscribed ends the probe in the next session
		return
	}

	for _, sub := range handlers {
		sub.isStale = sub.isStale || err != nil || lacksEvent(sub)
		sub.retainedFilter.endProbe(err == nil)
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

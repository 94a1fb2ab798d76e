package eventstore

import (
	"maps"
	"slices"

	"kleeblatt/internal/route/wire"
)

// A subscription starts when the sources have confirmed it, which a far or frozen node delays. An
// early subscription gets events during that wait, as an ordinary one would. They pass through the
// reader, so they share the order and the publisher sequences of the session's other kept
// subscriptions.
//
// Positions omit an early subscription, because its start is not known yet. If the connection
// breaks, the client lists the subscription in its resume call all the same. The next node then
// starts it anew, skips the events that the client has seen, and reports no_start. The position's
// cursors cover the earlier events, even if it lists no subscription (unsubscribed.go).

// AddEarlySubscription delivers the events of a subscription that arrive before AddSubscription.
func (r *SessionReader) AddEarlySubscription(now int64, id, key uint64) {
	r.store.now = now
	if r.HasSubscription(id) || r.isClosed {
		return
	}

	// The client's position may list an ended subscription with this id. A resume would continue
	// that one, and replay its old events after later ones.
	if r.uncovered.hasRemovals {
		r.sendPosition()
		r.chargePositionAllowance()
		if r.isClosed {
			return
		}
	}

	r.beginDelivery(id, key)
	r.subscriptions[len(r.subscriptions)-1].isEarly = true
	r.earlySubscriptionCount++
}

// MayAddEarlySubscription reports whether the host may call AddEarlySubscription.
func (r *SessionReader) MayAddEarlySubscription(now int64) bool {
	// During a replay, only a source's response shows which events precede a new subscription.
	// That holds even if the position has no subscriptions (unsubscribed.go). Clients subscribe after
	// the result of their resume.
	isReplaying := r.resume != nil && (r.resume.hasPosition || r.resume.awaitsNewSubscriptions)
	exceedsAllowance := r.uncovered.hasRemovals && now < r.NextSubscriptionAt()
	return !isReplaying && !exceedsAllowance
}

// IsEarly reports whether a subscription gets events, but has yet to start.
func (r *SessionReader) IsEarly(id uint64) bool {
	if r.earlySubscriptionCount == 0 {
		return false
	}
	i, ok := r.subscriptionIndexByID[id]
	return ok && r.subscriptions[i].isEarly
}

// endEarlyPeriod makes an early subscription a regular one.
func (r *SessionReader) endEarlyPeriod(sub *subscription) {
	sub.isEarly = false
	r.earlySubscriptionCount--

	for _, c := range r.cursors {
		if c.sourceFeed != nil {
			c.setEarlyUpTo(sub.id, c.sourceFeed.receivedUpTo)
		}
	}
}

func (c *sourceCursor) setEarlyUpTo(id, number uint64) {
	if number <= c.publicationNumber {
		return
	}

	if c.earlyUpTo == nil {
		c.earlyUpTo = map[uint64]uint64{}
	}
	c.earlyUpTo[id] = number
}

// pendingEarlyEntries returns up to limit entries of earlyUpTo that the cursor has yet to reach.
func (c *sourceCursor) pendingEarlyEntries(limit int) map[uint64]uint64 {
	if len(c.earlyUpTo) == 0 {
		return nil
	}

	entries := map[uint64]uint64{}
	for _, id := range slices.Sorted(maps.Keys(c.earlyUpTo)) {
		if number := c.earlyUpTo[id]; len(entries) < limit && number > max(c.publicationNumber, c.skipUpTo[id]) {
			entries[id] = number
		}
	}
	return entries
}

// skipLossesBeforeStart removes the losses in a source's own page which show only that the source
// had not heard of an early subscription yet. An ordinary subscription would lack those events too.
func (c *sourceCursor) skipLossesBeforeStart(losses []lostEventsOfBuffer, p *fetchResponsePage) []lostEventsOfBuffer {
	return slices.DeleteFunc(losses, func(l lostEventsOfBuffer) bool {
		sub := c.reader.subscriptions[l.subscriptionIndex]
		_, wasEvicted := slices.BinarySearch(p.keptKeys, sub.key)
		precedesStart := !wasEvicted && (sub.isEarly || l.number <= c.earlyUpTo[sub.id])
		if precedesStart {
			c.setSkipUpTo(sub.id, l.number)
		}
		return precedesStart
	})
}

// isLiveForCurrentNode reports whether the reader has had all earlier events from the node of the
// current publication, which has no number. Its source forwards the topic, but does not keep it
// yet. The event cannot be fetched later, and its frame names no worker.
func (r *SessionReader) isLiveForCurrentNode(f *wire.Frame) bool {
	s := r.store
	i := slices.IndexFunc(s.nodeList, func(o *sourceNode) bool {
		return o.Slot == s.currentDelivery.nodeSlot && o.Up && !o.Ended
	})
	if i < 0 || f.Flags&wire.FlagInReplayBuffer != 0 {
		return false
	}

	return !slices.ContainsFunc(s.nodeList[i].feedsByWorker, func(feed *sourceFeed) bool {
		return r.cursors[feed.Source] != nil
	})
}

// reportMissedEarlyEvent sends an early subscription a gap notice in place of the current
// publication.
func (r *SessionReader) reportMissedEarlyEvent(id uint64) {
	r.addGap(GapStartUnconfirmed, "", id)
	r.schedulePosition(positionCoalesceDelay)
}

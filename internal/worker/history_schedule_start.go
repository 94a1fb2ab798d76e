package worker

import (
	"kleeblatt/dealer"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session/crossing"
)

// schedule passes a call that reads past events to the readScheduler.
func (rs *readScheduler) schedule(c *dealer.Call, q *route.Query, requestBytes int, callerTimeout int64) {
	w := rs.worker
	slot := uint32(c.Caller)
	r := &scheduledRead{callID: c.ID, query: q, requestBytes: requestBytes, callerTimeout: callerTimeout}
	realm := w.sessions.sessions[slot].realm

	if plain := realm.History(q.ID); plain != nil && q.Kind == route.QueryHistoryEvents {
		r.largestResultBytes = int64(plain.WithDefaults().Bytes)
		r.suffersFromContention = true
	} else {
		histories := w.config.Realms.Policy().TopicHistories(realm.Name)
		if limits, ok := histories.Limits(w.subscribedTopic(slot, q.ID)); ok {
			r.largestResultBytes = int64(min(limits.Bytes, limits.Events*route.MaxHistoryEventBytes))
		}
	}

	rs.add(r)
}

// startRead checks the subscription for each attempt, because the session may have lost it while
// the read waited.
func (rs *readScheduler) startRead(c *dealer.Call, q *route.Query) bool {
	w := rs.worker
	slot := uint32(c.Caller)
	id := c.ID
	q.URI = w.subscribedTopic(slot, q.ID)
	if q.Kind == route.QueryLastEvents {
		w.eventRecovery.historyReads.beginLastEventsCall(w.now, c, q)
	} else {
		w.emitEffect(Effect{Kind: FxQuery, Query: q, Token: id})
	}
	return w.outgoingCalls.FindByID(id) != nil
}

// hasUnreadResults reports whether large results congest the session's output.
func (rs *readScheduler) hasUnreadResults(slot uint32) bool {
	return rs.worker.sessions.sessions[slot].hasUnreadLargeResult && rs.worker.isBackedUp(slot)
}

func (rs *readScheduler) isAtCallLimit(slot uint32) bool {
	return rs.worker.outgoingCalls.Pending(dealer.Slot(slot)) >= rs.worker.sessions.sessions[slot].role.callLimit()
}

func (rs *readScheduler) setPaused(slot uint32, paused bool) {
	if paused {
		rs.worker.pauseSession(slot, crossing.HistoryRead)
	} else {
		rs.worker.unpauseSession(slot, 1)
	}
}

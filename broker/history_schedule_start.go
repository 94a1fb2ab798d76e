package broker

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/crossing"
)

// startRead checks the subscription for each attempt, because the session may have lost it while
// the read waited.
func (rs *readScheduler) startRead(slot uint32, callID uint64, q *route.Query) bool {
	b := rs.broker

	q.URI = b.subscribedTopic(slot, q.ID)
	if q.Kind == route.QueryLastEvents {
		b.eventRecovery.historyReads.beginLastEventsCall(b.core.Now, slot, callID, q)
	} else {
		b.core.EmitEffect(session.Effect{Kind: session.FxQuery, Query: q, Token: callID})
	}
	return b.calls.IsCallPending(callID)
}

// hasUnreadResults reports whether large results congest the session's output.
func (rs *readScheduler) hasUnreadResults(slot uint32) bool {
	return rs.broker.core.Sessions.BySlot[slot].HasUnreadLargeResult && rs.broker.core.IsBackedUp(slot)
}

func (rs *readScheduler) setPaused(slot uint32, paused bool) {
	if paused {
		rs.broker.core.PauseSession(slot, crossing.HistoryRead)
	} else {
		rs.broker.core.UnpauseSession(slot, 1)
	}
}

// ScheduleRead passes a call that reads past events to the readScheduler.
func (b *Broker) ScheduleRead(slot uint32, callID uint64, q *route.Query, requestBytes int, callerTimeout int64) {
	r := &scheduledRead{callID: callID, query: q, requestBytes: requestBytes, callerTimeout: callerTimeout}
	realm := b.core.Sessions.BySlot[slot].Realm
	b.recordPastRead(slot, q.ID)

	if plain := realm.History(q.ID); plain != nil && q.Kind == route.QueryHistoryEvents {
		r.largestResultBytes = int64(plain.WithDefaults().Bytes)
		r.suffersFromContention = true
	} else {
		histories := b.core.Config.Realms.Policy().TopicHistories(realm.Name)
		if limits, ok := histories.Limits(b.subscribedTopic(slot, q.ID)); ok {
			r.largestResultBytes = int64(min(limits.Bytes, limits.Events*route.MaxHistoryEventBytes))
		}
	}

	b.eventRecovery.readScheduler.add(r)
}

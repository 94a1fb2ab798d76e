package worker

import (
	"kleeblatt/broker"
	"kleeblatt/dealer"
	"kleeblatt/internal/router/route"
	"kleeblatt/internal/store/eventstore"
	"kleeblatt/internal/wamp"
)

// ageQueryResultBytes is what a read with the keyword "ago" reserves to start. Its events are charged as they arrive.
const ageQueryResultBytes = 1 << 20

const ageQueryNeedsSubscriptionText = "only subscribers can request missed events; subscribe first"

// workerReadHost connects the readScheduler and historyReads to the worker.
type workerReadHost struct{ worker *Worker }

// schedule passes a call that reads past events to the readScheduler.
func (h workerReadHost) schedule(c *dealer.Call, q *route.Query, requestBytes int, callerTimeout int64) {
	w, slot := h.worker, uint32(c.Caller)
	r := &scheduledRead{callID: c.ID, query: q, requestBytes: requestBytes, callerTimeout: callerTimeout}
	realm := w.sessions.sessions[slot].realm
	if q.Ago > 0 {
		r.largestResultBytes = ageQueryResultBytes
		r.suffersFromContention = true
	} else if plain := realm.History(q.ID); plain != nil && q.Kind == route.QueryHistoryEvents {
		r.largestResultBytes = int64(plain.WithDefaults().Bytes)
		r.suffersFromContention = true
	} else if limits, ok := w.config.Realms.Policy().TopicHistories(realm.Name).Limits(w.subscribedTopic(slot, q.ID)); ok {
		r.largestResultBytes = int64(min(limits.Bytes, limits.Events*route.MaxHistoryEventBytes))
	}
	w.eventRecovery.readScheduler.add(r)
}

// startRead checks the subscription for each attempt, because the session may have lost it while the read waited.
func (h workerReadHost) startRead(c *dealer.Call, q *route.Query) bool {
	w, slot, id := h.worker, uint32(c.Caller), c.ID
	switch {
	case q.Ago > 0 && !w.subscribers.Has(q.ID, broker.Slot(slot)):
		w.endCallWithError(c, wamp.ErrNoSuchSubscription, ageQueryNeedsSubscriptionText)
	case q.Ago > 0:
		w.eventRecovery.historyReads.queryEventsByAge(w.now, c, q, w.subscriptionsByID.get(q.ID))
	case q.Kind == route.QueryLastEvents:
		q.URI = w.subscribedTopic(slot, q.ID)
		w.eventRecovery.historyReads.beginLastEventsCall(w.now, c, q)
	default:
		q.URI = w.subscribedTopic(slot, q.ID)
		h.sendQuery(id, q)
	}
	return w.outgoingCalls.FindByID(id) != nil
}

func (h workerReadHost) now() int64 { return h.worker.now }

func (h workerReadHost) sessionByID(id uint64) (uint32, bool) { return h.worker.sessionByID(id) }

func (h workerReadHost) hasUnreadResults(slot uint32) bool {
	return h.worker.sessions.sessions[slot].hasUnreadLargeResult && h.worker.pauses.resultBackpressure.slowCallers.isCallerLagging(slot)
}

func (h workerReadHost) isThrottled(slot uint32) bool {
	return h.worker.sessions.sessions[slot].isThrottled
}

func (h workerReadHost) isAtCallLimit(slot uint32) bool {
	return h.worker.outgoingCalls.Pending(dealer.Slot(slot)) >= h.worker.sessions.sessions[slot].role.Calls
}

func (h workerReadHost) setPaused(slot uint32, paused bool) {
	if paused {
		h.worker.pauseSession(slot)
	} else {
		h.worker.unpauseSession(slot, 1)
	}
}

func (h workerReadHost) setReadTimer(at int64) {
	h.worker.timers.add(timer{dueAt: at, kind: waitingReadTimer})
}

func (h workerReadHost) validateLastEventsCall(slot uint32, subscriptionID uint64) (limits route.TopicLimits, err, text string) {
	return h.worker.validateLastEventsCall(slot, subscriptionID)
}

func (h workerReadHost) storeReaderOf(slot uint32) *eventstore.SessionReader {
	return h.worker.storeReaderOf(slot)
}

func (h workerReadHost) scheduleStoreTick(at int64) { h.worker.scheduleStoreTick(at) }

func (h workerReadHost) sendQuery(callID uint64, q *route.Query) {
	h.worker.emitEffect(Effect{Kind: FxQuery, Query: q, Token: callID})
}

func (h workerReadHost) endCallWithError(c *dealer.Call, uri, text string) {
	h.worker.endCallWithError(c, uri, text)
}

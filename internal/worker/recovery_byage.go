package worker

import (
	"time"

	"kleeblatt/broker/eventstore"
	"kleeblatt/broker/history"
	"kleeblatt/dealer"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

// Clients of release 0.2 request their missed events by calling wamp.subscription.get_events with
// the keyword arguments "ago" (the maximum age of the events), "had" (the publications already
// received) and "was" (the client's earlier sessions). The worker serves such a call, an ageQuery,
// from the replay buffers.

// maxAgeQueryIDs is how many ids each of the keyword arguments "had" and "was" of
// wamp.subscription.get_events may list.
const maxAgeQueryIDs = 16

// ageQuery is a call of wamp.subscription.get_events with the keyword ago, which waits while the
// event store reads the sources' replay buffers.
type ageQuery struct {
	request *route.Query
	callID  uint64
	match   wamp.Match
}

func (h *historyReads) queryEventsByAge(now int64, c *dealer.Call, q *route.Query, t subscription) {
	x := ageQuery{q, c.ID, t.match}
	if !h.store.Topics().Has(t.eventStoreKey()) {
		h.finishAgeQuery(x, eventstore.Result{})
		return
	}
	if !h.begin(c, q) {
		return
	}

	if h.ageQueries == nil {
		h.ageQueries = map[*eventstore.SessionReader]ageQuery{}
	}

	charge := func(bytes int) bool {
		fits := h.chargeBytes(x.callID, bytes)
		if !fits {
			h.stats.extraLimited[route.ExtraLimitHistoryReads]++
		}
		return fits
	}
	reader := h.store.StartQuery(now, eventstore.Query{
		SubscriptionKey: t.eventStoreKey(),
		MaxAgeNanos:     q.Ago * int64(time.Millisecond),
		ReceivedIDs:     q.Had,
		ReserveMemory:   charge,
	})
	h.ageQueries[reader] = x
}

// onReplayRead finishes the ageQuery that the reader r has served. It returns false if r belongs to
// a session instead.
func (h *historyReads) onReplayRead(r *eventstore.SessionReader, result eventstore.Result) bool {
	x, ok := h.ageQueries[r]
	if ok {
		delete(h.ageQueries, r)
		h.finishAgeQuery(x, result)
	}
	return ok
}

// finishAgeQuery passes the events that were read for wamp.subscription.get_events with the keyword
// "ago" to the cluster loop. The cluster loop arranges for large responses to be encoded outside
// the event loops.
func (h *historyReads) finishAgeQuery(x ageQuery, result eventstore.Result) {
	x.request.Prepared = history.RespondFromReplay(x.request, x.match, h.epoch, result)
	h.worker.emitEffect(Effect{Kind: FxQuery, Query: x.request, Token: x.callID})
}

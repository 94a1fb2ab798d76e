package worker

import (
	"time"

	"kleeblatt/dealer"
	"kleeblatt/internal/router/route"
	"kleeblatt/internal/store/eventstore"
	"kleeblatt/internal/store/history"
	"kleeblatt/internal/wamp"
)

// Clients of release 0.2 request their missed events by calling wamp.subscription.get_events with the keyword arguments
// "ago" (the maximum age of the events), "had" (the publications already received) and "was" (the client's earlier
// sessions). The worker serves such a call, an ageQuery, from the replay buffers.

// maxAgeQueryIDs is how many ids each of the keyword arguments "had" and "was" of wamp.subscription.get_events may
// list.
const maxAgeQueryIDs = 16

// ageQuery is a call of wamp.subscription.get_events with the keyword ago, which waits while the event store reads the
// sources' replay buffers.
type ageQuery struct {
	request *route.Query
	callID  uint64
	match   wamp.Match
}

func (w *Worker) queryEventsByAge(c *dealer.Call, q *route.Query) {
	t := w.subscriptionsByID.get(q.ID)
	x := ageQuery{q, c.ID, t.match}
	if !w.eventRecovery.store.Topics().Has(t.eventStoreKey()) {
		w.finishAgeQuery(x, eventstore.Result{})
		return
	}
	if !w.beginHistoryRead(c, q) {
		return
	}
	if w.eventRecovery.ageQueries == nil {
		w.eventRecovery.ageQueries = map[*eventstore.SessionReader]ageQuery{}
	}
	charge := func(bytes int) bool {
		fits := w.eventRecovery.historyReads.chargeBytes(x.callID, bytes)
		if !fits {
			w.stats.ReadsRefused++
		}
		return fits
	}
	reader := w.eventRecovery.store.StartQuery(w.now, eventstore.Query{SubscriptionKey: t.eventStoreKey(), MaxAgeNanos: q.Ago * int64(time.Millisecond), ReceivedIDs: q.Had, ReserveMemory: charge})
	w.eventRecovery.ageQueries[reader] = x
}

// finishAgeQuery passes the events that were read for wamp.subscription.get_events with the keyword "ago" to the
// cluster loop. The cluster loop arranges for large responses to be encoded outside the event loops.
func (w *Worker) finishAgeQuery(x ageQuery, result eventstore.Result) {
	x.request.Prepared = history.RespondFromReplay(x.request, x.match, w.config.Epoch, result)
	w.emitEffect(Effect{Kind: FxQuery, Query: x.request, Token: x.callID})
}

package worker

import (
	"slices"
	"time"

	"kleeblatt/broker"
	"kleeblatt/dealer"
	"kleeblatt/internal/eventstore"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
)

// Clients of release 0.2 resume by calling wamp.subscription.get_events with ago, had and was. The worker answers
// from the replay buffers.

// maxHad is how many publications or sessions such a call may name.
const maxHad = 16

// query is such a call while the store reads the sources.
type query struct {
	ask   *Ask
	call  uint64
	match wamp.Match
}

func (w *Worker) queryByAge(c *dealer.Call, q *Ask) {
	t := w.topics[q.ID]
	x := query{q, c.ID, t.match}
	if !w.store.Topics().Has(t.key()) {
		w.answerQuery(x, eventstore.Result{})
		return
	}
	if w.queries == nil {
		w.queries = map[*eventstore.Reader]query{}
	}
	w.queries[w.store.Query(w.now, eventstore.Query{Key: t.key(), Age: q.Ago * int64(time.Millisecond), Had: q.Had})] = x
}

// answerQuery hands the events to the cluster loop, which has long answers encoded outside the event loops.
func (w *Worker) answerQuery(x query, result eventstore.Result) {
	q, epoch := x.ask, w.config.Epoch
	q.Answer = &Answer{Incomplete: !result.Complete, SaysSo: true, Make: func() Answer {
		var events []*broker.HistoryEvent
		for _, e := range result.Events {
			// As in a history, events for certain sessions are left out: was proves nothing.
			if h := historyEvent(epoch+e.At/1e6, e.Frame); h != nil && h.Filter.Has&(broker.HasExclude|broker.HasEligible) == 0 && !q.skips(h) {
				events = append(events, h)
			}
		}
		return q.events(&History{Match: x.match}, events)
	}}
	w.emit(Effect{Kind: FxAsk, Ask: q, Token: x.call})
}

// skips reports whether an event is the caller's own, or belongs to another realm with the same key.
func (q *Ask) skips(e *broker.HistoryEvent) bool {
	var f wire.Frame
	return f.Parse(wamp.Octets(e.Body)) != nil || wamp.Text(f.Realm) != q.Realm ||
		f.Flags&wire.FlagExcludeMe != 0 && slices.Contains(q.Was, f.From.Session)
}

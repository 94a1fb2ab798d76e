package worker

import (
	"kleeblatt/broker"
	"kleeblatt/broker/history"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Worker 0 holds the node's history.Store. That worker subscribes to each history's topic like a
// session would. Other nodes therefore forward the events to worker 0, and the subscription exists
// even before any client subscribes (EVH-14).

// The commands that an InHistoryCommand input can have in its Level field.
const (
	HistoryDrop  uint8 = iota // stop recording and discard the events
	HistoryStart              // start recording
	HistoryStop               // stop recording, because other nodes have taken over
)

// onHistoryCommand starts or stops recording a history.
func (w *Worker) onHistoryCommand(in *Input) {
	realm := w.config.Realms.Get(in.Realm)
	h := in.History
	if realm == nil {
		return
	}

	if in.Level != HistoryStart {
		if id := w.histories.Stop(realm, h); id != 0 && w.subscribers.Count(id) == 0 {
			w.releaseSubscription(id)
		}
		if in.Level == HistoryDrop {
			w.histories.Drop(realm, h)
		}
		return
	}

	if log := w.histories.Start(realm, h); log != nil {
		p := w.openProposal(realm, proposalKey{realm.Index, h.Match, h.Topic},
			route.Op{Kind: route.OpSubscribe, Realm: realm.Name, Match: h.Match, URI: h.Topic})
		p.history = log
		w.proposeTableChange(p.op, p.proposalID)
	}
}

// HistoryStore returns this worker's event histories. Only code on the worker's event loop may use
// them.
func (w *Worker) HistoryStore() *history.Store { return &w.histories }

// AppendHistory appends this worker's events of a history in the format of history.AppendEvents.
func (w *Worker) AppendHistory(dst []byte, realm string, h *route.HistoryConfig) []byte {
	return history.AppendEvents(dst, w.histories.Events(w.config.Realms.Get(realm), h))
}

// MergeHistory adds the events of another node to a history.
func (w *Worker) MergeHistory(realm string, h *route.HistoryConfig, events []*topics.HistoryEvent) {
	w.histories.Merge(w.config.Realms.Get(realm), h, events)
}

// mayReadHistory reports whether the session may read a history, which requires permission to
// subscribe to its topic (EVH-12).
func (w *Worker) mayReadHistory(slot uint32, m *codec.Message) bool {
	serializer := w.sessions.receivers[slot].serializer
	if len(m.Payload.Raw) > route.MaxQueryBytes {
		return true // the call fails because of its size
	}

	var q route.Query
	args, _ := codec.ReadPayload(serializer, m.Payload)
	if err, _ := readIDArgument(&q, args, nil); err != "" {
		return true
	}

	h := w.sessions.sessions[slot].realm.History(q.ID)
	if h == nil {
		return true
	}

	topic := codec.Message{Type: m.Type, Request: m.Request, URI: wamp.UnsafeBytes(h.Topic)}
	_, permitted := w.authorize(slot, auth.Subscribe, h.Match, &topic)
	return permitted
}

// subscribedTopic returns the topic of an exact subscription that the session holds, or "".
func (w *Worker) subscribedTopic(slot uint32, id uint64) string {
	if t := w.subscriptionsByID.get(id); t.match == wamp.Exact && w.subscribers.Has(id, broker.Slot(slot)) {
		return t.topic
	}
	return ""
}

// validateLastEventsCall returns the limits of the history that a call of kleeblatt.session.last
// reads, or the error URI and text if the call cannot be served now.
func (w *Worker) validateLastEventsCall(slot uint32, id uint64) (limits route.TopicLimits, err, text string) {
	if !w.subscribers.Has(id, broker.Slot(slot)) {
		return limits, wamp.ErrNoSuchSubscription,
			w.textWithNumber("this session has no subscription ", int64(id), "; subscribe first")
	}

	t := w.subscriptionsByID.get(id)
	x := w.resumableSessionOf(slot)
	newest := w.newestSubscriptions.bySlot[slot]
	limits, ok := w.config.Realms.Policy().TopicHistories(t.realm.Name).Limits(t.topic)

	switch {
	case t.match != wamp.Exact:
		return limits, wamp.ErrInvalidArgument,
			"the last events can be read for one topic, but not for the pattern " + wamp.Quoted(t.topic)
	case !ok:
		return limits, wamp.ErrNoHistory,
			"topic " + wamp.Quoted(t.topic) + " has no history in realm " + wamp.Quoted(t.realm.Name) +
				"; add an entry with per_topic to the setting history"
	case newest != nil && newest.intervalsBySubscription[id] != 0:
		return limits, wamp.ErrInvalidArgument,
			"a subscription with x_newest skips events, so they cannot be joined to its history"
	case x != nil && ((x.storeReader == nil && !x.usesKeepOption) ||
		(w.isKept(slot, id) && (x.storeReader == nil || !x.storeReader.HasSubscription(id)))):
		return limits, wamp.ErrUnavailable,
			"the session has not resumed yet; wait for the result of " + wamp.ProcedureResume
	}
	return limits, "", ""
}

// alreadyReceived reports whether the session has already received a publication that is now
// arriving as a live event: either as a retained event, or in the result of kleeblatt.session.last.
func (w *Worker) alreadyReceived(slot uint32, subscription uint64, f *wire.Frame) bool {
	if f.Flags&wire.FlagRetain != 0 && w.retainedReplays.skipsLiveEvent(slot, subscription, f) {
		return true
	}
	return w.eventRecovery.store.Floors().Hides(subscriberOf(slot, subscription), f)
}

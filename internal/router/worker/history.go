package worker

import (
	"kleeblatt/broker"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/router/route"
	"kleeblatt/internal/store/history"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Worker 0 holds the node's history.Store. That worker subscribes to each history's topic like a session would. Other
// nodes therefore forward the events to worker 0, and the subscription exists even before any client subscribes
// (EVH-14).

// The commands that an InHistoryCommand input can have in its Level field.
const (
	HistoryDrop  uint8 = iota // stop recording and discard the events
	HistoryStart              // start recording
	HistoryStop               // stop recording, because other nodes have taken over
)

// onHistoryCommand starts or stops recording a history.
func (w *Worker) onHistoryCommand(in *Input) {
	realm, h := w.config.Realms.Get(in.Realm), in.History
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
		p := w.openProposal(realm, proposalKey{realm.Index, h.Match, h.Topic}, route.Op{Kind: route.OpSubscribe, Realm: realm.Name, Match: h.Match, URI: h.Topic})
		p.history = log
		w.proposeTableChange(p.op, p.proposalID)
	}
}

// HistoryStore returns this worker's event histories. Only code on the worker's event loop may use them.
func (w *Worker) HistoryStore() *history.Store { return &w.histories }

// AppendHistory appends this worker's events of a history in the format of history.AppendEvents.
func (w *Worker) AppendHistory(dst []byte, realm string, h *route.HistoryConfig) []byte {
	return history.AppendEvents(dst, w.histories.Events(w.config.Realms.Get(realm), h))
}

// MergeHistory adds the events of another node to a history.
func (w *Worker) MergeHistory(realm string, h *route.HistoryConfig, events []*broker.HistoryEvent) {
	w.histories.Merge(w.config.Realms.Get(realm), h, events)
}

// mayReadHistory reports whether the session may read a history, which requires permission to subscribe to its topic
// (EVH-12).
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

package worker

import (
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// mayAdminister reports whether the session may call a procedure that affects other clients, such
// as wamp.session.kill. Such a call needs explicit permission. If the role has rules or an
// authorizer, Worker.authorize has already obtained that permission. A role with neither is denied
// here.
func (w *Worker) mayAdminister(slot uint32, m *codec.Message) bool {
	if w.core.Sessions.BySlot[slot].Role.Restricted() {
		return true
	}

	w.core.CountDenial(slot, auth.Call, wamp.Exact, wamp.UnsafeString(m.URI), session.DeniedByRules, "")
	reason := explicitRuleRequiredText
	if auth.NeedsExactRule(auth.Call, wamp.UnsafeString(m.URI)) {
		reason = w.denialText(slot, auth.Call, wamp.Exact, wamp.UnsafeString(m.URI))
	}
	w.core.DenyRequest(slot, m, wamp.ErrNotAuthorized, reason)
	return false
}

// explicitRuleRequiredText is the error text when a role without rules calls an administrative
// procedure.
const explicitRuleRequiredText = "this procedure requires a role with a rule that explicitly allows it"

// mayReadHistory reports whether the session may read a history, which requires permission to
// subscribe to its topic (EVH-12).
func (w *Worker) mayReadHistory(slot uint32, m *codec.Message) bool {
	serializer := w.core.Sessions.Receivers[slot].Serializer
	if len(m.Payload.Raw) > route.MaxQueryBytes {
		return true // the call fails because of its size
	}

	var q route.Query
	args, _ := codec.ReadPayload(serializer, m.Payload)
	if err, _ := readIDArgument(&q, args, nil); err != "" {
		return true
	}

	h := w.core.Sessions.BySlot[slot].Realm.History(q.ID)
	if h == nil {
		return true
	}

	topic := codec.Message{Type: m.Type, Request: m.Request, URI: wamp.UnsafeBytes(h.Topic)}
	_, permitted := w.authorize(slot, auth.Subscribe, h.Match, &topic)
	return permitted
}

// mayListMembers reports whether the session may subscribe to the topic in the arguments of
// kleeblatt.presence.list.
func (w *Worker) mayListMembers(slot uint32, m *codec.Message) bool {
	if len(m.Payload.Raw) > route.MaxQueryBytes {
		return true // the call fails because of its size
	}

	var q route.Query
	args, _ := codec.ReadPayload(w.core.Sessions.Receivers[slot].Serializer, m.Payload)
	if err, _ := readURIArgument(&q, args, nil); err != "" {
		return true // the call fails because of its arguments
	}

	topic := codec.Message{Type: m.Type, Request: m.Request, URI: wamp.UnsafeBytes(q.URI)}
	_, permitted := w.authorize(slot, auth.Subscribe, wamp.Exact, &topic)
	return permitted
}

// mayAddTestament reports whether the session may publish to the topic of an add_testament call.
func (w *Worker) mayAddTestament(slot uint32, m *codec.Message) bool {
	return w.broker.AuthorizeTestament(slot, m)
}

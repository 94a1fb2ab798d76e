package worker

import (
	"fmt"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// This file parses the arguments and checks the permissions of kleeblatt.retained.clear and
// kleeblatt.retained.list. The cluster loop executes both procedures, so they see the retained
// events that the session has published before the call.

const (
	defaultRetainedPageSize = 100
	maxRetainedPageSize     = 1000
)

// mayClearRetained reports whether the session could publish to the topic that it wants to clear.
func (w *Worker) mayClearRetained(slot uint32, m *codec.Message) bool {
	if len(m.Payload.Raw) > route.MaxQueryBytes {
		return true // the call fails because of its size
	}

	args, _ := codec.ReadPayload(w.core.Sessions.Receivers[slot].Serializer, m.Payload)
	topic, ok := session.StringArgumentAt(args, 0)
	if !ok {
		return true // readURIArgument will reject the argument
	}

	uri := wamp.UnsafeBytes(topic)
	realm := w.core.Sessions.BySlot[slot].Realm
	if !session.ValidURI(uri, wamp.Exact, realm.StrictURI) || wamp.IsReservedURI(uri) {
		w.core.DenyRequest(slot, m, wamp.ErrInvalidURI,
			wamp.Quoted(topic)+" is not a topic: "+w.core.InvalidTopicText(uri, realm))
		return false
	}

	publish := codec.Message{
		Type:    m.Type,
		Request: m.Request,
		URI:     uri,
		Options: codec.Options{Has: codec.OptAcknowledge | codec.OptRetain, Acknowledge: true, Retain: true},
	}
	_, permitted := w.authorize(slot, auth.Publish, wamp.Exact, &publish)
	return permitted
}

func readRetainedListArguments(q *route.Query, args []any, kwargs codec.Dict) (err, text string) {
	list := &route.RetainedQuery{Limit: defaultRetainedPageSize}
	var ok bool
	if len(args) > 0 && args[0] != nil {
		list.Prefix, ok = session.StringArgumentAt(args, 0)
		if !ok {
			return argumentError(args, 0, "a topic prefix, or omitted")
		}
		if !session.ValidURI([]byte(list.Prefix), wamp.Prefix, false) {
			return uriError(list.Prefix, wamp.Prefix)
		}
	}

	for _, p := range kwargs {
		switch {
		case p.Value == nil:
			continue
		case p.Key == "after":
			list.After, ok = p.Value.(string)
			if !ok {
				return keywordError(p.Key, p.Value, "the value of next from the previous page")
			}
		case p.Key == "limit":
			n, _ := p.Value.(uint64)
			if n < 1 || n > maxRetainedPageSize {
				return keywordError(p.Key, p.Value, fmt.Sprint("a number from 1 to ", maxRetainedPageSize))
			}
			list.Limit = int(n)
		}
	}

	q.Retained = list
	return "", ""
}

// mayListRetained reports whether a call of kleeblatt.retained.list can proceed. If the role has an
// authorizer, the call proceeds once the authorizer has responded. The authorizer is asked only
// once, about a subscription to the prefix, because a request for each topic would be too slow.
func (w *Worker) mayListRetained(slot uint32, m *codec.Message) bool {
	if w.core.Sessions.BySlot[slot].Role.Authorizer == nil || len(m.Payload.Raw) > route.MaxQueryBytes {
		return true
	}

	var q route.Query
	args, kwargs := codec.ReadPayload(w.core.Sessions.Receivers[slot].Serializer, m.Payload)
	if err, _ := readRetainedListArguments(&q, args, kwargs); err != "" {
		return true
	}

	prefix := q.Retained.Prefix
	if w.core.Sessions.BySlot[slot].PrefixNeedsRule(wamp.Prefix, prefix) {
		hasRule := !w.authorization.verdictOf(slot, auth.Subscribe, wamp.Prefix, prefix).Silent
		if !hasRule {
			w.core.DenyRequest(slot, m, wamp.ErrNotAuthorized, partialPrefixText)
		}
		return hasRule
	}

	d := w.authorizerDecisionForPrefix(slot, prefix)
	if d != nil && d.hasFailed {
		w.core.DenyRequest(slot, m, wamp.ErrAuthorizationFailed, d.failureText())
	}
	return d != nil && !d.hasFailed
}

func (w *Worker) authorizerDecisionForPrefix(slot uint32, prefix string) *authorizerResult {
	return w.authorization.authorizerDecision(slot, auth.Subscribe, wamp.Prefix, &codec.Message{
		URI:     wamp.UnsafeBytes(prefix),
		Options: codec.Options{Has: codec.OptGetRetained, GetRetained: true},
	})
}

// restrictRetainedList limits a query to the retained events that the session could receive. The
// filter functions that it sets in q share no mutable state with the worker.
func (w *Worker) restrictRetainedList(slot uint32, q *route.RetainedQuery) {
	s := &w.core.Sessions.BySlot[slot]
	sessionID := s.ID
	authID := s.AuthID
	authRole := s.AuthRole
	rules := s.Role.Rules
	q.Admits = func(f *topics.Filter) bool { return f.Admits(sessionID, authID, authRole) }

	if !s.Role.Restricted() {
		return
	}

	// mayListRetained has already obtained this decision.
	granted := s.DefersToAuthorizer(session.Permission{Action: auth.Subscribe, Match: wamp.Prefix, URI: q.Prefix}) &&
		w.authorizerDecisionForPrefix(slot, q.Prefix).Allowed
	if rules == nil {
		q.Visible = func(string) bool { return granted }
		return
	}

	subject := auth.Subject{
		AuthID: authID,
		Realm:  s.Realm.Name,
		Values: &auth.ClaimIndex{Claims: w.core.Credentials.ClaimsOf(slot)},
	}
	q.Visible = func(topic string) bool {
		v := rules.DecideFor(&subject, auth.Subscribe, wamp.Exact, topic)
		return v.Allowed || (v.Silent && granted)
	}
}

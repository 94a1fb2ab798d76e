package sim

import (
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// builtinResponse is the response to a call of a built-in procedure: its arguments, or the URI of
// an error.
type builtinResponse struct {
	args    []any
	err     string
	payload codec.Payload // the encoded result, valid only until the callback returns
}

// callBuiltin calls a procedure that the router itself implements, and passes the response to the
// done callback. No callee is involved, so the node responds in time even if other nodes fail.
func (s *session) callBuiltin(procedure string, args []any, kwargs codec.Dict, done func(builtinResponse)) {
	_, p := codec.AppendPayload(nil, s.serializer, args, kwargs)
	s.callBuiltinEncoded(procedure, p, done)
}

// callBuiltinEncoded is callBuiltin with an encoded payload.
func (s *session) callBuiltinEncoded(procedure string, p codec.Payload, done func(builtinResponse)) {
	id := s.nextRequestID()
	s.addPending(id, request{messageType: wamp.Call, onReply: done})
	s.conn.send(codec.AppendCall(nil, s.serializer, id, nil, procedure, p))
}

// onBuiltinResponse handles the response to callBuiltin. It returns false if m belongs to another
// call.
func (s *session) onBuiltinResponse(m *codec.Message) bool {
	q := s.pendingRequests[m.Request]
	if q == nil || q.messageType != wamp.Call {
		return false
	}
	delete(s.pendingRequests, m.Request)

	var r builtinResponse
	if m.Type == wamp.Error {
		r.err = string(m.URI)
	} else {
		r.args, _ = codec.ReadPayload(s.serializer, m.Payload)
		r.payload = m.Payload
	}

	s.randomClients.ledger.counters.Callouts++
	q.onReply(r)
	return true
}

// timedOutInPause reports whether a call has timed out because the session's own node was paused.
func (l *ledger) timedOutInPause(s *session, r builtinResponse, requestedAt int64) bool {
	return r.err == wamp.ErrTimeout && l.faultLevel(s.node, s.node, requestedAt, l.clock()) != faultLevelHealthy
}

// dictValue returns the value of a key, or nil if v is not a dict or lacks the key.
func dictValue(v any, key string) any {
	d, _ := v.(codec.Dict)
	for i := range d {
		if d[i].Key == key {
			return d[i].Value
		}
	}
	return nil
}

// eachListItem calls f with each item of v, if v is a list.
func eachListItem(v any, f func(any)) {
	list, _ := v.([]any)
	for _, x := range list {
		f(x)
	}
}

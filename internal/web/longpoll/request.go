package longpoll

import (
	"errors"
	"net/http"
	"net/url"
	"strconv"

	"kleeblatt/internal/wamp"
)

// An operation is the action that a request performs on a transport. The numbers are part of the
// protocol between nodes.
type operation uint8

const (
	opReceive operation = 1
	opSend    operation = 2
	opClose   operation = 3

	// Only nodes send the following operations, which refer to an earlier forwarded request.

	opFetch  operation = 4 // returns a chunk of that request's response
	opCancel operation = 5 // ends that request, because its client has left
)

var operationsByVerb = map[string]operation{"receive": opReceive, "send": opSend, "close": opClose}

// request is a request for an existing transport, from a client or from another node.
type request struct {
	op           operation
	transportID  string
	listenerName string
	// position is the parameter "at" of a numbered request: how many messages the client has sent,
	// or has received, before this request. For opFetch it is the offset of the chunk.
	position       uint64
	isNumbered     bool
	wantsHeartbeat bool
	wantsLinger    bool
	forwardID      uint64 // identifies a forwarded request
	body           []byte
}

// parseQuery reads the parameters "at", "heartbeat" and "linger", and ignores all others (LPL-05).
func (r *request) parseQuery(query url.Values) (err error) {
	r.wantsHeartbeat = query.Get("heartbeat") == "1"
	r.wantsLinger = query.Get("linger") == "1"
	r.isNumbered = query.Has("at")
	if !r.isNumbered {
		return nil
	}

	r.position, err = strconv.ParseUint(query.Get("at"), 10, 63)
	if err != nil {
		return errors.New("the parameter at must be a number of messages, not " + wamp.Quoted(query.Get("at")))
	}
	return nil
}

// notFound returns the response for a transport that does not exist.
func (s *Server) notFound(q *request) response {
	if q.op == opClose { // clients close after GOODBYE, which has already ended the transport
		return s.emptyResponse()
	}
	return errorResponse(http.StatusNotFound, "transport "+wamp.Quoted(q.transportID)+
		" does not exist or has been closed; open a new one with POST "+PathPrefix+"open")
}

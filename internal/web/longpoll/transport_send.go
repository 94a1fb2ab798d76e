package longpoll

import (
	"context"
	"fmt"
	"net/http"

	"kleeblatt/internal/wamp/codec"
)

// send passes the messages of a request to the router. Of a numbered request, it skips those that
// it has already passed on.
func (t *transport) send(ctx context.Context, q *request) response {
	msgs, err := t.protocol.splitMessages(q.body)
	if err != nil { // an empty or broken batch (LPL-03, BAT-04)
		t.end()
		return errorResponse(http.StatusBadRequest, err.Error())
	}

	select {
	case t.sendLock <- struct{}{}:
		defer func() { <-t.sendLock }()
	case <-q.abandoned(ctx):
		return unavailableResponse(ctx.Err())
	}

	var repeated uint64
	if q.isNumbered {
		if q.position > t.sentMessages {
			return errorResponse(http.StatusConflict, fmt.Sprintf(
				"at is %d, but only %d messages have arrived; send one request at a time", q.position, t.sentMessages))
		}
		repeated = t.sentMessages - q.position
	}

	var parser codec.Parser
	for m := range msgs {
		if repeated > 0 {
			repeated--
			continue
		}

		// As on a WebSocket, only the router's reply reports an invalid numbered message, so that
		// a repeated request gets the same status as the first.
		var parseErr error
		if !q.isNumbered {
			parseErr = parser.Parse(t.protocol.serializer, m, new(codec.Message))
		}

		// An invalid message is passed on too, so that the router sends ABORT.
		if err := t.conn.Write(nil, m); err != nil {
			return errorResponse(http.StatusNotFound, closedText)
		}
		t.sentMessages++
		if parseErr != nil {
			return errorResponse(http.StatusBadRequest, parseErr.Error())
		}
	}
	return t.server.emptyResponse()
}

// abandoned returns a channel that is closed when a waiting send may be dropped. That applies only
// to a numbered one, because no later message can then skip it.
func (r *request) abandoned(ctx context.Context) <-chan struct{} {
	if !r.isNumbered {
		return nil
	}
	return ctx.Done()
}

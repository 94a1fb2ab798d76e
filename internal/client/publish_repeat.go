package client

import (
	"fmt"

	"kleeblatt/internal/client/resume"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The node of a new session may be cut off from the nodes that have the client's latest acknowledged
// publications. Those then enter the queue a second time, although they have ended.

// checkUnconfirmed asks the router which acknowledged publications the session has to repeat. It
// sends no publication until the response. The caller holds client.mu.
func (s *session) checkUnconfirmed() {
	c := s.client
	q := &c.publications
	receipt, mustCall := q.CheckUnconfirmed(c.now())
	if !mustCall {
		return
	}

	_, p := codec.AppendPayload(nil, s.serializer, []any{q.sequenceName, receipt}, nil)
	s.enqueueRequest(func(m *codec.Message, err error) bool {
		var nodes []resume.Unconfirmed
		switch err {
		case nil:
			nodes = resume.ParseUnconfirmed(s.serializer, m.Payload)
		case ErrLost: // the next session asks again
			return true
		}

		c.mu.Lock()
		defer c.mu.Unlock()
		q.OnUnconfirmed(s.sessionNumber, nodes)
		q.endedCount++
		c.sendDuePublications(false)
		return true
	}, func(dst []byte, request uint64) []byte {
		return codec.AppendCall(dst, s.serializer, request, nil, wamp.ProcedureUnconfirmed, p)
	})
}

// endRepeat completes a repeat that has left the queue. Its caller has had the first outcome, so a
// failure is only reported. The caller holds c.mu.
func (c *Client) endRepeat(pub *publication, err error) {
	c.publications.endedCount++
	if err != nil {
		c.reportUnawaited(pub.topic, Published{},
			fmt.Errorf("the event was acknowledged before a partition, and cannot be repeated on this side: %w", err))
	}
}

// isSettled reports whether the queue is empty, and will get no repeats either.
func (q *publicationQueue) isSettled() bool { return q.Len() == 0 && !q.IsAwaitingUnconfirmed() }

package client

import (
	"fmt"
	"time"

	"kleeblatt/internal/client/resume"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The node of a new session may be cut off from the nodes that have the client's latest acknowledged
// publications. Those then enter the queue a second time, although they have ended.

// minSuspension is the smallest difference between the two clocks that counts as a suspension.
const minSuspension = time.Second

// suspensions adds up the time for which the machine has slept. The monotonic clock stops meanwhile,
// so a client would repeat publications that the nodes no longer recognize as duplicates.
type suspensions struct {
	total    time.Duration
	wallLead time.Duration // how far the wall clock was ahead of the monotonic one at its latest step
}

// add returns the monotonic time plus all suspensions. A wall clock that is set back has no effect.
func (s *suspensions) add(monotonic, wall time.Duration) time.Duration {
	if step := wall - monotonic - s.wallLead; step.Abs() >= minSuspension {
		s.total += max(step, 0)
		s.wallLead += step
	}
	return monotonic + s.total
}

// publicationTime is like now, but includes suspensions. The caller holds c.mu.
func (c *Client) publicationTime() time.Duration {
	now := time.Now()
	wall := time.Duration(now.UnixNano() - c.createdAt.UnixNano())
	return c.publications.suspensions.add(now.Sub(c.createdAt), wall)
}

// checkUnconfirmed asks the router which acknowledged publications the session has to repeat. It
// sends no publication until the response. The caller holds client.mu.
func (s *session) checkUnconfirmed() {
	c := s.client
	q := &c.publications
	receipt, mustCall := q.CheckUnconfirmed(c.publicationTime())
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
		if q.MustAwaitEarlierNode(nodes) {
			c.goroutines.Go(s.recheckUnconfirmed)
			return true
		}

		q.OnUnconfirmed(s.sessionNumber, nodes)
		q.endedCount++
		c.sendDuePublications(false)
		return true
	}, func(dst []byte, request uint64) []byte {
		return codec.AppendCall(dst, s.serializer, request, nil, wamp.ProcedureUnconfirmed, p)
	})
}

// recheckUnconfirmed asks again after a pause, unless another session has taken over.
func (s *session) recheckUnconfirmed() {
	c := s.client
	if c.sleep(c.ctx, c.timers.LimitBackoff(resume.RecheckInterval)) != nil {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.activeSession == s && c.publications.IsAwaitingUnconfirmed() {
		s.checkUnconfirmed()
		c.sendDuePublications(false)
	}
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

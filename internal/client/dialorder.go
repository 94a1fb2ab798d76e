package client

import (
	"context"
	"iter"
	"time"
)

// A dialOrder determines how one round of connect tries the endpoints.
type dialOrder struct {
	firstEndpoint int
	// headStart is how long an endpoint has to accept the client before the next one is tried too.
	// If it is 0, each attempt waits until the previous one has failed, or waits only for a proxy.
	headStart time.Duration

	// In a search for a better node, leaving is the current session, whose URL is skipped unless it is
	// the only one, and reachAbove is the reach of its node.
	leaving    *session
	reachAbove uint64
	token      *searchToken // nil if each attempt gets its credentials before it dials
}

// orderAfter returns the order that continues with the endpoint after that of s.
func orderAfter(s *session) dialOrder {
	return dialOrder{firstEndpoint: s.endpointIndex + 1}
}

// orderForMove returns the order for leaving a draining node. It starts at the top of the
// list, because a rolling restart would otherwise push all clients onto the same node.
func (c *Client) orderForMove() dialOrder {
	return dialOrder{headStart: c.timers.HeadStart}
}

// A joinOutcome is the result of the attempt to open a session at one endpoint.
type joinOutcome struct {
	endpointIndex int
	session       *session
	err           error
}

// openSessions tries each endpoint that is not draining, and yields the outcomes as they occur.
func (c *Client) openSessions(ctx context.Context, order dialOrder) iter.Seq[joinOutcome] {
	var indexes []int
	for k := range c.endpoints {
		i := (order.firstEndpoint + k) % len(c.endpoints)
		isLeft := order.leaving != nil && order.leaving.endpointIndex == i && len(c.endpoints) > 1
		if !isLeft && !c.isDraining(i) {
			indexes = append(indexes, i)
		}
	}

	return func(yield func(joinOutcome) bool) { c.raceSessions(ctx, indexes, order, yield) }
}

// raceSessions starts an attempt when the previous one has failed or has used up its head start.
// When yield returns false, it abandons the remaining attempts.
func (c *Client) raceSessions(
	ctx context.Context, indexes []int, order dialOrder, yield func(joinOutcome) bool,
) {
	ctx, cancel := context.WithCancel(ctx)
	outcomes := make(chan joinOutcome)
	running := 0
	defer func() {
		cancel()
		for range running {
			late := <-outcomes
			if late.err == nil {
				late.session.messageConn.close()
			}
		}
	}()

	for n, i := range indexes {
		// The head start begins when the attempt has its credentials, so that the application's
		// token function is never called concurrently.
		dialing := make(chan struct{})
		onlyProxyLeft := make(chan struct{}, 1)
		running++
		go func() {
			s, err := c.openSession(ctx, i, order, func() { close(dialing) }, onlyProxyLeft)
			outcomes <- joinOutcome{i, s, err}
		}()

		isLast := n == len(indexes)-1
		var overdue <-chan time.Time
		for started, mayContinue := dialing, false; running > 0 && (isLast || !mayContinue); {
			select {
			case <-started:
				started = nil
				if order.headStart > 0 {
					overdue = time.After(order.headStart)
				}
			case <-onlyProxyLeft:
				if order.headStart == 0 {
					overdue = time.After(connectHeadStart)
				}
			case <-overdue:
				mayContinue = true
			case outcome := <-outcomes:
				running--
				if !yield(outcome) {
					return
				}
				mayContinue = outcome.endpointIndex == i
			}
		}
	}
}

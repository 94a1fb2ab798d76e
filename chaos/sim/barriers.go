package sim

import (
	"time"
)

// This file checks barriers. If a request has x_barrier, and all reachable nodes acknowledge in
// time, then every later publication or call on any of those nodes must reach the client.

// barrierTimeout is the timeout that clients request. The response comes earlier if all nodes have
// acknowledged.
const barrierTimeout = 3 * time.Second

// barrierSpan is the period between the request and the response of a barrier that waited for a
// subscription or registration to reach all nodes. The zero value means that there was no such
// barrier.
type barrierSpan timePeriod

// completedBarrier returns the span of a request with x_barrier, or the zero value if the barrier
// timed out.
func completedBarrier(requestedAt, respondedAt int64, wait time.Duration) (b barrierSpan) {
	if respondedAt < requestedAt+int64(wait) {
		b = barrierSpan{requestedAt, respondedAt}
	}
	return b
}

// publishFromOtherNode tests a barrier by publishing to the subscription from another node.
func (c *randomClients) publishFromOtherNode(sub *subscription) {
	for _, topic := range testTopics {
		if sub.matches(topic) {
			if s := c.sessionOnOtherNode(sub.session.node); s != nil {
				s.publish(topic, 0, publication{})
			}
			return
		}
	}
}

// sessionOnOtherNode returns an open session on another node, or nil if three random picks find
// none.
func (c *randomClients) sessionOnOtherNode(node int) *session {
	for range 3 {
		s := pickRandom(c.random, c.clients).session
		isActive := s != nil && s.state == sessionOpen && s.stalledSince == 0
		if !c.isStopped && isActive && s.node != node {
			return s
		}
	}
	return nil
}

// onSubscribedWithBarrier does nothing unless the SUBSCRIBE had x_barrier and the barrier completed
// in time. It then records the barrier, and tests it by publishing from another node.
func (c *randomClients) onSubscribedWithBarrier(sub *subscription) {
	sub.barrierSpan = completedBarrier(sub.requestedAt, sub.grantedAt, sub.barrierTimeout)
	if sub.barrierSpan.until != 0 {
		c.publishFromOtherNode(sub)
	}
}

// onRegisteredWithBarrier does nothing unless the REGISTER had x_barrier and the barrier completed
// in time. It then records the barrier, and tests it by calling the procedure from another node.
func (c *randomClients) onRegisteredWithBarrier(reg *registration) {
	reg.barrierSpan = completedBarrier(reg.requestedAt, reg.grantedAt, reg.barrierTimeout)
	if reg.barrierSpan.until == 0 {
		return
	}

	for _, uri := range callableURIs {
		if reg.matches(uri) {
			if s := c.sessionOnOtherNode(reg.session.node); s != nil {
				s.call(uri, 0)
			}
			return
		}
	}
}

// guaranteesVisibility reports whether the barrier had completed by the time at, so that the given
// node must know the subscription or registration of session s. The guarantee holds only if no
// fault affects that node or the session's node from shortly before the barrier up to the time
// until.
func (b barrierSpan) guaranteesVisibility(l *ledger, s *session, node int, at, until int64) bool {
	return b.until != 0 && b.until <= at &&
		l.faultLevel(s.node, node, b.from-l.tolerances.faultRecovery, until) == faultLevelHealthy
}

// wasNeededForDelivery reports whether a message from another node was sent so soon after
// SUBSCRIBED or REGISTERED that only the barrier guaranteed its delivery.
func (b barrierSpan) wasNeededForDelivery(l *ledger, s *session, since int64, node int, at int64) bool {
	return b.until != 0 && b.until <= at && at < since+l.tolerances.tablePropagation && s.node != node
}

// randomBarrierTimeout returns the x_barrier of a client's next request, which is usually 0.
func (rc *randomClient) randomBarrierTimeout() time.Duration {
	if rc.randomClients.random.IntN(12) == 0 {
		return barrierTimeout
	}
	return 0
}

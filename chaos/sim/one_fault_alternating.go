package sim

import (
	"slices"
	"time"
)

// startAlternatingPublisher starts an x_once publisher that sends each event through a random node,
// as an HTTP backend behind a load balancer does. It has no subscriptions.
func (r *oneFaultRun) startAlternatingPublisher() {
	w := r.world
	c := r.clients.newResumingClient(r.deliveryChecker)
	c.leavesSilentNode = true
	c.neverRepeats = true
	r.alternatingPublisher = c.application
	c.connect()

	var last *publication
	w.repeat(w.randomDuration(300*time.Millisecond, time.Second), func() {
		x := c.publishingConnection
		switch {
		case r.clients.isStopped || !x.isOpen():
		case last == nil:
			c.publishExactlyOnce(pickRandom(w.random, resumingClientTopics), 0)
			last = r.ledger.oncePublications[len(r.ledger.oncePublications)-1]
		case last.ackedAt != 0:
			last = nil
			c.failedConnectCount = 0
			x.disconnect()
		}
	})
}

// cutsOff reports whether a fault keeps the events of a node from an application for a while.
func (f *tableFault) cutsOff(a *resumingClientApp, node int) bool {
	switch f.row {
	case rowShortPartition, rowLongPartition:
		return f.separates(a, node)
	case rowMachineFailure:
		return f.affects(node)
	}
	return false
}

// isAboutAlternatingPublisher reports whether a notice is the out_of_order that the manual allows
// for a publisher that continues on the subscriber's side.
func (r *oneFaultRun) isAboutAlternatingPublisher(f *tableFault, a *resumingClientApp, n *receivedGapNotice) bool {
	return r.alternatingPublisher != nil && n.Reason == gapReasonOutOfOrder && f.cutsOff(a, hostIndexOf(n.Node))
}

// isReplacedByNotice reports whether such a notice has replaced an event that the alternating
// publisher has sent through a node that was cut off.
func (r *oneFaultRun) isReplacedByNotice(f *tableFault, x expectedDelivery) bool {
	p := x.publication
	if p.oncePublisher == nil || p.oncePublisher != r.alternatingPublisher {
		return false
	}
	if p.sentAt > f.repairedAt+int64(reconnectTimeAfterPartition) {
		return false
	}

	return slices.ContainsFunc(x.application.gapNotices, func(n *receivedGapNotice) bool {
		wasSentThere := slices.ContainsFunc(p.attempts, func(t *publishAttempt) bool {
			return t.session.node == hostIndexOf(n.Node)
		})
		isAboutEvent := wasSentThere && n.receivedAt > p.sentAt && slices.Contains(n.Subscriptions, x.subscription)
		return isAboutEvent && r.isAboutAlternatingPublisher(f, x.application, n)
	})
}

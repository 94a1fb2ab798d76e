package cluster

import (
	"errors"
	"maps"
	"slices"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
	"kleeblatt/transport/link"
)

// Only the sender knows which events a link has lost. It records the peer's subscriptions that they
// were for, and reports those once it routes to the peer again. The peer then closes the
// subscribers that rely on every event (broker/subscribe_lost.go).

const (
	lossReportInterval = int64(time.Second)
	lossReportTimeout  = 5 * time.Minute // a report can wait behind a full window
)

// lostEvents holds the losses that have not been reported to a peer yet.
type lostEvents struct {
	lossRecord
	isReporting  bool
	nextReportAt int64
	matchScratch []*topics.Entry
}

// lossRecord lists the subscriptions of a peer that have missed events.
type lossRecord struct {
	incarnation     gossip.Incarnation // the peer's latest incarnation that has missed any
	subscriptionIDs map[uint64]struct{}
	affectsAll      bool // any subscription may have missed events
}

func (r *lossRecord) isEmpty() bool { return !r.affectsAll && len(r.subscriptionIDs) == 0 }

func (r *lossRecord) add(incarnation gossip.Incarnation, id uint64) {
	if r.affectsAll || len(r.subscriptionIDs) == wire.MaxLossReportIDs {
		r.addAll(incarnation)
		return
	}

	if r.subscriptionIDs == nil {
		r.subscriptionIDs = map[uint64]struct{}{}
	}
	r.subscriptionIDs[id] = struct{}{}
	r.incarnation = incarnation
}

func (r *lossRecord) addAll(incarnation gossip.Incarnation) {
	*r = lossRecord{incarnation: incarnation, affectsAll: true}
}

// restore adds an earlier record, whose report has failed.
func (r *lossRecord) restore(earlier lossRecord) {
	incarnation := r.incarnation
	if r.isEmpty() {
		incarnation = earlier.incarnation
	}

	if earlier.affectsAll {
		r.addAll(incarnation)
	}
	for id := range earlier.subscriptionIDs {
		r.add(incarnation, id)
	}
}

func (h linkHandler) EventLost(head []byte) { h.recordLostEvent(head) }

// recordLostEvent records the peer's subscriptions that match an event. head is the beginning of
// its frame.
func (p *Peer) recordLostEvent(head []byte) {
	incarnation := p.hiddenState.routedIncarnation
	_, _, name, topic, err := wire.ParseDestination(head)
	if err != nil { // the topic is longer than head
		p.recordUnknownLosses(incarnation)
		return
	}

	realm := p.cluster.realms.Get(wamp.UnsafeString(name))
	if realm == nil || wire.IsVolatileHead(head) {
		return
	}

	l := &p.lostEvents
	l.matchScratch = realm.Cell.Load().Broker.Match(topic, l.matchScratch[:0])
	for _, e := range l.matchScratch {
		if e.Nodes.Has(uint8(p.slot)) {
			l.add(incarnation, e.ID)
		}
	}
	clear(l.matchScratch)
}

// recordUnknownLosses is called when this node can no longer tell which events the peer misses,
// usually because it discards the peer's subscriptions.
func (p *Peer) recordUnknownLosses(incarnation gossip.Incarnation) {
	p.lostEvents.addAll(incarnation)
}

// lossReportDueAt returns when reportLostEvents is due, or 0 if it is not. A report waits until
// the peer is routed to, because its subscribers would otherwise return too early and miss more.
func (p *Peer) lossReportDueAt() int64 {
	l := &p.lostEvents
	if l.isEmpty() || l.isReporting || p.state != gossip.Reachable || p.link.State() != link.Up {
		return 0
	}
	return max(l.nextReportAt, 1)
}

// reportLostEvents sends the record to the peer, and restores it if no response arrives.
func (p *Peer) reportLostEvents(now int64) {
	l := &p.lostEvents
	record := l.lossRecord
	l.lossRecord = lossRecord{}
	l.isReporting = true
	l.nextReportAt = now + lossReportInterval

	body := wire.AppendLossReport(nil, wire.LossReport{
		Nonce:         record.incarnation.Nonce,
		Subscriptions: slices.Sorted(maps.Keys(record.subscriptionIDs)),
	})
	p.link.Call(wire.RequestLostEvents, body, lossReportTimeout, func(_ []byte, err error) {
		l.isReporting = false
		isRefused := errors.Is(err, wire.ErrUnknownRequest) || errors.Is(err, wire.ErrRequestRefused)
		if err != nil && !isRefused {
			l.restore(record)
		}
	})
}

func (c *Cluster) serveLostEvents(from string, body []byte, respond func([]byte, bool)) {
	report, err := wire.ParseLossReport(body)
	if err != nil {
		respond(nil, false)
		return
	}

	// Sessions outlast a new incarnation of a running node, but not a restart.
	isAffected := func(l gossip.Incarnation) bool { return l.Nonce == report.Nonce }
	if isAffected(c.incarnation) || slices.ContainsFunc(c.tableReplication.earlierIncarnations, isAffected) {
		c.log.Info("a peer may have discarded events for this node; closing their subscribers of other WAMP libraries",
			"node", from)
		c.workers.Broadcast(worker.Input{Kind: worker.InEventsLost, Loss: &report})
	}
	respond(nil, true)
}

package eventstore

import (
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp/pattern"
)

// A starting node finds most kept subscriptions in its peers' routing tables. Those whose
// subscribers are disconnected are in no table, so each peer lists them before it replies to the
// node's hello. After a crash there can be hundreds of thousands, among millions of others, so the
// list takes many messages and loop iterations.

const (
	// maxSubscriptionsVisitedPerCall bounds how many kept subscriptions one call of ContinueListing
	// visits, and maxSubscriptionListBytes bounds the bytes of the subscriptions that the call
	// sends. A call may exceed both, because it always finishes the shard (about a thousandth of
	// the kept subscriptions) that it has begun.
	maxSubscriptionsVisitedPerCall = 8192
	maxSubscriptionListBytes       = 64 << 10
)

// subscriptionListProgress is the progress of sending the list of kept subscriptions to a starting
// peer.
type subscriptionListProgress struct {
	inProgress bool
	nextShard  int // the next shard of kept subscriptions to list, see pattern.NumShards
}

// TablesReceived records that the routing tables of the peer in slot have arrived. A starting node
// then requests the list again, because a subscriber may have disconnected after the peer had made
// the list, and before it sent its tables.
func (r *Roster) TablesReceived(now int64, slot uint8) {
	r.now = now
	r.links[slot].needsNewList = true
	r.requestNewList(slot)
}

func (r *Roster) requestNewList(slot uint8) {
	if l := &r.links[slot]; l.needsNewList && l.isUp && !l.awaitsReply && !r.isServing {
		l.needsNewList = false
		l.awaitsReply = true
		r.sendStatus(slot, statusHello, false, nil)
	}
}

// IsListingPending reports whether the peer in the given slot still waits for parts of the list of
// kept subscriptions, which ContinueListing sends.
func (r *Roster) IsListingPending(slot uint8) bool {
	return r.links[slot].isUp && r.links[slot].subscriptionListProgress.inProgress
}

// ContinueListing sends the peer in slot the next part of the list of kept subscriptions. The last
// part is the reply to the peer's hello.
func (r *Roster) ContinueListing(now int64, slot uint8) {
	r.now = now
	l := &r.links[slot].subscriptionListProgress
	advertising := r.advertisingPeers(slot)

	var listed []Subscription
	var work, bytes int
	for l.nextShard < pattern.NumShards && work < maxSubscriptionsVisitedPerCall && bytes < maxSubscriptionListBytes {
		for x := range r.keptSubscriptions.mutableTopics.byKey.ExactValuesInShard(l.nextShard) {
			work++
			if !r.isAdvertised(x, advertising) {
				listed = append(listed, x.subscription())
				bytes += len(x.element)
			}
		}
		l.nextShard++
	}

	l.inProgress = l.nextShard < pattern.NumShards
	for len(listed) > 0 || !l.inProgress {
		part := subscriptionsFittingMessage(listed)
		listed = listed[len(part):]
		if len(listed) == 0 && !l.inProgress {
			r.sendStatus(slot, statusReply, false, part)
			return
		}
		r.sendStatus(slot, statusUpdate, false, part)
	}
}

// subscriptionsFittingMessage returns the longest prefix of listed that goes into one message.
func subscriptionsFittingMessage(listed []Subscription) []Subscription {
	n := 0
	for bytes := 0; n < len(listed) && bytes < maxSubscriptionListBytes; n++ {
		bytes += len(listed[n].Realm) + len(listed[n].Topic)
	}
	return listed[:n]
}

// advertisingPeers returns the peers whose sets a starting node can be expected to receive: those
// that are up and not leaving. The starting node's own slot may still have the entries of its
// previous incarnation.
func (r *Roster) advertisingPeers(startingSlot uint8) (nodes topics.NodeSet) {
	for _, m := range r.nodeRecords[1:] {
		if m.Up && !m.Leaving && m.Slot != startingSlot {
			nodes.Add(m.Slot)
		}
	}
	return nodes
}

// isAdvertised reports whether a starting node learns of x through the routing tables. That is the
// case if x has subscribers on one of the given peers, or on this node while it is not leaving. A
// node relies on no peer for its own subscribers, because they may have moved there after the
// starting node had fetched that peer's tables.
func (r *Roster) isAdvertised(x *keptSubscription, advertising topics.NodeSet) bool {
	if x.subscribers.wasLocal {
		return !x.subscribers.workers.Empty() && !r.localNodeRecord().Leaving
	}

	others := x.subscribers.nodes
	others.AndNot(advertising)
	return others != x.subscribers.nodes
}

package tables

import (
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/wire"
)

// This file applies the elements of other nodes to the tables. The caller decides which nodes are
// routed to.

// SetTime sets the wall-clock time in milliseconds. Subscriptions that later RemoteAdd calls create
// get it as their creation time.
func (t *Tables) SetTime(now int64) { t.wallClockMillis = now }

// RemoteAdd adds an element of a peer to the routing index. It references the nodeName and element
// strings only until the element is removed.
func (t *Tables) RemoteAdd(node route.NodeSlot, nodeName string, element string, out []Effect) ([]Effect, error) {
	e, k, err := t.parseRemoteElement(element)
	if err != nil || k.realmIndex < 0 {
		return out, err
	}
	isRoutingElement := e.Kind == wire.Interest || e.Kind == wire.Registration ||
		e.Kind == wire.SubscriptionNote || e.Kind == wire.Shard || isTakeoverRight(e.Kind)
	if !isRoutingElement {
		return out, nil
	}

	switch e.Kind {
	case wire.ForceReregisterRight, wire.OwnerTokenRight:
		t.observeClock(node, e.HybridClock)
		key, h := takeoverRightFromElement(k, node, &e)
		t.addTakeoverRight(key, h)
		return t.maybeTakeOverByOwner(key.key, node, e.Session, out), nil
	case wire.Shard:
		t.addShardHash(calleeKeyFromElement(k, node, &e), e.ShardNameHash)
		return out, nil
	case wire.Interest:
		t.setNodeInterest(k, t.subscriptionEntry(k), uint8(node), true)
		return out, nil
	case wire.SubscriptionNote:
		if t.metaEvents != nil {
			k.kind = wire.Interest
			t.metaEvents.subscriberChanged(k, node, e.Session, e.Subscribed)
		}
		return out, nil
	}

	t.observeClock(node, e.HybridClock)
	if e.Tentative {
		claim := remoteClaim{node, nodeName, element, e.Session, e.HybridClock, e.Invoke}
		return t.handleRemoteClaim(k, claim, out), nil
	}

	t.addCallee(k, e.Invoke, procedures.Callee{
		Node: uint8(node), Session: e.Session, Order: e.HybridClock, NodeName: nodeName,
		Concurrency: e.Concurrency, DiscloseCaller: e.DiscloseCaller,
		ForwardTimeout: e.ForwardTimeout,
	})
	out = t.maybeTakeOverByOwner(k, node, e.Session, out)
	return t.handleRemoteConfirmation(k, e.Invoke, out), nil
}

// RemoteRemove undoes RemoteAdd.
func (t *Tables) RemoteRemove(node route.NodeSlot, nodeName string, element string) {
	e, k, err := t.parseRemoteElement(element)
	if err != nil || k.realmIndex < 0 {
		return
	}
	if e.Kind != wire.Interest && e.Kind != wire.Registration && e.Kind != wire.Shard && !isTakeoverRight(e.Kind) {
		return
	}

	if e.Kind == wire.Shard {
		t.removeShardHash(calleeKeyFromElement(k, node, &e), e.ShardNameHash)
		return
	}
	if isTakeoverRight(e.Kind) {
		t.removeTakeoverRight(takeoverRightFromElement(k, node, &e))
		return
	}
	if e.Tentative {
		t.dropClaim(k, func(c *remoteClaim) bool { return c.node == node && c.element == element })
		return
	}
	if e.Kind == wire.Interest {
		t.removeInterest(k, uint8(node))
		return
	}

	// A different Order means that the session has registered again, and that newer callee must
	// stay.
	if c := t.registration(k).Callee(uint8(node), e.Session); c != nil && c.Order == e.HybridClock {
		t.removeCallee(k, uint8(node), e.Session)
	}
}

func (t *Tables) removeInterest(k tableKey, node uint8) {
	if e := t.subscriptionEntry(k); e != nil && e.Nodes.Has(node) {
		t.setNodeInterest(k, e, node, false)
	}
}

func (t *Tables) parseRemoteElement(element string) (wire.Element, tableKey, error) {
	e, err := wire.ParseElement(element)
	if err != nil {
		t.unknownElementCount++
		return e, tableKey{}, err
	}

	k := tableKey{realmIndex: -1, kind: e.Kind, match: e.Match, uri: e.URI}
	r := t.openRealm(e.Realm)
	if r != nil {
		k.realmIndex = r.Index
	}
	if r == nil || !r.Served() {
		t.unknownElementCount++
	}
	return e, k, nil
}

// Hidden records that this node has stopped routing messages to a peer, whose elements the caller
// now removes one by one. The peer's tentative registrations are dropped at once, and its remaining
// registrations no longer block new ones.
func (t *Tables) Hidden(node route.NodeSlot) {
	t.dropClaimsOfNode(node)
	t.unroutedNodes.Add(uint8(node))
}

// Shown undoes Hidden. It is called when routing to the peer resumes, or when all of the peer's
// elements have been removed.
func (t *Tables) Shown(node route.NodeSlot) { t.unroutedNodes.Remove(uint8(node)) }

// removeUnroutedCallees removes from registration k the callees on peers that this node has stopped
// routing to. It is called before the registration changes.
func (t *Tables) removeUnroutedCallees(k tableKey) {
	if t.unroutedNodes.Empty() || k.kind != wire.Registration {
		return
	}

	for r := t.registration(k); r != nil; r = t.registration(k) {
		i := slices.IndexFunc(r.Callees, func(c procedures.Callee) bool {
			return c.Node != 0 && t.unroutedNodes.Has(c.Node)
		})
		if i < 0 {
			return
		}
		t.removeCallee(k, r.Callees[i].Node, r.Callees[i].Session)
	}
}

// HideNode removes all elements of a node whose slot is to be reused. It scans all registrations,
// and all subscriptions if the node still has any.
func (t *Tables) HideNode(node route.NodeSlot) {
	t.dropClaimsOfNode(node)
	for i := range t.draftSnapshots {
		t.purgeInterests(i, uint8(node))
		t.purgeCallees(i, uint8(node))
	}
	t.dropTakeoverRights(node)
}

func (t *Tables) purgeInterests(realm int, node uint8) {
	if t.interestCounts[node] == 0 {
		return
	}

	t.entriesToRemove = t.entriesToRemove[:0]
	for e := range t.draftSnapshots[realm].Broker.All {
		if e.Nodes.Has(node) {
			t.entriesToRemove = append(t.entriesToRemove,
				entryToRemove{key: tableKey{realm, wire.Interest, e.Match, e.Topic}})
		}
	}

	for _, g := range t.entriesToRemove {
		t.removeInterest(g.key, node)
	}
	clear(t.entriesToRemove)
}

func (t *Tables) purgeCallees(realm int, node uint8) {
	t.entriesToRemove = t.entriesToRemove[:0]
	for r := range t.draftSnapshots[realm].Dealer.All {
		for i := range r.Callees {
			if c := &r.Callees[i]; c.Node == node {
				t.entriesToRemove = append(t.entriesToRemove,
					entryToRemove{tableKey{realm, wire.Registration, r.Match, r.Procedure}, c.Session})
			}
		}
	}

	for _, g := range t.entriesToRemove {
		t.removeCallee(g.key, node, g.session)
	}
	clear(t.entriesToRemove)
}

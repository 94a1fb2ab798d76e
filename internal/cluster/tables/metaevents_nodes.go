package tables

import (
	"cmp"
	"slices"
	"strings"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// This file derives the meta events of registrations and subscriptions when a node returns or is
// permanently lost.

func (n *nodeMetaEvents) isUntracked(realm int) bool {
	_, untracked := n.untrackedRealms[realm]
	return untracked
}

func (n *nodeMetaEvents) setUntracked(realm int) {
	if n.untrackedRealms == nil {
		n.untrackedRealms = map[int]struct{}{}
	}
	n.untrackedRealms[realm] = struct{}{}
}

// sortSessionEntryKeys sorts the keys in place and returns them, so that their events have a
// deterministic order.
func sortSessionEntryKeys(all []*sessionEntryKey) []*sessionEntryKey {
	slices.SortFunc(all, func(a, b *sessionEntryKey) int {
		return cmp.Or(
			cmp.Compare(a.realmIndex, b.realmIndex),
			cmp.Compare(a.kind, b.kind),
			cmp.Compare(a.match, b.match),
			strings.Compare(a.uri, b.uri),
			cmp.Compare(a.session, b.session),
		)
	})
	return all
}

// beginSync is called before a node's elements are added again. If the node was considered
// permanently lost, its subscriptions were reported as deleted, and this method schedules new
// on_create events for them.
func (m *metaEvents) beginSync(node route.NodeSlot) {
	if m == nil || !m.lostNodes.Has(uint8(node)) {
		return
	}

	for realm := range m.realms { // these subscriptions were reported as deleted, so they need a new on_create
		if !m.hasSubscriptionListener(realm) {
			continue
		}
		for _, k := range m.subscriptionsOnlyOn(realm, node) {
			m.deferCreateEvent(k)
		}
	}

	m.lostNodes.Remove(uint8(node))
}

// reportRemovalsAfterSync queues the meta events for the callees and interests that a node had when
// it became unreachable, and no longer has.
func (m *metaEvents) reportRemovalsAfterSync(node route.NodeSlot) {
	if m == nil {
		return
	}

	n := &m.nodes[node]
	var callees, topics []*sessionEntryKey
	for c := range n.calleesBeforeUnreachable {
		callees = append(callees, &c)
	}
	for _, c := range sortSessionEntryKeys(callees) {
		m.decrementOrDelete(m.unreportedRemovalCounts, c.tableKey)
		m.reportUnregister(c.tableKey, n.calleesBeforeUnreachable[*c], c.session,
			m.reportedCalleeCount(c.tableKey, m.tables.registration(c.tableKey)))
	}

	for k := range n.topicsBeforeUnreachable {
		topics = append(topics, &sessionEntryKey{tableKey: k}) // an interest belongs to the node, not to a session
	}
	for _, x := range sortSessionEntryKeys(topics) {
		k := x.tableKey
		m.decrementOrDelete(m.unreportedRemovalCounts, k)
		if m.hasSubscriptionListener(k.realmIndex) {
			m.reportInterestRemoved(k, m.tables.existingOrNewEntryID(k), node, m.tables.subscriptionEntry(k))
		}
	}

	n.calleesBeforeUnreachable = nil
	n.topicsBeforeUnreachable = nil
}

// reportAddedCallees queues the deferred meta events for the callees that were added while the node
// resent its set.
func (m *metaEvents) reportAddedCallees(node route.NodeSlot) {
	if m == nil {
		return
	}

	n := &m.nodes[node]
	addedCallees := n.addedCallees
	n.addedCallees = nil
	n.untrackedRealms = nil

	for _, c := range addedCallees {
		r := m.tables.registration(c.tableKey)
		otherCalleeCount := m.reportedCalleeCount(c.tableKey, r)
		m.decrementOrDelete(m.unreportedCalleeCounts, c.tableKey)
		if callee := r.Callee(uint8(node), c.session); callee != nil {
			m.reportRegister(c.tableKey, r.IDOf(callee), c.session, otherCalleeCount)
		}
	}
}

// nodeGone queues the meta events for the callees and subscribers of a permanently lost node. It
// scans all subscriptions of each realm in which a local client subscribes to subscription meta
// events.
func (m *metaEvents) nodeGone(node route.NodeSlot) {
	if m == nil {
		return
	}

	m.lostNodes.Add(uint8(node))
	n := &m.nodes[node]
	for _, c := range n.addedCallees {
		m.decrementOrDelete(m.unreportedCalleeCounts, c.tableKey)
	}
	n.addedCallees = nil

	for realm := range m.realms {
		if m.hasSubscriptionListener(realm) {
			m.reportNodeUnsubscribes(realm, node)
		}
	}
	m.reportRemovalsAfterSync(node)

	for realm := range m.realms {
		if m.hasSubscriptionListener(realm) {
			m.reportLostNodeTopicsDeleted(realm, node)
		}
	}

	n.untrackedRealms = nil
}

// reportNodeUnsubscribes queues on_unsubscribe for all tracked subscribers of the node.
func (m *metaEvents) reportNodeUnsubscribes(realm int, node route.NodeSlot) {
	var all []*sessionEntryKey
	for k, subscribers := range m.realms[realm].subscribersByTopic {
		for _, x := range subscribers {
			if x.node == node {
				all = append(all, &sessionEntryKey{k, x.session})
			}
		}
	}

	for _, x := range sortSessionEntryKeys(all) {
		m.reportUnsubscribe(x.tableKey, m.tables.existingOrNewEntryID(x.tableKey), x.session)
	}
}

// reportLostNodeTopicsDeleted queues on_delete for the subscriptions that only a lost node had,
// although they are still in the tables.
func (m *metaEvents) reportLostNodeTopicsDeleted(realm int, node route.NodeSlot) {
	for _, k := range m.subscriptionsOnlyOn(realm, node) {
		m.reportTopicDeleted(k, m.tables.existingOrNewEntryID(k))
	}
}

// subscriptionsOnlyOn returns the subscriptions that are in the tables only because of a node that
// is gone.
func (m *metaEvents) subscriptionsOnlyOn(realm int, node route.NodeSlot) (all []tableKey) {
	for e := range m.tables.draftSnapshots[realm].Broker.All {
		k := tableKey{realm, wire.Interest, e.Match, e.Topic}
		if e.Nodes.Has(uint8(node)) && !m.hasSubscribers(e) && m.unreportedRemovalCounts[k] == 0 &&
			!wamp.IsReservedURI(wamp.UnsafeBytes(e.Topic)) {
			all = append(all, k)
		}
	}
	return all
}

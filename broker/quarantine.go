package broker

import (
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
)

func (b *Broker) isQuarantined(slot uint32, id uint64) bool {
	return b.core.Quarantine.Affects(slot) && b.core.Quarantine.Covers(slot, b.PermissionOfSubscription(id))
}

// PermissionOfSubscription returns the permission that a subscription or a presence membership
// needs.
func (b *Broker) PermissionOfSubscription(subscriptionID uint64) session.Permission {
	t, _ := b.topicOf(subscriptionID)
	return session.Permission{Action: auth.Subscribe, Match: t.match, URI: t.topic}
}

// OnPermissionConfirmed sends a session the member list that it missed while the permission was
// quarantined.
func (b *Broker) OnPermissionConfirmed(slot uint32, p session.Permission) {
	if m := b.presence.findMembership(slot, roomName{b.core.Sessions.BySlot[slot].Realm.Name, p.URI}); m != nil {
		b.presence.requestMissedMemberList(m)
	}
}

// isResultQuarantined reports whether the caller of a meta procedure must not get its result.
func (b *Broker) isResultQuarantined(slot uint32, callID uint64) bool {
	if !b.core.Quarantine.Affects(slot) {
		return false
	}
	if call := b.eventRecovery.historyReads.lastEvents.calls[callID]; call != nil {
		return b.isQuarantined(slot, call.query.ID)
	}
	return b.core.Quarantine.Covers(slot, b.host.PermissionOfRead(slot, callID))
}

// isFromLocalSource is isFromLocalClient for an event of a kept subscription, which may be
// replayed.
func (b *Broker) isFromLocalSource(f *wire.Frame) bool {
	return f.Flags&wire.FlagInReplayBuffer != 0 && f.Source().Node == b.eventRecovery.store.Source().Node &&
		!f.IsOrphanedTestament()
}

func (b *Broker) isKeptEventQuarantined(slot uint32, f *wire.Frame, subscriptionID uint64) bool {
	return !b.isFromLocalSource(f) && b.isQuarantined(slot, subscriptionID)
}

// isFromLocalClient reports whether a client of this node has made a live publication, which
// arrived from node. The router's own events and testaments do not count, because they can carry
// the data of other nodes.
func isFromLocalClient(f *wire.Frame, node route.NodeSlot) bool {
	return node == 0 && f.Kind == wire.Publish && f.From.Session != 0
}

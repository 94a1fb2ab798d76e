package broker

import (
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A presence member receives the full list of members first, and then only the changes. While the
// member's outbox is congested, the member receives no updates, and afterwards it receives the full
// list again. Updates therefore do not pile up for a slow client, and its list still ends up
// correct.

// maxMemberListBytes limits the total size of the member lists that a node sends with one presence
// update. When thousands of sessions join a large topic at once, their lists together would
// overflow the outboxes, so those beyond the limit get the list with the next update.
const maxMemberListBytes = 256 << 20

// The forms of a presence EVENT: the changes since the last update, the full member list, a member
// list that is marked as possibly incomplete, or the notice that such a list is now complete. They
// are sent in this order, because the notice covers the changes of its own update.
const (
	presencePayloadChangesOnly = iota
	presencePayloadFullList
	presencePayloadPartialList
	presencePayloadCompletion
	numPresenceForms
)

// onUpdate delivers a presence update to the topic's members on this worker. Each form of the
// update is encoded once per serializer.
func (r *presenceRooms) onUpdate(u *route.PresenceUpdate) {
	room := r.byName[roomName{u.Realm, u.Topic}]
	if room == nil {
		return
	}

	var audiences [numPresenceForms][wamp.SerializerBound][]*presenceMember
	var waiting *presenceMember
	listBytesLeft := r.listBytesPerUpdate
	for _, m := range room.members {
		if r.completePartialList(m, u) {
			to := &audiences[presencePayloadCompletion][r.sessions.Receivers[m.slot].Serializer]
			*to = append(*to, m)
		}

		sendsMemberList := m.subscribedSent && u.Members != nil &&
			(!m.hasCurrentMemberList || (m.hasPartialMemberList && !u.Partial)) &&
			!r.awaitsLaterList(m, u)
		if sendsMemberList && listBytesLeft <= 0 {
			sendsMemberList = false
			waiting = m
		}

		if form, ok := r.selectPresenceForm(m, u, sendsMemberList); ok {
			to := &audiences[form][r.sessions.Receivers[m.slot].Serializer]
			*to = append(*to, m)
			if sendsMemberList {
				listBytesLeft -= len(u.Members)
			}
		}
	}

	if waiting != nil {
		r.sendRoomOpToTables(route.OpListRoomMembers, waiting)
	}

	payloadByForm := [numPresenceForms]any{
		presencePayloadChangesOnly: u.Changes,
		presencePayloadFullList:    codec.Dict{{Key: "members", Value: u.Members}},
		presencePayloadPartialList: codec.Dict{{Key: "members", Value: u.Members}, {Key: "partial", Value: true}},
		presencePayloadCompletion:  codec.Dict{{Key: "complete", Value: true}},
	}
	for form := range audiences {
		for serializer, members := range audiences[form] {
			if len(members) > 0 {
				r.sendPresence(room, members, wamp.Serializer(serializer), payloadByForm[form])
			}
		}
	}
}

func (r *presenceRooms) awaitsLaterList(m *presenceMember, u *route.PresenceUpdate) bool {
	_, isWaiting := slices.BinarySearch(u.WaitingSessions, r.sessions.BySlot[m.slot].ID)
	return isWaiting
}

// completePartialList reports whether a member gets a notice in place of a second list, and records
// that. This requires that it has received a partial list and every change since.
func (r *presenceRooms) completePartialList(m *presenceMember, u *route.PresenceUpdate) bool {
	isDue := m.hasPartialMemberList && !u.Partial
	if !isDue || !m.acceptsCompletion || !m.hasCurrentMemberList || r.withholdsUpdates(m) {
		return false
	}

	m.hasPartialMemberList = false
	return true
}

func (r *presenceRooms) withholdsUpdates(m *presenceMember) bool {
	return r.sessions.Receivers[m.slot].Flags&session.OutboxCongestedFlag != 0 ||
		r.broker.isQuarantined(m.slot, m.room.subscriptionID)
}

// selectPresenceForm selects whether a member receives a presence update as changes, as a list or
// as a partial list, and records whether the member's list is then up to date. ok is false if the
// member receives nothing.
func (r *presenceRooms) selectPresenceForm(
	m *presenceMember,
	u *route.PresenceUpdate,
	withList bool,
) (form int, ok bool) {
	switch {
	case !withList && (!m.hasCurrentMemberList || u.Changes == nil):
		return 0, false
	case r.withholdsUpdates(m):
		m.hasCurrentMemberList = false
		return 0, false
	case !withList:
		return presencePayloadChangesOnly, true
	}

	m.hasCurrentMemberList = true
	m.hasPartialMemberList = u.Partial && m.hasListFromEarlierSession
	if m.hasPartialMemberList {
		return presencePayloadPartialList, true
	}
	return presencePayloadFullList, true
}

// sendPresence sends one presence EVENT to members that share a serializer. A client that cannot
// receive the event loses its membership, because its member list would be wrong.
func (r *presenceRooms) sendPresence(room *presenceRoom, members []*presenceMember, s wamp.Serializer, value any) {
	_, p := codec.AppendPayload(nil, wamp.MsgPack, []any{value}, nil)
	p, err := r.transcoding.TranscodePayload(wamp.MsgPack, s, p, codec.LossUseNearestOrNull)
	msg := r.encodeEvent(s, room.subscriptionID, p)

	conns := make([]session.Conn, 0, len(members))
	for _, m := range members {
		if !m.hasCurrentMemberList { // an earlier form of this update has ended the membership
			continue
		}
		if to := &r.sessions.Receivers[m.slot]; err == nil && uint64(len(msg)) <= uint64(to.MaxMessageBytes) {
			conns = append(conns, to.Conn)
			continue
		}

		r.stats.EventsTooLarge++
		r.broker.tailUnsubscribe(m.slot, room.subscriptionID,
			"revoked because the members do not fit in a message", wamp.ErrPayloadSizeExceeded)
		m.hasCurrentMemberList = false
		r.removeMember(m, route.OpLeaveRoom)
		r.broker.sendSubscriptionRevoked(m.slot, room.subscriptionID, wamp.ErrPayloadSizeExceeded)
	}

	if len(conns) > 0 {
		r.fanOut(conns, msg)
	}
}

// sendPresenceSequenceNumber sends a member the order number of its new presence state, which ranks
// the states of one user (x_order). The number follows the response to the request that set the
// state. m may be nil.
func (r *presenceRooms) sendPresenceSequenceNumber(m *presenceMember, order uint64) {
	if m == nil || !m.wantsSequenceNumbers || !m.subscribedSent {
		return
	}

	s := r.sessions.Receivers[m.slot].Serializer
	_, p := codec.AppendPayload(nil, s, []any{codec.Dict{{Key: "order", Value: order}}}, nil)
	r.sendEvent(m.slot, m.room.subscriptionID, p)
}

// markMemberListsStale marks a session's member lists as out of date. It is called when the
// session's outbox has dropped an event, which may have been a presence update.
func (r *presenceRooms) markMemberListsStale(slot uint32) {
	for _, m := range r.bySlot[slot] {
		m.hasCurrentMemberList = false
	}
}

// requestMissedMemberLists requests the member lists that a session has missed, once it can receive
// them again.
func (r *presenceRooms) requestMissedMemberLists(slot uint32) {
	for _, m := range r.sortedMemberships(slot) {
		r.requestMissedMemberList(m)
	}
}

func (r *presenceRooms) requestMissedMemberList(m *presenceMember) {
	if m.subscribedSent && !m.hasCurrentMemberList {
		r.sendRoomOpToTables(route.OpListRoomMembers, m)
	}
}

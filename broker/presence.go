package broker

import (
	"cmp"
	"crypto/sha256"
	"maps"
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A SUBSCRIBE with x_presence makes a session a member of a room, which is the presence list of a
// topic (see package tables). A membership is a subscription with its own id, which is not in the
// routing table. No publication can reach a membership, and presence updates reach no other
// subscription. presence_messages.go handles the clients' requests, and presence_updates.go
// delivers the updates.

const (
	// maxPresenceStateBytes limits the size of a presence member's state, in MessagePack. Every
	// node stores the state, and every member of the topic receives it.
	maxPresenceStateBytes = 1 << 10
	// maxMemberElementBytes bounds a member's table element. The tables accept elements of up to 32
	// KiB.
	maxMemberElementBytes = 24 << 10
	// minMemberTokenBytes is the minimum length of the secret token in the option x_member. The
	// token must be hard to guess, because another client that knows it can end the membership.
	minMemberTokenBytes = 16
	// maxPresenceSequenceNumber caps the option x_order, which ranks the presence states of one
	// user. Later states get higher numbers, and the cap leaves room for them below 2^53, the limit
	// of exact integers in JSON.
	maxPresenceSequenceNumber = 1 << 52
)

const (
	roomFullText  = "the list of this topic's members has reached its size limit; use smaller states or several topics"
	notMemberText = "this session is not a member of the topic; subscribe with x_presence first"
)

// presenceRooms holds the presence memberships of a worker's sessions, grouped by topic. Its maps
// are nil while there are no memberships.
type presenceRooms struct {
	broker      *Broker
	sessions    *session.Table
	transcoding *session.TranscodingState
	stats       *session.Counters

	listBytesPerUpdate int // this worker's share of maxMemberListBytes

	byName map[roomName]*presenceRoom
	byID   map[uint64]*presenceRoom
	bySlot map[uint32]map[*presenceRoom]*presenceMember // each session's memberships, by slot
}

type roomName struct{ realm, topic string }

// presenceRoom holds the presence members of one topic whose sessions are on this worker.
type presenceRoom struct {
	roomName
	subscriptionID uint64 // the subscription id that the members' updates use
	members        []*presenceMember
}

type presenceMember struct {
	room              *presenceRoom
	slot              uint32
	indexInRoom       int    // this member's position in room.members
	chargedTableBytes int    // the memory that this membership is charged in the budget of the tables
	joinProposalID    uint64 // the token of the proposal that created this membership

	pendingSubscribeCount     int  // the number of this member's SUBSCRIBEs that have no response yet
	subscribedSent            bool // SUBSCRIBED has been sent
	hasListFromEarlierSession bool // the client has a member list from an earlier session with the same authid
	hasCurrentMemberList      bool // the client has received a member list and all changes since
	hasPartialMemberList      bool // the last member list that the client received was marked as possibly incomplete
	// the client sent x_order, so it receives the order number of each state that it sets
	wantsSequenceNumbers bool
	acceptsCompletion    bool // the client sent x_complete
}

func (r *presenceRooms) findMembership(slot uint32, name roomName) *presenceMember {
	return r.bySlot[slot][r.byName[name]]
}

func (r *presenceRooms) hasMembership(slot uint32, id uint64) bool {
	return r.bySlot[slot][r.byID[id]] != nil
}

// sortedMemberships returns a session's memberships in a deterministic order.
func (r *presenceRooms) sortedMemberships(slot uint32) []*presenceMember {
	if len(r.bySlot[slot]) == 0 {
		return nil
	}
	return slices.SortedFunc(maps.Values(r.bySlot[slot]), func(a, b *presenceMember) int {
		return cmp.Compare(a.joinProposalID, b.joinProposalID)
	})
}

// readMemberOption reads the option x_member, [token, join count], into x and reports whether it is
// valid or absent. The token is a secret, so only its hash is stored.
func readMemberOption(x *wire.Member, s wamp.Serializer, value []byte) bool {
	if len(value) == 0 || len(value) > maxPresenceStateBytes {
		return len(value) == 0
	}

	v := codec.ReadValue(s, value)
	pair, _ := v.([]any)
	if len(pair) != 2 {
		return v == nil
	}

	token, _ := pair[0].(string)
	joinCount, isNumber := pair[1].(uint64)
	digest := sha256.Sum256([]byte(token))
	x.ClientTokenHash = string(digest[:wire.OwnerTokenHashBytes])
	x.JoinCount = joinCount
	return isNumber && len(token) >= minMemberTokenBytes
}

// readPresenceOrderOption reads the option x_order, which may be absent. The value need not be
// authenticated, because it only ranks the presence states of one user.
func readPresenceOrderOption(x *wire.Member, s wamp.Serializer, value []byte) bool {
	if len(value) == 0 || len(value) > maxPresenceStateBytes {
		return len(value) == 0
	}

	v := codec.ReadValue(s, value)
	order, isNumber := v.(uint64)
	x.StateSequenceNumber = min(order, maxPresenceSequenceNumber)
	return isNumber || v == nil
}

// checkMembershipFits checks that a membership's table element is not too large and fits in the
// memory budget of the tables. m is nil if the session is not a member yet.
func (r *presenceRooms) checkMembershipFits(
	slot uint32,
	m *presenceMember,
	name roomName,
	element string,
) (err, reason string) {
	additionalBytes := session.MembershipTableBytes(name.realm, name.topic, element)
	if m != nil {
		additionalBytes -= m.chargedTableBytes
	}

	switch {
	case len(element) > maxMemberElementBytes:
		return wamp.ErrPayloadSizeExceeded,
			"the topic, the authid and the state are too long for presence; use shorter names"
	case additionalBytes > 0 && !r.broker.host.MayAddTableEntry(slot, additionalBytes):
		return wamp.ErrUnavailable, session.TablesFullText
	}
	return "", ""
}

// setMembershipCharge sets how many bytes of routing table memory a membership uses, and adjusts
// its session's total by the difference.
func (r *presenceRooms) setMembershipCharge(m *presenceMember, bytes int) {
	r.broker.core.ResourceUsage.TableMemory.Add(m.slot, bytes-m.chargedTableBytes)
	m.chargedTableBytes = bytes
}

func (r *presenceRooms) addMember(
	slot uint32,
	name roomName,
	joinProposalID uint64,
	hasListFromEarlierSession bool,
) *presenceMember {
	if r.bySlot == nil {
		r.byName = map[roomName]*presenceRoom{}
		r.byID = map[uint64]*presenceRoom{}
		r.bySlot = map[uint32]map[*presenceRoom]*presenceMember{}
	}

	room := r.byName[name]
	if room == nil {
		room = &presenceRoom{roomName: name}
		for room.subscriptionID == 0 || r.byID[room.subscriptionID] != nil {
			room.subscriptionID = r.unusedSubscriptionID()
		}
		r.byName[name] = room
		r.byID[room.subscriptionID] = room
	}

	m := &presenceMember{
		room:                      room,
		slot:                      slot,
		indexInRoom:               len(room.members),
		joinProposalID:            joinProposalID,
		hasListFromEarlierSession: hasListFromEarlierSession,
	}
	room.members = append(room.members, m)
	if r.bySlot[slot] == nil {
		r.bySlot[slot] = map[*presenceRoom]*presenceMember{}
	}
	r.bySlot[slot][room] = m
	return m
}

// beginJoin records a SUBSCRIBE of the member, which ends with confirmJoin or failJoin.
func (m *presenceMember) beginJoin(wantsSequenceNumbers, acceptsCompletion bool) {
	m.pendingSubscribeCount++
	m.wantsSequenceNumbers = wantsSequenceNumbers
	m.acceptsCompletion = acceptsCompletion
}

// confirmJoin records that the tables have accepted the member's element. The member needs a new
// member list.
func (r *presenceRooms) confirmJoin(m *presenceMember, element string) {
	m.pendingSubscribeCount--
	m.subscribedSent = true
	m.hasCurrentMemberList = false
	r.setMembershipCharge(m, session.MembershipTableBytes(m.room.roomName.realm, m.room.roomName.topic, element))
}

// failJoin records that the tables have refused a SUBSCRIBE. The membership ends, unless another
// SUBSCRIBE has succeeded or is pending.
func (r *presenceRooms) failJoin(m *presenceMember) {
	m.pendingSubscribeCount--
	if !m.subscribedSent && m.pendingSubscribeCount == 0 {
		r.removeMember(m, route.OpLeaveRoom)
	}
}

// removeMember ends a presence membership and sends op to the cluster loop. op is OpLeaveRoom, or
// OpDisconnectFromRoom if the user should stay listed for resume_grace.
func (r *presenceRooms) removeMember(m *presenceMember, op route.OpKind) {
	room := m.room
	r.setMembershipCharge(m, 0)
	r.sendRoomOpToTables(op, m)

	last := len(room.members) - 1
	moved := room.members[last]
	room.members[m.indexInRoom] = moved
	moved.indexInRoom = m.indexInRoom
	room.members[last] = nil
	room.members = room.members[:last]
	if last == 0 {
		delete(r.byName, room.roomName)
		delete(r.byID, room.subscriptionID)
		r.sendRoomOpToTables(route.OpUnwatchRoom, m)
	}

	delete(r.bySlot[m.slot], room)
	if len(r.bySlot[m.slot]) == 0 {
		delete(r.bySlot, m.slot)
	}
	if len(r.bySlot) == 0 {
		r.byName = nil
		r.byID = nil
		r.bySlot = nil
	}
}

func (r *presenceRooms) sendRoomOpToTables(kind route.OpKind, m *presenceMember) {
	r.broker.core.NotifyTables(route.Op{
		Kind:    kind,
		Realm:   m.room.realm,
		URI:     m.room.topic,
		Session: r.sessions.BySlot[m.slot].ID,
	})
}

// memberOf returns the presence membership for which a proposal was made, or nil if the membership
// has ended.
func (r *presenceRooms) memberOf(p *session.Proposal) *presenceMember {
	q := &p.WaitingRequests[0]
	m := r.findMembership(q.Slot, roomName{p.Op.Realm, p.Op.URI})
	if m != nil && m.joinProposalID <= p.ProposalID && r.broker.core.IsSessionOpen(q) {
		return m
	}
	return nil
}

// leaveRoom ends a session's presence membership at once. It reports whether the session had a
// membership with this subscription id.
func (r *presenceRooms) leaveRoom(slot uint32, id uint64) bool {
	m := r.bySlot[slot][r.byID[id]]
	if m != nil {
		r.removeMember(m, route.OpLeaveRoom)
	}
	return m != nil
}

// leaveRooms ends the presence memberships of a session that is ending for the reason e. If the
// client is likely to return, its user stays listed for resume_grace. That includes a client that
// sends GOODBYE to a draining node, because it is moving to another node.
func (r *presenceRooms) leaveRooms(slot uint32, e *session.End, nodeIsLeaving bool) {
	op := route.OpDisconnectFromRoom
	hasLeft := e.Cause == session.EndClientGoodbye && !nodeIsLeaving
	wasKilled := e.Cause == session.EndKilled && e.Text != session.TokenExpiredText
	if hasLeft || wasKilled || e.Cause == session.EndReloaded {
		op = route.OpLeaveRoom
	}

	for _, m := range r.sortedMemberships(slot) {
		r.removeMember(m, op)
	}
}

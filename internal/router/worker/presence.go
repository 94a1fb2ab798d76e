package worker

import (
	"cmp"
	"crypto/sha256"
	"maps"
	"slices"

	"kleeblatt/broker"
	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/router/route"
	"kleeblatt/internal/router/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A SUBSCRIBE with x_presence makes a session a member of a room, which is the presence list of a topic (see package
// tables). A membership is a subscription with its own id, which is not in the routing table. No publication can reach
// a membership, and presence updates reach no other subscription. presence_updates.go delivers the updates.

const (
	// maxPresenceStateBytes limits the size of a presence member's state, in MessagePack. Every node stores the state, and
	// every member of the topic receives it.
	maxPresenceStateBytes = 1 << 10
	// maxMemberElementBytes bounds a member's table element. The tables accept elements of up to 32 KiB.
	maxMemberElementBytes = 24 << 10
	// minMemberTokenBytes is the minimum length of the secret token in the option x_member. The token must be hard to
	// guess, because another client that knows it can end the membership.
	minMemberTokenBytes = 16
	// maxPresenceSequenceNumber caps the option x_order, which ranks the presence states of one user. Later states get higher
	// numbers, and the cap leaves room for them below 2^53, the limit of exact integers in JSON.
	maxPresenceSequenceNumber = 1 << 52
)

const (
	roomFullText  = "the list of this topic's members has reached its size limit; use smaller states or several topics"
	notMemberText = "this session is not a member of the topic; subscribe with x_presence first"
)

// presenceRooms holds the presence memberships of a worker's sessions, grouped by topic. Its maps are nil while there are no
// memberships.
type presenceRooms struct {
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
	wantsSequenceNumbers      bool // the client sent x_order, so it receives the order number of each state that it sets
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
	return slices.SortedFunc(maps.Values(r.bySlot[slot]), func(a, b *presenceMember) int { return cmp.Compare(a.joinProposalID, b.joinProposalID) })
}

// subscribePresence handles an authorized SUBSCRIBE with the option x_presence. If the option's value is false, it
// returns false, and the caller handles the request as an ordinary SUBSCRIBE.
func (w *Worker) subscribePresence(slot uint32, match wamp.Match, m *codec.Message, origin grantOrigin) bool {
	s, serializer, o := &w.sessions.sessions[slot], w.sessions.receivers[slot].serializer, &m.Options
	var state, client, order []byte
	codec.EachDictEntry(serializer, m.Dict, func(key string, value []byte) {
		switch key {
		case wamp.OptionPresence:
			state = value
		case wamp.OptionMember:
			client = value
		case wamp.OptionOrder:
			order = value
		}
	})
	x := wire.Member{Realm: s.realm.Name, Topic: string(m.URI), Session: s.id, AuthID: s.authID, State: route.EmptyPresenceState}
	var err, reason string
	var value any
	if len(state) <= maxPresenceStateBytes { // a longer value cannot be a boolean
		value = codec.ReadValue(serializer, state)
	}
	switch {
	case value == false:
		return false
	case match != wamp.Exact || o.Keep || o.GetRetained || o.Newest != 0:
		err, reason = wamp.ErrInvalidArgument, "x_presence needs an exact topic and delivers no events; subscribe a second time for those"
	case wamp.IsReservedURI(m.URI):
		err, reason = wamp.ErrInvalidURI, reservedURIText
	case !readMemberOption(&x, serializer, client):
		err, reason = wamp.ErrInvalidArgument, "options.x_member must be [token, number], with a random token of at least 16 characters"
	case !readPresenceOrderOption(&x, serializer, order):
		err, reason = wamp.ErrInvalidArgument, "options.x_order must be the order that the router has sent for this state, or 0"
	case value != true:
		x.State, err, reason = w.readPresenceState(serializer, state)
	}
	name := roomName{x.Realm, x.Topic}
	element, membership := x.Encode(), w.sessions.presenceRooms.findMembership(slot, name)
	switch {
	case err != "":
	case membership == nil && w.subscriptionCount(slot) >= s.role.Subscriptions:
		w.refuseSubscriptionLimit(slot, m)
		return true
	case !w.mayAddPendingRequest(slot, 0):
		err, reason = wamp.ErrUnavailable, tooManyPendingText
	default:
		err, reason = w.checkMembershipFits(slot, membership, name, element)
	}
	if err != "" {
		w.denyRequest(slot, m, err, reason)
		return true
	}
	p := w.openProposal(s.realm, proposalKey{}, route.Op{Kind: route.OpJoinRoom, Realm: x.Realm, URI: x.Topic, Element: element})
	p.waitingRequests = append(p.waitingRequests, waitingRequest{slot: slot, sessionID: s.id, requestID: m.Request})
	if membership == nil {
		membership = w.addMember(slot, name)
		w.authorization.grants.setOrigin(slot, holding{heldSubscription, membership.room.subscriptionID}, origin)
		membership.joinProposalID, membership.hasListFromEarlierSession = p.proposalID, x.JoinCount > 1 && s.authSource != route.AuthAnonymous
	}
	membership.pendingSubscribeCount++
	membership.wantsSequenceNumbers = len(order) > 0
	w.proposeTableChange(p.op, p.proposalID)
	w.addPendingRequest(slot, route.OpJoinRoom, 0)
	w.pauseForFullLinks(slot)
	return true
}

// readMemberOption reads the option x_member, [token, join count], into x and reports whether it is valid or absent.
// The token is a secret, so only its hash is stored.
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
	x.ClientTokenHash, x.JoinCount = string(digest[:wire.OwnerTokenHashBytes]), joinCount
	return isNumber && len(token) >= minMemberTokenBytes
}

// readPresenceOrderOption reads the option x_order, which may be absent. The value need not be authenticated, because it only
// ranks the presence states of one user.
func readPresenceOrderOption(x *wire.Member, s wamp.Serializer, value []byte) bool {
	if len(value) == 0 || len(value) > maxPresenceStateBytes {
		return len(value) == 0
	}
	v := codec.ReadValue(s, value)
	order, isNumber := v.(uint64)
	x.StateSequenceNumber = min(order, maxPresenceSequenceNumber)
	return isNumber || v == nil
}

// readPresenceState converts a member's presence state to MessagePack. It refuses a state that any serializer cannot represent,
// because all members receive the same list, whatever their serializer.
func (w *Worker) readPresenceState(from wamp.Serializer, value []byte) (state, err, reason string) {
	tooLarge := func() (string, string, string) {
		return "", wamp.ErrPayloadSizeExceeded, w.textWithCount("a presence state is limited to ", maxPresenceStateBytes, " bytes; send a smaller one")
	}
	if len(value) > route.MaxQueryBytes {
		return tooLarge()
	}
	if _, isDict := codec.ReadValue(from, value).(codec.Dict); !isDict {
		return "", wamp.ErrInvalidArgument, `a presence state must be a dictionary, such as {"status": "away"}`
	}
	// Wrap the state in as many levels as it will have in an update, [{members: [{state: value}]}], so that the nesting
	// limit is checked correctly.
	const depth = 4
	_, p := codec.AppendPayload(nil, from, []any{[]any{[]any{[]any{codec.EncodedValue(value)}}}}, nil)
	raw, transcodeErr := w.transcoding.transcoder.TranscodePayload(nil, from, wamp.MsgPack, p)
	p.Raw = raw
	for to := wamp.Serializer(1); to < wamp.SerializerBound && transcodeErr == nil; to++ {
		_, transcodeErr = w.transcoding.transcoder.TranscodePayload(nil, wamp.MsgPack, to, p)
	}
	switch {
	case transcodeErr != nil:
		return "", wamp.ErrInvalidArgument, "not every serializer can represent this presence state: " + transcodeErr.Error()
	case len(raw)-depth > maxPresenceStateBytes:
		return tooLarge()
	}
	return string(raw[depth:]), "", ""
}

// checkMembershipFits checks that a membership's table element is not too large and fits in the memory budget of the tables. m
// is nil if the session is not a member yet.
func (w *Worker) checkMembershipFits(slot uint32, m *presenceMember, name roomName, element string) (err, reason string) {
	additionalBytes := membershipTableBytes(name, element)
	if m != nil {
		additionalBytes -= m.chargedTableBytes
	}
	switch {
	case len(element) > maxMemberElementBytes:
		return wamp.ErrPayloadSizeExceeded, "the topic, the authid and the state are too long for presence; use shorter names"
	case additionalBytes > 0 && !w.mayAddTableEntry(slot, additionalBytes):
		return wamp.ErrUnavailable, tablesFullText
	}
	return "", ""
}

func membershipTableBytes(name roomName, element string) int {
	return route.MemberCost(len(element)) + route.RoomCost(name.realm, name.topic)
}

// setMembershipCharge sets how many bytes of routing table memory a membership uses, and adjusts its session's total by the
// difference.
func (w *Worker) setMembershipCharge(m *presenceMember, bytes int) {
	w.resourceUsage.tableMemory.add(m.slot, bytes-m.chargedTableBytes)
	m.chargedTableBytes = bytes
}

func (w *Worker) addMember(slot uint32, name roomName) *presenceMember {
	all := &w.sessions.presenceRooms
	if all.bySlot == nil {
		*all = presenceRooms{map[roomName]*presenceRoom{}, map[uint64]*presenceRoom{}, map[uint32]map[*presenceRoom]*presenceMember{}}
	}
	r := all.byName[name]
	if r == nil {
		r = &presenceRoom{roomName: name}
		for r.subscriptionID == 0 || all.byID[r.subscriptionID] != nil || w.subscriptionsByID.get(r.subscriptionID).realm != nil {
			r.subscriptionID = w.randomID()
		}
		all.byName[name], all.byID[r.subscriptionID] = r, r
	}
	m := &presenceMember{room: r, slot: slot, indexInRoom: len(r.members)}
	r.members = append(r.members, m)
	if all.bySlot[slot] == nil {
		all.bySlot[slot] = map[*presenceRoom]*presenceMember{}
	}
	all.bySlot[slot][r] = m
	return m
}

// removeMember ends a presence membership and sends op to the cluster loop. op is OpLeaveRoom, or OpDisconnectFromRoom
// if the user should stay listed for resume_grace.
func (w *Worker) removeMember(m *presenceMember, op route.OpKind) {
	all, r := &w.sessions.presenceRooms, m.room
	w.setMembershipCharge(m, 0)
	w.sendRoomOpToTables(op, m)
	last := len(r.members) - 1
	r.members[m.indexInRoom], r.members[last].indexInRoom = r.members[last], m.indexInRoom
	r.members[last], r.members = nil, r.members[:last]
	if last == 0 {
		delete(all.byName, r.roomName)
		delete(all.byID, r.subscriptionID)
		w.sendRoomOpToTables(route.OpUnwatchRoom, m)
	}
	if delete(all.bySlot[m.slot], r); len(all.bySlot[m.slot]) == 0 {
		delete(all.bySlot, m.slot)
	}
	if len(all.bySlot) == 0 {
		*all = presenceRooms{}
	}
}

func (w *Worker) sendRoomOpToTables(kind route.OpKind, m *presenceMember) {
	w.notifyTables(route.Op{Kind: kind, Realm: m.room.realm, URI: m.room.topic, Session: w.sessions.sessions[m.slot].id})
}

// memberOf returns the presence membership for which a proposal was made, or nil if the membership has ended.
func (w *Worker) memberOf(p *proposal) *presenceMember {
	q := &p.waitingRequests[0]
	if m := w.sessions.presenceRooms.findMembership(q.slot, roomName{p.op.Realm, p.op.URI}); m != nil && m.joinProposalID <= p.proposalID && w.isSessionOpen(q) {
		return m
	}
	return nil
}

// onJoinApplied responds to a SUBSCRIBE with x_presence. The new member gets the list of members with the topic's next
// presence update.
func (w *Worker) onJoinApplied(p *proposal, order uint64, err string) {
	q, m := &p.waitingRequests[0], w.memberOf(p)
	if !w.isSessionOpen(q) {
		return
	}
	w.removePendingRequest(q.slot, route.OpJoinRoom, 0)
	if m == nil {
		w.denyRequestByID(q.slot, wamp.Subscribe, q.requestID, wamp.UnsafeBytes(p.op.URI), wamp.ErrNotAuthorized, "the membership was ended while this request was in flight")
		return
	}
	m.pendingSubscribeCount--
	if err != "" {
		if !m.subscribedSent && m.pendingSubscribeCount == 0 {
			w.removeMember(m, route.OpLeaveRoom)
		}
		w.denyRequestByID(q.slot, wamp.Subscribe, q.requestID, wamp.UnsafeBytes(p.op.URI), err, roomFullText)
		return
	}
	m.subscribedSent, m.hasCurrentMemberList = true, false
	w.setMembershipCharge(m, membershipTableBytes(m.room.roomName, p.op.Element))
	w.sendSubscribed(q.slot, q.requestID, m.room.subscriptionID)
	w.sendPresenceSequenceNumber(m, order)
}

// updatePresence handles kleeblatt.presence.update(topic, state).
func (w *Worker) updatePresence(c *dealer.Call, m *codec.Message) {
	slot := uint32(c.Caller)
	s, serializer := &w.sessions.sessions[slot], w.sessions.receivers[slot].serializer
	x := wire.Member{Realm: s.realm.Name, Session: s.id, AuthID: s.authID}
	err, reason := wamp.ErrInvalidArgument, "the arguments must be a topic and a state"
	if args := codec.EncodedArguments(serializer, m.Payload); len(args) == 2 {
		var isText bool
		x.Topic, isText = codec.DecodeText(serializer, args[0])
		if isText {
			x.State, err, reason = w.readPresenceState(serializer, args[1])
		}
	}
	name, element := roomName{x.Realm, x.Topic}, x.Encode()
	switch membership := w.sessions.presenceRooms.findMembership(slot, name); {
	case err != "":
	case membership == nil:
		err, reason = wamp.ErrNoSuchSubscription, notMemberText
	default:
		err, reason = w.checkMembershipFits(slot, membership, name, element)
	}
	if err != "" {
		w.endCallWithError(c, err, w.textWithQuotedName(errorPrefixByMessageType[wamp.Call], m.URI, ": ", reason))
		return
	}
	w.outgoingCalls.Bind(c, 0, 0, 0)
	p := w.openProposal(s.realm, proposalKey{}, route.Op{Kind: route.OpSetPresenceState, Realm: x.Realm, URI: x.Topic, Element: element})
	p.waitingRequests = append(p.waitingRequests, waitingRequest{slot: slot, sessionID: s.id, requestID: c.ID})
	w.proposeTableChange(p.op, p.proposalID)
	w.pauseForFullLinks(slot)
}

func (w *Worker) onPresenceStateApplied(p *proposal, order uint64, err string) {
	m := w.memberOf(p)
	if m != nil && err == "" {
		w.setMembershipCharge(m, membershipTableBytes(m.room.roomName, p.op.Element))
	}
	switch c := w.outgoingCalls.FindByID(p.waitingRequests[0].requestID); {
	case c == nil: // the call was canceled
	case err == "":
		w.sendEmptyResult(c)
		w.sendPresenceSequenceNumber(m, order)
	case err == wamp.ErrUnavailable:
		w.endCallWithError(c, err, roomFullText)
	default:
		w.endCallWithError(c, err, notMemberText)
	}
}

// mayListMembers reports whether the session may subscribe to the topic in the arguments of kleeblatt.presence.list.
func (w *Worker) mayListMembers(slot uint32, m *codec.Message) bool {
	if len(m.Payload.Raw) > route.MaxQueryBytes {
		return true // the call fails because of its size
	}
	var q route.Query
	args, _ := codec.ReadPayload(w.sessions.receivers[slot].serializer, m.Payload)
	if err, _ := readURIArgument(&q, args, nil); err != "" {
		return true // the call fails because of its arguments
	}
	_, permitted := w.authorize(slot, auth.Subscribe, wamp.Exact, &codec.Message{Type: m.Type, Request: m.Request, URI: wamp.UnsafeBytes(q.URI)})
	return permitted
}

// leaveRoom ends a session's presence membership at once. It reports whether the session had a membership with this
// subscription id.
func (w *Worker) leaveRoom(slot uint32, id uint64) bool {
	m := w.sessions.presenceRooms.bySlot[slot][w.sessions.presenceRooms.byID[id]]
	if m != nil {
		w.removeMember(m, route.OpLeaveRoom)
	}
	return m != nil
}

// leaveRooms ends the presence memberships of a session that is ending. If the client is likely to return, its user
// stays listed for resume_grace. That includes a client that sends GOODBYE to a draining node, because it is moving to
// another node.
func (w *Worker) leaveRooms(slot uint32) {
	op, moving := route.OpDisconnectFromRoom, w.drainState.isDraining || w.eventRecovery.host.nodeIsLeaving
	if e := &w.pendingEndReason; e.Cause == EndClientGoodbye && !moving || e.Cause == EndKilled && e.Text != tokenExpiredText || e.Cause == EndReloaded {
		op = route.OpLeaveRoom
	}
	for _, m := range w.sessions.presenceRooms.sortedMemberships(slot) {
		w.removeMember(m, op)
	}
}

// topicOf returns the topic and match policy of a subscription id of this worker. The id may also be that of a presence
// membership.
func (w *Worker) topicOf(id uint64) (t subscription, ok bool) {
	if r := w.sessions.presenceRooms.byID[id]; r != nil {
		return subscription{topic: r.topic, match: wamp.Exact}, true
	}
	t, ok = w.subscriptionsByID.lookup(id)
	return t, ok
}

// subscriptionCount returns the session's use of limits.subscriptions, including pending requests and memberships.
func (w *Worker) subscriptionCount(slot uint32) int {
	return w.subscribers.Held(broker.Slot(slot)) + w.proposals.bySlot[slot].subscriptions + len(w.sessions.presenceRooms.bySlot[slot])
}

func (w *Worker) refuseSubscriptionLimit(slot uint32, m *codec.Message) {
	w.stats.Limited[route.LimitSubscriptions]++
	limit := w.sessions.sessions[slot].role.Subscriptions
	w.denyRequest(slot, m, wamp.ErrUnavailable, w.textWithCount("this session has ", limit, " subscriptions, which is the limit (limits.subscriptions)"))
}

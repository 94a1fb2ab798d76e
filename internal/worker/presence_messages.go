package worker

import (
	"kleeblatt/broker"
	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session/tail"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// subscribePresence handles an authorized SUBSCRIBE with the option x_presence. If the option's
// value is false, it returns false, and the caller handles the request as an ordinary SUBSCRIBE.
func (w *Worker) subscribePresence(slot uint32, match wamp.Match, m *codec.Message, origin grantOrigin) bool {
	s := &w.sessions.sessions[slot]
	serializer := w.sessions.receivers[slot].serializer
	o := &m.Options

	var state, client, order []byte
	acceptsCompletion := false
	codec.EachDictEntry(serializer, m.Dict, func(key string, value []byte) {
		switch key {
		case wamp.OptionPresence:
			state = value
		case wamp.OptionMember:
			client = value
		case wamp.OptionOrder:
			order = value
		case wamp.OptionComplete:
			acceptsCompletion = len(value) <= maxPresenceStateBytes && codec.ReadValue(serializer, value) == true
		}
	})

	x := wire.Member{
		Realm:   s.realm.Name,
		Topic:   string(m.URI),
		Session: s.id,
		AuthID:  s.authID,
		State:   route.EmptyPresenceState,
	}

	var err, reason string
	var value any
	if len(state) <= maxPresenceStateBytes { // a longer value cannot be a boolean
		value = codec.ReadValue(serializer, state)
	}
	switch {
	case value == false:
		return false
	case match != wamp.Exact || o.Keep || o.GetRetained || o.Newest != 0:
		err = wamp.ErrInvalidArgument
		reason = "x_presence needs an exact topic and delivers no events; subscribe a second time for those"
	case wamp.IsReservedURI(m.URI):
		err = wamp.ErrInvalidURI
		reason = reservedURIText
	case !readMemberOption(&x, serializer, client):
		err = wamp.ErrInvalidArgument
		reason = "options.x_member must be [token, number], with a random token of at least 16 characters"
	case !readPresenceOrderOption(&x, serializer, order):
		err = wamp.ErrInvalidArgument
		reason = "options.x_order must be the order that the router has sent for this state, or 0"
	case value != true:
		x.State, err, reason = w.readPresenceState(serializer, state)
	}

	if w.sessions.ofBridge.has(slot) {
		bindMemberToUser(&x, s)
	}

	name := roomName{x.Realm, x.Topic}
	element := x.Encode()
	membership := w.presence.findMembership(slot, name)
	switch {
	case err != "":
	// The first error takes precedence.
	case membership == nil && w.subscriptionCount(slot) >= s.role.Subscriptions:
		w.refuseSubscriptionLimit(slot, m)
		return true
	case !w.mayAddPendingRequest(slot, 0):
		err = wamp.ErrUnavailable
		reason = tooManyPendingText
	default:
		err, reason = w.presence.checkMembershipFits(slot, membership, name, element)
	}
	if err != "" {
		w.denyRequest(slot, m, err, reason)
		return true
	}

	p := w.openProposal(s.realm, proposalKey{},
		route.Op{Kind: route.OpJoinRoom, Realm: x.Realm, URI: x.Topic, Element: element})
	p.waitingRequests = append(p.waitingRequests, waitingRequest{slot: slot, sessionID: s.id, requestID: m.Request})
	if membership == nil {
		hasListFromEarlierSession := x.JoinCount > 1 && s.authSource != route.AuthAnonymous
		membership = w.presence.addMember(slot, name, p.proposalID, hasListFromEarlierSession)
		w.authorization.grants.setOrigin(slot, holding{heldSubscription, membership.room.subscriptionID}, origin)
	}

	membership.beginJoin(len(order) > 0, acceptsCompletion)
	w.proposeTableChange(p.op, p.proposalID)
	w.addPendingRequest(slot, route.OpJoinRoom, 0)
	w.chargeTableChange(slot, len(element))
	return true
}

// readPresenceState converts a member's presence state to MessagePack. It refuses a state that any
// serializer cannot represent, because all members receive the same list, regardless of their
// serializer.
func (w *Worker) readPresenceState(from wamp.Serializer, value []byte) (state, err, reason string) {
	tooLarge := func() (string, string, string) {
		return "", wamp.ErrPayloadSizeExceeded,
			w.textWithCount("a presence state is limited to ", maxPresenceStateBytes, " bytes; send a smaller one")
	}

	if len(value) > route.MaxQueryBytes {
		return tooLarge()
	}
	if _, isDict := codec.ReadValue(from, value).(codec.Dict); !isDict {
		return "", wamp.ErrInvalidArgument, `a presence state must be a dictionary, such as {"status": "away"}`
	}

	// Wrap the state in as many levels as it will have in an update, [{members: [{state: value}]}],
	// so that the nesting limit is checked correctly.
	const depth = 4
	_, p := codec.AppendPayload(nil, from, []any{[]any{[]any{[]any{codec.EncodedValue(value)}}}}, nil)
	raw, transcodeErr := w.transcoding.transcoder.TranscodePayload(nil, from, wamp.MsgPack, p)
	p.Raw = raw
	for to := wamp.Serializer(1); to < wamp.SerializerBound && transcodeErr == nil; to++ {
		_, transcodeErr = w.transcoding.transcoder.TranscodePayload(nil, wamp.MsgPack, to, p)
	}

	switch {
	case transcodeErr != nil:
		return "", wamp.ErrInvalidArgument,
			"not every serializer can represent this presence state: " + transcodeErr.Error()
	case len(raw)-depth > maxPresenceStateBytes:
		return tooLarge()
	}
	return string(raw[depth:]), "", ""
}

// onJoinApplied responds to a SUBSCRIBE with x_presence. The new member gets the list of members
// with the topic's next presence update.
func (w *Worker) onJoinApplied(p *proposal, order uint64, err string) {
	q := &p.waitingRequests[0]
	m := w.presence.memberOf(p)
	if !w.isSessionOpen(q) {
		return
	}

	w.removePendingRequest(q.slot, route.OpJoinRoom, 0)
	if m == nil {
		w.denyRequestByID(q.slot, wamp.Subscribe, q.requestID, wamp.UnsafeBytes(p.op.URI), wamp.ErrNotAuthorized,
			"the membership was ended while this request was in flight")
		return
	}
	if err != "" {
		w.presence.failJoin(m)
		w.denyRequestByID(q.slot, wamp.Subscribe, q.requestID, wamp.UnsafeBytes(p.op.URI), err, roomFullText)
		return
	}

	w.presence.confirmJoin(m, p.op.Element)
	w.tail.onGranted(tail.Subscribe, q.slot, m.room.topic, "presence")
	w.sendSubscribed(q.slot, q.requestID, m.room.subscriptionID)
	w.presence.sendPresenceSequenceNumber(m, order)
}

// updatePresence handles kleeblatt.presence.update(topic, state).
func (w *Worker) updatePresence(c *dealer.Call, m *codec.Message) {
	slot := uint32(c.Caller)
	s := &w.sessions.sessions[slot]
	serializer := w.sessions.receivers[slot].serializer

	x := wire.Member{Realm: s.realm.Name, Session: s.id, AuthID: s.authID}
	err := wamp.ErrInvalidArgument
	reason := "the arguments must be a topic and a state"
	if args := codec.EncodedArguments(serializer, m.Payload); len(args) == 2 {
		var isText bool
		x.Topic, isText = codec.DecodeText(serializer, args[0])
		if isText {
			x.State, err, reason = w.readPresenceState(serializer, args[1])
		}
	}

	name := roomName{x.Realm, x.Topic}
	element := x.Encode()
	switch membership := w.presence.findMembership(slot, name); {
	case err != "":
	// The first error takes precedence.
	case membership == nil:
		err = wamp.ErrNoSuchSubscription
		reason = notMemberText
	default:
		err, reason = w.presence.checkMembershipFits(slot, membership, name, element)
	}
	if err != "" {
		w.endCallWithError(c, err, w.textWithQuotedName(errorPrefixByMessageType[wamp.Call], m.URI, ": ", reason))
		return
	}

	w.outgoingCalls.Bind(c, 0, 0, 0)
	p := w.openProposal(s.realm, proposalKey{},
		route.Op{Kind: route.OpSetPresenceState, Realm: x.Realm, URI: x.Topic, Element: element})
	p.waitingRequests = append(p.waitingRequests, waitingRequest{slot: slot, sessionID: s.id, requestID: c.ID})
	w.proposeTableChange(p.op, p.proposalID)
	w.chargeTableChange(slot, len(element))
}

func (w *Worker) onPresenceStateApplied(p *proposal, order uint64, err string) {
	m := w.presence.memberOf(p)
	if m != nil && err == "" {
		w.presence.setMembershipCharge(m, membershipTableBytes(m.room.roomName, p.op.Element))
	}

	switch c := w.outgoingCalls.FindByID(p.waitingRequests[0].requestID); {
	case c == nil: // the call was canceled
		return
	case err == "":
		w.sendEmptyResult(c)
		w.presence.sendPresenceSequenceNumber(m, order)
	case err == wamp.ErrUnavailable:
		w.endCallWithError(c, err, roomFullText)
	default:
		w.endCallWithError(c, err, notMemberText)
	}
}

// mayListMembers reports whether the session may subscribe to the topic in the arguments of
// kleeblatt.presence.list.
func (w *Worker) mayListMembers(slot uint32, m *codec.Message) bool {
	if len(m.Payload.Raw) > route.MaxQueryBytes {
		return true // the call fails because of its size
	}

	var q route.Query
	args, _ := codec.ReadPayload(w.sessions.receivers[slot].serializer, m.Payload)
	if err, _ := readURIArgument(&q, args, nil); err != "" {
		return true // the call fails because of its arguments
	}

	topic := codec.Message{Type: m.Type, Request: m.Request, URI: wamp.UnsafeBytes(q.URI)}
	_, permitted := w.authorize(slot, auth.Subscribe, wamp.Exact, &topic)
	return permitted
}

// topicOf returns the topic and match policy of a subscription id of this worker. The id may also
// be that of a presence membership.
func (w *Worker) topicOf(id uint64) (t subscription, ok bool) {
	if r := w.presence.byID[id]; r != nil {
		return subscription{topic: r.topic, match: wamp.Exact}, true
	}
	t, ok = w.subscriptionsByID.lookup(id)
	return t, ok
}

// subscriptionCount returns the session's use of limits.subscriptions, including pending requests
// and memberships.
func (w *Worker) subscriptionCount(slot uint32) int {
	n := w.subscribers.Held(broker.Slot(slot)) + w.proposals.bySlot[slot].subscriptions + len(w.presence.bySlot[slot])
	if x := w.resumableSessionOf(slot); x != nil {
		n -= x.early.heldAndPendingCount
	}
	return n
}

func (w *Worker) refuseSubscriptionLimit(slot uint32, m *codec.Message) {
	w.stats.Limited[route.LimitSubscriptions]++
	limit := w.sessions.sessions[slot].role.Subscriptions
	w.denyRequest(slot, m, wamp.ErrUnavailable,
		w.textWithCount("this session has ", limit, " subscriptions, which is the limit (limits.subscriptions)"))
}

// unusedSubscriptionID draws an id that no ordinary subscription of this worker has.
func (r *presenceRooms) unusedSubscriptionID() uint64 {
	for {
		if id := r.worker.randomID(); r.worker.subscriptionsByID.get(id).realm == nil {
			return id
		}
	}
}

// encodeEvent returns an EVENT for fanOut, which is valid until the end of the step.
func (r *presenceRooms) encodeEvent(s wamp.Serializer, subscriptionID uint64, p codec.Payload) []byte {
	w := r.worker
	at := len(w.arena)
	w.arena = codec.AppendEvent(w.arena, s, subscriptionID, w.randomID(), &codec.EventDetails{}, p)
	return w.arena[at:len(w.arena):len(w.arena)]
}

func (r *presenceRooms) fanOut(conns []Conn, msg []byte) {
	w := r.worker
	w.stats.Sent += uint64(len(conns))
	w.emitEffect(Effect{Kind: FxFanout, Conns: conns, Bytes: msg})
	if !w.trafficMeter.SkipsEvent() {
		w.countSampledEvent(conns, nil, len(msg))
	}
}

func (r *presenceRooms) sendEvent(slot uint32, subscriptionID uint64, p codec.Payload) {
	w := r.worker
	at := len(w.arena)
	r.encodeEvent(w.sessions.receivers[slot].serializer, subscriptionID, p)
	w.send(slot, at, true)
}

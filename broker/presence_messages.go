package broker

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/tail"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// subscribePresence handles an authorized SUBSCRIBE with the option x_presence. If the option's
// value is false, it returns false, and the caller handles the request as an ordinary SUBSCRIBE.
func (r *presenceRooms) subscribePresence(
	slot uint32,
	match wamp.Match,
	m *codec.Message,
	origin session.GrantOrigin,
) bool {
	b := r.broker
	s := &b.core.Sessions.BySlot[slot]
	serializer := b.core.Sessions.Receivers[slot].Serializer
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
		Realm:   s.Realm.Name,
		Topic:   string(m.URI),
		Session: s.ID,
		AuthID:  s.AuthID,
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
		reason = session.ReservedURIText
	case !readMemberOption(&x, serializer, client):
		err = wamp.ErrInvalidArgument
		reason = "options.x_member must be [token, number], with a random token of at least 16 characters"
	case !readPresenceOrderOption(&x, serializer, order):
		err = wamp.ErrInvalidArgument
		reason = "options.x_order must be the order that the router has sent for this state, or 0"
	case value != true:
		x.State, err, reason = r.readPresenceState(serializer, state)
	}

	if b.core.Sessions.OfBridge.Has(slot) {
		bindMemberToUser(&x, s)
	}

	name := roomName{x.Realm, x.Topic}
	element := x.Encode()
	membership := r.findMembership(slot, name)
	switch {
	case err != "":
	// The first error takes precedence.
	case membership == nil && b.subscriptionCount(slot) >= s.Role.Subscriptions:
		b.refuseSubscriptionLimit(slot, m)
		return true
	case !b.core.MayAddPendingRequest(slot, 0):
		err = wamp.ErrUnavailable
		reason = session.TooManyPendingText
	default:
		err, reason = r.checkMembershipFits(slot, membership, name, element)
	}
	if err != "" {
		b.core.DenyRequest(slot, m, err, reason)
		return true
	}

	p := b.core.OpenProposal(s.Realm, session.ProposalKey{},
		route.Op{Kind: route.OpJoinRoom, Realm: x.Realm, URI: x.Topic, Element: element})
	p.WaitingRequests = append(p.WaitingRequests,
		session.WaitingRequest{Slot: slot, SessionID: s.ID, RequestID: m.Request})
	if membership == nil {
		hasListFromEarlierSession := x.JoinCount > 1 && s.AuthSource != route.AuthAnonymous
		membership = r.addMember(slot, name, p.ProposalID, hasListFromEarlierSession)
		b.host.RecordGrant(slot, session.Holding{Kind: session.HeldSubscription, ID: membership.room.subscriptionID},
			origin)
	}

	membership.beginJoin(len(order) > 0, acceptsCompletion)
	b.core.ProposeTableChange(p.Op, p.ProposalID)
	b.core.AddPendingRequest(slot, route.OpJoinRoom, 0)
	b.core.ChargeTableChange(slot, len(element))
	return true
}

// readPresenceState converts a member's presence state to MessagePack. It refuses a state that any
// serializer cannot represent, because all members receive the same list, regardless of their
// serializer.
func (r *presenceRooms) readPresenceState(from wamp.Serializer, value []byte) (state, err, reason string) {
	b := r.broker
	tooLarge := func() (string, string, string) {
		return "", wamp.ErrPayloadSizeExceeded,
			b.core.TextWithCount("a presence state is limited to ", maxPresenceStateBytes, " bytes; send a smaller one")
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
	raw, transcodeErr := b.core.Transcoding.Transcoder.TranscodePayload(nil, from, wamp.MsgPack, p)
	p.Raw = raw
	for to := wamp.Serializer(1); to < wamp.SerializerBound && transcodeErr == nil; to++ {
		_, transcodeErr = b.core.Transcoding.Transcoder.TranscodePayload(nil, wamp.MsgPack, to, p)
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
func (r *presenceRooms) onJoinApplied(p *session.Proposal, order uint64, err string) {
	b := r.broker
	q := &p.WaitingRequests[0]
	m := r.memberOf(p)
	if !b.core.IsSessionOpen(q) {
		return
	}

	b.core.RemovePendingRequest(q.Slot, route.OpJoinRoom, 0)
	if m == nil {
		b.core.DenyRequestByID(q.Slot, wamp.Subscribe, q.RequestID, wamp.UnsafeBytes(p.Op.URI), wamp.ErrNotAuthorized,
			"the membership was ended while this request was in flight")
		return
	}
	if err != "" {
		r.failJoin(m)
		b.core.DenyRequestByID(q.Slot, wamp.Subscribe, q.RequestID, wamp.UnsafeBytes(p.Op.URI), err, roomFullText)
		return
	}

	r.confirmJoin(m, p.Op.Element)
	b.core.Tail.OnGranted(tail.Subscribe, q.Slot, m.room.topic, "presence")
	b.sendSubscribed(q.Slot, q.RequestID, m.room.subscriptionID)
	r.sendPresenceSequenceNumber(m, order)
}

// UpdatePresence handles kleeblatt.presence.update(topic, state).
func (b *Broker) UpdatePresence(slot uint32, callID uint64, m *codec.Message) {
	s := &b.core.Sessions.BySlot[slot]
	serializer := b.core.Sessions.Receivers[slot].Serializer

	x := wire.Member{Realm: s.Realm.Name, Session: s.ID, AuthID: s.AuthID}
	err := wamp.ErrInvalidArgument
	reason := "the arguments must be a topic and a state"
	if args := codec.EncodedArguments(serializer, m.Payload); len(args) == 2 {
		var isText bool
		x.Topic, isText = codec.DecodeText(serializer, args[0])
		if isText {
			x.State, err, reason = b.presence.readPresenceState(serializer, args[1])
		}
	}

	name := roomName{x.Realm, x.Topic}
	element := x.Encode()
	switch membership := b.presence.findMembership(slot, name); {
	case err != "":
	// The first error takes precedence.
	case membership == nil:
		err = wamp.ErrNoSuchSubscription
		reason = notMemberText
	default:
		err, reason = b.presence.checkMembershipFits(slot, membership, name, element)
	}
	if err != "" {
		b.calls.FailCall(callID, err,
			b.core.TextWithQuotedName(session.ErrorPrefixByMessageType[wamp.Call], m.URI, ": ", reason))
		return
	}

	b.calls.AcceptCall(callID)
	p := b.core.OpenProposal(s.Realm, session.ProposalKey{},
		route.Op{Kind: route.OpSetPresenceState, Realm: x.Realm, URI: x.Topic, Element: element})
	p.WaitingRequests = append(p.WaitingRequests,
		session.WaitingRequest{Slot: slot, SessionID: s.ID, RequestID: callID})
	b.core.ProposeTableChange(p.Op, p.ProposalID)
	b.core.ChargeTableChange(slot, len(element))
}

func (r *presenceRooms) onPresenceStateApplied(p *session.Proposal, order uint64, err string) {
	b := r.broker
	m := r.memberOf(p)
	if m != nil && err == "" {
		r.setMembershipCharge(m,
			session.MembershipTableBytes(m.room.roomName.realm, m.room.roomName.topic, p.Op.Element))
	}

	switch callID := p.WaitingRequests[0].RequestID; {
	case !b.calls.IsCallPending(callID): // the call was canceled
		return
	case err == "":
		b.calls.Reply(callID)
		r.sendPresenceSequenceNumber(m, order)
	case err == wamp.ErrUnavailable:
		b.calls.FailCall(callID, err, roomFullText)
	default:
		b.calls.FailCall(callID, err, notMemberText)
	}
}

// topicOf returns the topic and match policy of a subscription id of this worker. The id may also
// be that of a presence membership.
func (b *Broker) topicOf(id uint64) (t subscription, ok bool) {
	if r := b.presence.byID[id]; r != nil {
		return subscription{topic: r.topic, match: wamp.Exact}, true
	}
	t, ok = b.subscriptionsByID.lookup(id)
	return t, ok
}

// subscriptionCount returns the session's use of limits.subscriptions, including pending requests
// and memberships.
func (b *Broker) subscriptionCount(slot uint32) int {
	n := b.subscribers.Held(Slot(slot)) + b.core.Proposals.BySlot[slot].Subscriptions + len(b.presence.bySlot[slot])
	if x := b.resumableSessionOf(slot); x != nil {
		n -= x.early.heldAndPendingCount
	}
	return n
}

func (b *Broker) refuseSubscriptionLimit(slot uint32, m *codec.Message) {
	b.core.Stats.Limited[route.LimitSubscriptions]++
	limit := b.core.Sessions.BySlot[slot].Role.Subscriptions
	b.core.DenyRequest(slot, m, wamp.ErrUnavailable,
		b.core.TextWithCount("this session has ", limit, " subscriptions, which is the limit (limits.subscriptions)"))
}

// unusedSubscriptionID draws an id that no ordinary subscription of this worker has.
func (r *presenceRooms) unusedSubscriptionID() uint64 {
	for {
		if id := r.broker.core.RandomID(); r.broker.subscriptionsByID.get(id).realm == nil {
			return id
		}
	}
}

// encodeEvent returns an EVENT for fanOut, which is valid until the end of the step.
func (r *presenceRooms) encodeEvent(s wamp.Serializer, subscriptionID uint64, p codec.Payload) []byte {
	b := r.broker
	at := len(b.core.Arena)
	b.core.Arena = codec.AppendEvent(b.core.Arena, s, subscriptionID, b.core.RandomID(), &codec.EventDetails{}, p)
	return b.core.Arena[at:len(b.core.Arena):len(b.core.Arena)]
}

func (r *presenceRooms) fanOut(conns []session.Conn, msg []byte) {
	b := r.broker
	b.core.Stats.Sent += uint64(len(conns))
	b.core.EmitEffect(session.Effect{Kind: session.FxFanout, Conns: conns, Bytes: msg})
	if !b.core.TrafficMeter.SkipsEvent() {
		b.countSampledEvent(conns, nil, len(msg))
	}
}

func (r *presenceRooms) sendEvent(slot uint32, subscriptionID uint64, p codec.Payload) {
	b := r.broker
	at := len(b.core.Arena)
	r.encodeEvent(b.core.Sessions.Receivers[slot].Serializer, subscriptionID, p)
	b.core.Send(slot, at, true)
}

package client

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"kleeblatt/internal/client/resume"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Member is a user in the presence member list of a topic. State is the user's presence state, as a
// payload with one dict argument.
type Member struct {
	AuthID string
	State  Payload
}

// Change is the difference between two lists of members.
type Change struct{ Joined, Updated, Left []Member }

// Room is the client's presence membership of a topic. After a reconnect, the new session joins the
// topic again, and the router then sends the whole member list.
type Room struct {
	client              *Client
	topic               string
	firstResponse       chan error    // receives nil when the first member list arrives, or the router's refusal
	updateLock          chan struct{} // a lock that Update holds, so that a retry cannot overwrite a later state
	consecutiveRefusals atomic.Int32  // the number of consecutive refusals of the join, for the backoff

	// listMu ensures that the handler is called in the order in which the member list changed. It
	// is locked before client.mu.
	listMu     sync.Mutex
	memberList resume.Members
	members    atomic.Pointer[[]Member] // the current member list; nil until the first one arrives

	// client.mu guards the following fields.
	ownPresenceState codec.EncodedValue // the user's latest presence state that the router has accepted
	stateSequence    uint64             // the sequence number that the router has assigned to state, or 0 if unknown
	session          *session           // the latest session that has joined, or nil
	subscriptionID   uint64             // the id of the presence subscription in that session
	isRemoved        bool
	handler          func([]Member, Change) // may be nil, and is once the room is dropped
}

// JoinRoom makes the client a presence member of a topic, and returns when the member list has
// arrived. state is the user's presence state, as a payload with one argument or none. handler runs
// on the dispatcher goroutine, for the first list and for each change.
func (c *Client) JoinRoom(
	ctx context.Context,
	topic string,
	state Payload,
	handler func([]Member, Change),
) (*Room, error) {
	r := &Room{
		client:        c,
		topic:         topic,
		handler:       handler,
		firstResponse: make(chan error, 1),
		updateLock:    make(chan struct{}, 1),
	}

	var err error
	r.ownPresenceState, err = c.encodePresenceState(state)
	if err != nil {
		return nil, err
	}
	if err := c.validateJoin(topic, r.ownPresenceState); err != nil {
		return nil, err
	}

	if err := c.CheckCanWait(ctx); err != nil {
		return nil, err
	}

	c.mu.Lock()
	if c.findRoom(topic) != nil {
		c.mu.Unlock()
		return nil, InvalidRequestf("this client is already a member of %s; use its Room, or leave first", topic)
	}
	c.rooms = append(c.rooms, r)
	if c.activeSession != nil {
		c.activeSession.joinRoom(r)
	}
	c.unlockAndRunDeferred()

	if err := c.awaitFirstResponse(ctx, r.firstResponse); err != nil {
		r.removeFromClient()
		return nil, err
	}
	return r, nil
}

func (c *Client) validateJoin(topic string, state codec.EncodedValue) error {
	return validateRequest(c.cfg.Serializer, func(dst []byte, request uint64) []byte {
		return codec.AppendSubscribePresence(dst, c.cfg.Serializer, request, topic, state, c.ownerToken, 1, 0)
	})
}

func (c *Client) encodePresenceState(state Payload) (codec.EncodedValue, error) {
	p, err := state.encodedAs(c.cfg.Serializer)
	if err != nil || p.N == 0 {
		return nil, err
	}

	args := codec.EncodedArguments(c.cfg.Serializer, p)
	if len(args) != 1 || p.N != 1 {
		return nil, InvalidRequestf("a presence state must be one struct or map")
	}

	// The router would take a null state for an ordinary subscription.
	if codec.ReadValue(c.cfg.Serializer, args[0]) == nil {
		return nil, nil
	}
	return args[0], nil
}

// findRoom returns the client's Room for a topic, or nil. c.mu is held.
func (c *Client) findRoom(topic string) *Room {
	if i := slices.IndexFunc(c.rooms, func(r *Room) bool { return r.topic == topic }); i >= 0 {
		return c.rooms[i]
	}
	return nil
}

// Members returns the current members, sorted by authid. The caller must not modify the slice.
func (r *Room) Members() []Member { return *r.members.Load() }

// Update replaces the user's presence state. If the session is lost or replaced meanwhile, Update
// repeats the request in the next one.
func (r *Room) Update(ctx context.Context, state Payload) error {
	c := r.client
	encoded, err := c.encodePresenceState(state)
	if err != nil {
		return err
	}
	if err := c.validateJoin(r.topic, encoded); err != nil { // the next session joins with this state
		return err
	}

	if err := c.CheckCanWait(ctx); err != nil {
		return err
	}

	epoch := c.UserEpoch()
	stuck := c.backlog.beginResponseWait()
	defer c.backlog.endResponseWait()
	select {
	case r.updateLock <- struct{}{}:
		defer func() { <-r.updateLock }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}

	var value any = encoded
	if encoded == nil {
		value = codec.Dict{}
	}
	_, p := codec.AppendPayload(nil, c.cfg.Serializer, []any{r.topic, value}, nil)
	update := func(dst []byte, request uint64) []byte {
		return codec.AppendCall(dst, c.cfg.Serializer, request, nil, wamp.ProcedurePresenceUpdate, p)
	}

	for failures := 0; ; failures++ {
		s, err := c.awaitSessionInEpoch(ctx, epoch)
		if err != nil {
			return err
		}

		c.mu.Lock()
		joined := r.session == s
		dropped := r.isRemoved
		previousSequence := r.stateSequence
		if joined {
			// The state's sequence number is unknown until the router sends it after the call's
			// result.
			r.stateSequence = 0
		}
		c.mu.Unlock()
		if dropped {
			return fmt.Errorf("this client is no longer a member of %s", r.topic)
		}

		if joined {
			err := s.sendAndWait(ctx, update)

			c.mu.Lock()
			if err == nil {
				r.ownPresenceState = encoded
				r.updateInFormerSessions(update)
			} else if r.stateSequence == 0 {
				r.stateSequence = previousSequence
			}
			isCurrentSession := c.activeSession == s
			c.mu.Unlock()

			if failures > 0 {
				err = afterEarlierAttempt(err)
			}
			if (isCurrentSession && !endedWithSession(err)) || isFatalRequestError(err) {
				return err
			}
		}

		select {
		case <-stuck:
			return ErrHandlerStuck
		default:
		}
		if err := c.sleep(ctx, c.backoff(failures, maxBackoff)); err != nil {
			return err
		}
	}
}

// Leave ends the membership, and waits for the router's response if a session has joined.
func (r *Room) Leave(ctx context.Context) error {
	response := r.removeFromClient()
	if response == nil {
		return nil
	}

	// ErrLost is not an error here, because a session that has been replaced or lost is no longer a
	// member.
	if _, err := r.client.awaitResponse(ctx, response); !endedWithSession(err) {
		return err
	}
	return nil
}

func (r *Room) removeFromClient() *response {
	r.client.mu.Lock()
	defer r.client.unlockAndRunDeferred()
	return r.removeFromClientLocked()
}

// removeFromClientLocked removes the room from the client, and returns the response to UNSUBSCRIBE,
// or nil. client.mu is held.
func (r *Room) removeFromClientLocked() *response {
	c := r.client
	s := r.session
	c.rooms = slices.DeleteFunc(c.rooms, func(o *Room) bool { return o == r })
	r.isRemoved = true
	r.session = nil
	r.handler = nil
	r.leaveInFormerSessions()

	if s == nil {
		return nil
	}
	return s.leaveRoom(r.subscriptionID)
}

func (s *session) leaveRoom(id uint64) *response {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pendingRequests == nil {
		return nil
	}

	response := newResponse()
	s.enqueueLocked(response.complete, func(dst []byte, request uint64) []byte {
		return codec.AppendUnsubscribe(dst, s.serializer, request, id)
	})
	return response
}

// end removes a room that the router has refused or revoked. client.mu is held.
func (r *Room) end(s *session, err error) {
	r.removeFromClientLocked()
	if r.members.Load() == nil {
		signalFirstResponse(r.firstResponse, err)
		return
	}

	r.client.notifyAfterUnlock(Notice{
		Kind: Revoked,
		Name: r.topic,
		URL:  s.url,
		Err:  fmt.Errorf("%w: %w", ErrRevoked, err),
	})
}

// joinRoom queues the SUBSCRIBE that joins the room's topic. The session's reader goroutine handles
// the response. The caller holds client.mu.
func (s *session) joinRoom(r *Room) {
	c := s.client
	if !s.routerSupportsPresence {
		r.end(s, &Error{
			Type:    wamp.Subscribe,
			URI:     wamp.ErrFeatureNotSupported,
			Payload: Args(s.url + " does not support presence; use a kleeblatt node"),
		})
		return
	}

	c.roomJoinCount++
	state := r.ownPresenceState
	joins := c.roomJoinCount
	stateSequence := r.stateSequence

	s.enqueueRequest(func(m *codec.Message, err error) bool {
		c.mu.Lock()
		defer c.unlockAndRunDeferred()

		switch {
		case err == nil && s.isFormer.Load():
			s.former.roomIDs[r] = m.ID
			if r.isRemoved {
				r.leaveInFormerSessions()
			}
		case err == ErrLost || s.isReplaced: // the next session joins the room again
			return true
		case err == nil && !r.isRemoved:
			r.session = s
			r.subscriptionID = m.ID
			r.consecutiveRefusals.Store(0)
			// The room was left meanwhile. Unsubscribe, unless a newer Join of the topic needs the
			// subscription.
		case err == nil && c.findRoom(r.topic) == nil:
			s.leaveRoom(m.ID)
		case r.isRemoved:
			return true
		case r.members.Load() != nil && mayRetryRestore(err), mayRetryFirstRequest(err):
			c.notifyAfterUnlock(Notice{Kind: Refused, Name: r.topic, URL: s.url, Err: err})
			s.retryWithBackoff(&r.consecutiveRefusals, maxBackoff, func() {
				c.mu.Lock()
				defer c.unlockAndRunDeferred()
				if !r.isRemoved && c.activeSession == s {
					s.joinRoom(r)
				}
			})
		default:
			r.end(s, err)
		}
		return true
	}, func(dst []byte, request uint64) []byte {
		return codec.AppendSubscribePresence(dst, s.serializer, request, r.topic, state, c.ownerToken, joins,
			stateSequence)
	})
}

// roomBySubscriptionID returns the room that s has joined with this subscription, or nil. client.mu
// is held.
func (s *session) roomBySubscriptionID(id uint64) *Room {
	rooms := s.client.rooms
	if i := slices.IndexFunc(rooms, func(r *Room) bool { return r.session == s && r.subscriptionID == id }); i >= 0 {
		return rooms[i]
	}
	return nil
}

// onRoomRevoked ends the Room whose subscription the router has revoked. It does nothing if no Room
// uses the subscription.
func (s *session) onRoomRevoked(id uint64, reason string) {
	s.client.mu.Lock()
	defer s.client.unlockAndRunDeferred()
	if r := s.roomBySubscriptionID(id); r != nil && !s.isReplaced {
		r.session = nil
		r.end(s, &Error{Type: wamp.Subscribe, URI: reason})
	}
}

// onPresenceEvent applies an EVENT to the member list of its Room. It does nothing if no Room uses
// the event's subscription.
func (s *session) onPresenceEvent(m *codec.Message) {
	c := s.client
	c.mu.Lock()
	r := s.roomBySubscriptionID(m.Request)
	c.mu.Unlock()
	if r == nil {
		return
	}

	r.listMu.Lock()
	defer r.listMu.Unlock()

	c.mu.Lock()
	isCurrentSession := r.session == s // a later session may have delivered its list meanwhile
	handler := r.handler
	stateSequence, isSequenceUpdate := resume.ParseStateSequenceNumber(s.serializer, m.Payload)
	if isCurrentSession && isSequenceUpdate {
		r.stateSequence = stateSequence
	}
	c.mu.Unlock()
	if !isCurrentSession || isSequenceUpdate {
		return
	}

	change, isList := r.memberList.Apply(s.serializer, m.Payload)
	isFirstList := r.members.Load() == nil
	if (isFirstList && !isList) || (!isFirstList && change.Empty()) {
		return
	}

	members := s.convertMembers(r.memberList.All())
	r.members.Store(&members)
	signalFirstResponse(r.firstResponse, nil)

	if handler != nil {
		x := Change{s.convertMembers(change.Joined), s.convertMembers(change.Updated), s.convertMembers(change.Left)}
		bytes := eventOverheadBytes + len(m.Payload.Raw)
		for _, member := range members {
			bytes += eventOverheadBytes + len(member.State.Raw)
		}
		c.callbacks.put(func() { handler(members, x) }, bytes)
	}
}

func (s *session) convertMembers(list []resume.Member) []Member {
	members := make([]Member, len(list))
	for i, m := range list {
		_, state := codec.AppendPayload(nil, s.serializer, []any{codec.EncodedValue(m.State)}, nil)
		members[i] = Member{m.AuthID, Payload{s.serializer, state}}
	}
	return members
}

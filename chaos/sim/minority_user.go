package sim

import (
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/client/resume"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A minorityUser is an application of the feature minority. Its resumingClient subscribes,
// publishes and moves. This file adds what the client restores in each session besides that: a
// procedure, a membership, a testament and an ordinary subscription.

const (
	minorityCallTimeout = 3 * time.Second
	maxUserHandlerTime  = 50 * time.Millisecond
	testamentPrefix     = "gone."
)

// userKind is how a user changes its node.
type userKind string

const (
	userMoves userKind = "moving"  // it leaves a minority
	userStays userKind = "staying" // it changes its node only if that ends
	userRoams userKind = "roaming" // it cannot search either, but its connection breaks
)

type minorityUser struct {
	scene  *minorityScene
	client *resumingClient
	kind   userKind
	name   string
	home   int // its first node

	sessions map[*resumingConnection]*userSession
	members  resume.Members
	// plainEvents are the events of its ordinary subscription, in all sessions.
	plainEvents map[messageTag]bool
}

// userSession handles the messages of one session that the ledger does not follow.
type userSession struct {
	*resumingConnection
	user             *minorityUser
	responseHandlers map[uint64]func(*codec.Message) // by request id
	eventHandlers    map[uint64]func(*codec.Message) // by subscription id

	registrationID uint64
	runningCount   int // the calls and invocations in flight
	isRetiring     bool
	isUnregistered bool
}

// minorityCall is a call from one user to another, in however many sessions it was tried.
type minorityCall struct {
	caller, callee  *minorityUser
	number          uint32
	sentAt          int64
	outcome         string // "" for a result
	invocationCount int
}

func (s *minorityScene) addUser(at *site, kind userKind) {
	u := &minorityUser{
		scene: s, kind: kind, name: userName(len(s.users)), home: at.index,
		sessions: map[*resumingConnection]*userSession{}, plainEvents: map[messageTag]bool{},
	}
	s.users = append(s.users, u)

	r := s.clients.newResumingClient(s.deliveryChecker)
	r.leavesSilentNode = true
	r.leavesMinorities = kind == userMoves
	r.usesBalancer = s.world.withProbability(0.3)
	r.user = u
	if s.usesTokens() {
		r.token = userToken(u.name)
	}
	u.client = r

	r.subscriber.Add(r.application.subscribe(pattern{wamp.Prefix, "log."}))
	r.currentConnection = r.dial(at.index)
}

func userToken(name string) string {
	const expires = startUnixMillis/1000 + int64(2*durationAboveMaxClockSkew/time.Second)
	return simnode.Token(fmt.Sprintf(`{"sub":%q,"exp":%d}`, name, expires))
}

func (u *minorityUser) String() string {
	return fmt.Sprintf("%v (%s, from %s)", u.client.application, u.kind, nodeName(u.home))
}

func (u *minorityUser) procedure() string { return "service." + u.name }

func (u *minorityUser) startActions() {
	s := u.scene
	w := s.world
	w.repeat(time.Second, func() {
		if !s.clients.isStopped {
			u.client.addOncePublication(publication{topic: pickRandom(w.random, minorityLogTopics)})
		}
	})
	w.repeat(500*time.Millisecond, func() {
		if callee := pickRandom(w.random, s.users); !s.clients.isStopped {
			u.call(callee)
		}
	})
}

// subscribeLate adds a subscription that the repeats of earlier events must not reach.
func (u *minorityUser) subscribeLate() {
	r := u.client
	if len(r.application.subscriptions) == 1 {
		r.subscriber.Add(r.application.subscribe(pattern{wamp.Exact, minorityLogTopics[0]}))
		r.runSubscriber()
	}
}

func (u *minorityUser) retain(topic string) *publication {
	return u.client.addOncePublication(publication{topic: topic, isRetained: true})
}

// restore is called when a session becomes the client's current one.
func (u *minorityUser) restore(c *resumingConnection) {
	x := &userSession{
		resumingConnection: c, user: u,
		responseHandlers: map[uint64]func(*codec.Message){}, eventHandlers: map[uint64]func(*codec.Message){},
	}
	u.sessions[c] = x
	c.intercept = x.onMessage

	x.subscribeTo(minorityLogTopics[1], wamp.Exact, x.onPlainEvent)
	x.subscribeTo(testamentPrefix, wamp.Prefix, x.onTestament)
	x.registerProcedure()
	x.addTestament()
	if u.scene.usesTokens() {
		x.joinRoom()
	}
}

// addRequest returns the id for a request that must succeed.
func (us *userSession) addRequest(onSuccess func(*codec.Message)) uint64 {
	id := us.nextRequestID()
	us.responseHandlers[id] = func(m *codec.Message) {
		if m.Type == wamp.Error {
			us.user.scene.world.reportViolation(
				"a %v of %v fails with %s in session %v",
				m.RequestType,
				us.user,
				m.URI,
				us,
			)
		} else {
			onSuccess(m)
		}
	}
	return id
}

// onMessage reports whether it has handled the message.
func (us *userSession) onMessage(m *codec.Message) bool {
	switch {
	case m.Type == wamp.Invocation:
		us.serve(m)
	case m.Type == wamp.Interrupt:
	case m.Type == wamp.Unregistered && m.Request == 0:
		if !us.isFormer() {
			us.user.scene.world.reportViolation("%v loses its registration in session %v", us.user, us)
		}
	case m.Type == wamp.Event && us.eventHandlers[m.Request] != nil:
		if !us.isFormer() {
			us.eventHandlers[m.Request](m)
		}
	case m.Type != wamp.Event && us.responseHandlers[m.Request] != nil:
		us.responseHandlers[m.Request](m)
		delete(us.responseHandlers, m.Request)
	default:
		return false
	}
	return true
}

func (us *userSession) subscribeTo(topic string, match wamp.Match, onEvent func(*codec.Message)) {
	id := us.addRequest(func(m *codec.Message) { us.eventHandlers[m.ID] = onEvent })
	us.conn.send(codec.AppendSubscribeWithOptions(nil, us.serializer, id, &codec.SubscribeOptions{Match: match}, topic))
}

func (us *userSession) onPlainEvent(m *codec.Message) {
	u := us.user
	tag, _ := decodeTag(us.serializer, m.Payload)
	p := u.scene.ledger.publicationsByTag[tag]
	u.scene.ledger.checkRepeatAge(us.resumingConnection, m, p, us.joinedAt)
	if u.plainEvents[tag] {
		u.scene.checkPlainDuplicate(us, p)
	}
	u.plainEvents[tag] = true
}

func (us *userSession) onTestament(m *codec.Message) {
	us.user.scene.checkShownAsGone(us.user, string(m.Options.Topic[len(testamentPrefix):]), "its testament")
}

func (us *userSession) joinRoom() {
	u := us.user
	id := us.addRequest(func(m *codec.Message) {
		us.eventHandlers[m.ID] = func(m *codec.Message) {
			changes, _ := u.members.Apply(us.serializer, m.Payload)
			for _, member := range changes.Left {
				u.scene.checkShownAsGone(u, member.AuthID, "the room")
			}
		}
	})

	_, state := codec.AppendPayload(nil, us.serializer, []any{codec.Dict{}}, nil)
	us.conn.send(codec.AppendSubscribePresence(nil, us.serializer, id, roomTopic,
		codec.EncodedArguments(us.serializer, state)[0], fmt.Sprintf("%016s", u.name), uint64(len(u.sessions)), 0))
}

// addTestament also withdraws the testaments of the sessions that the user has left in a minority.
func (us *userSession) addTestament() {
	id := us.addRequest(func(*codec.Message) {
		for _, earlier := range us.client.application.connections {
			if earlier.isFormer() {
				us.replace(us.user.sessions[earlier])
			}
		}
	})
	us.sendCall(id, wamp.ProcedureAddTestament, testamentPrefix+us.user.name, []any{}, codec.Dict{})
}

// replace ignores an ERROR, because a node that has started during the fault cannot verify the token.
func (us *userSession) replace(former *userSession) {
	id := us.nextRequestID()
	us.responseHandlers[id] = func(*codec.Message) {
		if former.isOpen() {
			former.sendCall(former.addRequest(func(*codec.Message) {}), wamp.ProcedureFlushTestaments)
		}
	}
	us.sendCall(id, wamp.ProcedureReplace, former.minorityToken)
}

func (us *userSession) sendCall(id uint64, procedure string, args ...any) {
	_, p := codec.AppendPayload(nil, us.serializer, args, nil)
	us.conn.send(codec.AppendCall(nil, us.serializer, id, nil, procedure, p))
}

func (us *userSession) registerProcedure() {
	id := us.addRequest(func(m *codec.Message) {
		us.registrationID = m.ID
		if us.isRetiring {
			us.retire()
		}
	})
	options := &codec.RegisterOptions{OwnerToken: fmt.Sprintf("%032x", us.user.name)}
	us.conn.send(codec.AppendRegister(nil, us.serializer, id, options, us.user.procedure()))
}

func (us *userSession) serve(m *codec.Message) {
	s := us.user.scene
	tag, _ := decodeTag(us.serializer, m.Payload)
	s.calls[tag.number].invocationCount++
	countIf(&s.counters.CallsServedInMinority, us.isFormer())

	id := m.Request
	us.runningCount++
	s.world.scheduleAfter(s.world.randomDuration(0, maxUserHandlerTime), func() {
		if us.isOpen() {
			us.conn.send(codec.AppendYield(nil, us.serializer, id, false, codec.Payload{}))
		}
		us.runningCount--
		us.leaveIfDone()
	})
}

// call tries the current session, and then the former ones from the newest.
func (u *minorityUser) call(callee *minorityUser) {
	current := u.sessions[u.client.currentConnection]
	if current == nil || !current.isOpen() {
		return
	}

	sessions := []*userSession{current}
	for _, former := range slices.Backward(u.client.formerConnections) {
		sessions = append(sessions, u.sessions[former])
	}

	s := u.scene
	c := &minorityCall{caller: u, callee: callee, number: uint32(len(s.calls)), sentAt: s.world.now}
	s.calls = append(s.calls, c)
	c.trySessions(sessions, len(sessions) > 1)
}

func (c *minorityCall) trySessions(sessions []*userSession, hasFallback bool) {
	i := slices.IndexFunc(sessions, func(x *userSession) bool { return x.isOpen() && !x.isRetiring })
	if i < 0 {
		return
	}

	x := sessions[i]
	id := x.nextRequestID()
	c.outcome = fmt.Sprintf("no response in session %v", x)
	x.runningCount++
	x.responseHandlers[id] = func(m *codec.Message) {
		c.outcome = ""
		if m.Type == wamp.Error {
			c.outcome = fmt.Sprintf("%s in session %v at %v", m.URI, x, timeSinceRunStart(x.now()))
		}
		if m.Type == wamp.Error && string(m.URI) == wamp.ErrNoSuchProcedure {
			c.trySessions(sessions[i+1:], hasFallback)
		}

		countIf(&x.user.scene.counters.CallsSentInMinority, m.Type == wamp.Result && x.isFormer())
		x.runningCount--
		x.leaveIfDone()
	}

	remaining := minorityCallTimeout - time.Duration(x.now()-c.sentAt)
	options := &codec.CallOptions{TimeoutMillis: uint64(max(remaining.Milliseconds(), 1))}
	if hasFallback {
		options.ExtraOptions = extraOption(x.serializer, wamp.OptionFallback, true)
	}
	x.conn.send(codec.AppendCall(nil, x.serializer, id, options, c.callee.procedure(),
		encodeTagPayload(x.serializer, messageTag{number: c.number}, 0)))
}

// retire unregisters, and ends the session when its calls and invocations have finished.
func (us *userSession) retire() {
	us.isRetiring = true
	if us.registrationID == 0 {
		return // until REGISTERED
	}

	// The registration may have been revoked, so an ERROR counts too.
	id := us.nextRequestID()
	us.responseHandlers[id] = func(*codec.Message) {
		us.isUnregistered = true
		us.leaveIfDone()
	}
	us.conn.send(codec.AppendUnregister(nil, us.serializer, id, us.registrationID))
}

func (us *userSession) leaveIfDone() {
	if us.isUnregistered && us.runningCount == 0 && us.isOpen() {
		us.sendGoodbye()
	}
}

package worker

import (
	"strings"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

func (w *Worker) onConnectionOpened(in *Input) {
	// If the connection id was reused, its old connection is gone.
	if slot, ok := w.sessions.byConn.get(uint64(in.Conn)); ok {
		w.terminateSession(slot, stateClosing)
		w.sessions.remove(slot)
	}

	if in.Serializer == 0 || in.Serializer >= wamp.SerializerBound || w.sessions.usedSlotCount() >= w.limits.Sessions {
		w.emitEffect(Effect{Kind: FxResetConnection, Conn: in.Conn})
		return
	}

	slot := w.allocateSessionSlot(in.Conn, in.Serializer, in.MaxMessage)
	w.logins.channels.add(slot, in.Channel)
	w.sessions.clientNetworks[slot] = clientNetworkOf(in.Channel)
	if w.drainState.isDraining {
		w.closeForShutdown(slot)
		return
	}

	w.emitEffect(Effect{Kind: FxSetMessageLimit, Conn: in.Conn, N: int64(w.limits.HelloBytes)})
	w.timers.removeObsolete(w.isTimerObsolete)
	w.timers.add(timer{dueAt: w.now + int64(w.limits.HelloTimeout), kind: helloTimer, slot: slot, key: uint64(in.Conn)})
}

// isHelloTimerObsolete reports whether t is a helloTimer whose login has finished or whose
// connection has closed.
func (w *Worker) isHelloTimerObsolete(t timer) bool {
	return t.kind == helloTimer &&
		(uint64(w.sessions.receivers[t.slot].conn) != t.key || w.sessions.sessions[t.slot].state != stateOpening)
}

// onMessageBeforeWelcome handles a message before WELCOME. Anything but HELLO, or AUTHENTICATE
// after a challenge, ends the connection (HND-01, PVI-04, PVI-05, PVI-07, PVI-12).
func (w *Worker) onMessageBeforeWelcome(slot uint32, m *codec.Message) {
	x, challenged := w.logins.awaitingAuthenticate[slot]
	switch {
	case m.Type == wamp.Abort: // a client's ABORT gets no reply (HND-07)
		w.setEndReason(End{Cause: EndAborted, Reason: string(m.URI)})
		w.closeConnection(slot)
	case challenged && m.Type == wamp.Authenticate:
		w.onAuthenticate(slot, x, m)
	case challenged:
		w.abortForViolation(slot, m.Type.String()+" is not a valid response to CHALLENGE; send AUTHENTICATE")
	case m.Type == wamp.Hello:
		w.onHello(slot, m)
	default:
		w.abortForViolation(slot, m.Type.String()+" received before HELLO; a session must start with HELLO")
	}
}

func (w *Worker) onHello(slot uint32, m *codec.Message) {
	var h codec.Hello
	if err := w.currentInput.parser.ParseHelloDetails(w.sessions.receivers[slot].serializer, m.Dict, &h); err != nil {
		w.abortForViolation(slot, err.Error())
		return
	}

	var realm *route.Realm
	switch {
	case m.URI == nil:
		realm = w.config.Realms.Realmless()
		if realm == nil {
			w.abortForViolation(slot, "the realm of HELLO must be a string, not null; name the realm")
			return
		}
	case !validURI(m.URI, wamp.Exact, false):
		// Cut off the part of the error text that mentions patterns, because a realm name cannot be
		// a pattern.
		reason, _, _ := strings.Cut(invalidURIText(m.URI, wamp.Exact, false), "; only patterns")
		w.abortSession(slot, wamp.ErrInvalidURI, "realm "+wamp.Quoted(string(m.URI))+" is not a valid URI: "+reason)
		return
	default:
		realm = w.config.Realms.Find(m.URI)
	}
	if realm == nil {
		w.refuseRealm(slot, string(m.URI))
		return
	}

	if realm.Strict {
		if err := w.currentInput.parser.CheckStrict(wamp.Hello); err != nil {
			w.abortForViolation(slot, err.Error())
			return
		}
	}
	if !h.HasAnyRole {
		w.abortForViolation(slot,
			"HELLO announces no role; details.roles must contain publisher, subscriber, caller or callee")
		return
	}

	w.sessions.receivers[slot].drainWithoutGoodbye = w.config.DrainClose.appliesToClient(realm.Strict, &h)
	isBridge := string(h.Agent) == wamp.BridgeAgent
	w.sessions.ofBridge.set(slot, isBridge)
	w.sessions.ofPython.set(slot, string(h.Agent) == pythonAgent)
	w.eventRecovery.withheldAcks.setCanMove(slot, isBridge)
	w.authenticate(slot, realm, &h)
}

// refuseRealm aborts a login to a realm that this node does not serve.
func (w *Worker) refuseRealm(slot uint32, name string) {
	if w.config.Realms.Policy().ServesNext(name) {
		w.abortSession(slot, wamp.ErrUnavailable, "realm "+wamp.Quoted(name)+" is being reloaded; try again")
		return
	}
	w.abortSession(slot, wamp.ErrNoSuchRealm,
		"realm "+wamp.Quoted(name)+" does not exist; check the name, which is case-sensitive")
}

// openSessionAndWelcome opens the session and sends WELCOME as its first message (HND-02).
func (w *Worker) openSessionAndWelcome(slot uint32, x *pendingLogin, p *auth.Principal, extra *auth.Extra) {
	realm := x.realm
	id := x.sessionID
	roles := x.roles
	if w.refuseRevokedLogin(slot, realm, p) {
		return
	}

	if _, taken := w.sessions.byID.get(id); taken {
		id = w.newSessionID() // another session has drawn the same id while this one was challenged
	}
	w.logins.channels.endLogin(slot)

	r := &w.sessions.receivers[slot]
	d := codec.WelcomeDetails{
		Realm:                   realm.Name,
		AuthID:                  p.AuthID,
		AuthRole:                p.AuthRole,
		AuthMethod:              p.AuthMethod,
		AuthProvider:            p.AuthProvider,
		Agent:                   w.config.Agent,
		SCRAMServerSignature:    extra.Verifier,
		SCRAMServerSignatureKey: extra.VerifierKey(),
	}
	if p.Origin.AuthExtra() != "" { // false for a configured user, for whom the authenticator was called too
		d.AuthExtra = x.welcomeExtra
		if uint64(len(codec.AppendWelcome(nil, r.serializer, id, &d))) > uint64(r.maxMessageBytes) {
			w.abortSession(slot, wamp.ErrPayloadSizeExceeded,
				"with the authenticator's extra, WELCOME exceeds the client's message limit; raise that limit")
			return
		}
	}

	realm, full := w.config.Realms.Enter(realm)
	if full {
		w.stats.Limited[route.LimitRealms]++
		w.abortSession(slot, wamp.ErrNoSuchRealm, "realm "+wamp.Quoted(x.realm.Name)+
			" cannot be created: this node has reached its realm limit (limits.realms)")
		return
	}
	if realm == nil {
		w.refuseRealm(slot, x.realm.Name)
		return
	}

	role := realm.Role(p.AuthRole)
	w.scratch.elementBuffer = wire.AppendSession(w.scratch.elementBuffer[:0], realm.Name, id, p)
	element := string(w.scratch.elementBuffer)
	if reason := w.admitSession(realm, role, p, len(element)+len(x.extraDetails)); reason != "" {
		realm.Unpin()
		w.abortSession(slot, wamp.ErrUnavailable, reason)
		return
	}

	s := &w.sessions.sessions[slot]
	if realm.NoPassthru {
		roles.Forget(wamp.FeaturePayloadPassthru)
	}
	*s = session{
		id:              id,
		realm:           realm,
		state:           stateOpen,
		wampRoles:       roles,
		authID:          p.AuthID,
		authRole:        p.AuthRole,
		role:            w.authorization.quotaOf(realm, role, isPage(w, slot)),
		authSource:      authSourceOf(p),
		openedAtSeconds: uint32(w.now / int64(time.Second)),
		// Messages may have followed the login into the inbox.
		orderFlags: s.orderFlags,
		pauseCount: s.pauseCount,
		isPaused:   s.isPaused,
	}

	w.authorization.credentials.set(w.now, slot, p)
	w.authorization.quarantine.addSession(slot)
	w.sessions.byID.add(slot)
	w.stats.Sessions++
	w.tail.onLogin(slot, p)
	w.stats.JoinTimes.add(w.now - x.helloAt)
	r.authMethod = p.MethodCode()

	w.emitEffect(Effect{Kind: FxSetMessageLimit, Conn: r.conn, N: int64(s.role.MessageBytes)})
	at := len(w.arena)
	d.ExpiresInMillis = w.authorization.credentials.tokenExpiresInMillis(w.now, slot)
	d.Limits = codec.WelcomeLimits{
		MessageBytes: uint64(s.role.MessageBytes),
		Calls:        uint64(s.role.Calls),
		GraceMillis:  w.config.graceMillis(),
	}
	d.Limits.ChangeBurst, d.Limits.ChangeIntervalMillis = s.role.changeAllowance()
	d.BrokerFeatures = w.logins.brokerFeatures
	d.DealerFeatures = w.logins.dealerFeatures
	if realm.NoPassthru {
		d.BrokerFeatures = withoutPassthru(d.BrokerFeatures)
		d.DealerFeatures = withoutPassthru(d.DealerFeatures)
	}
	w.arena = codec.AppendWelcome(w.arena, r.serializer, id, &d)

	// RAW-06: omit the limits, and then the features, if WELCOME is too large for the client.
	if uint64(len(w.arena)-at) > uint64(r.maxMessageBytes) {
		d.Limits = codec.WelcomeLimits{}
		w.arena = codec.AppendWelcome(w.arena[:at], r.serializer, id, &d)
	}
	if uint64(len(w.arena)-at) > uint64(r.maxMessageBytes) {
		d.BrokerFeatures = nil
		d.DealerFeatures = nil
		w.arena = codec.AppendWelcome(w.arena[:at], r.serializer, id, &d)
	}

	w.send(slot, at, true)
	w.setCompression(slot, route.CompressOff)

	// To save memory, make authID a substring of the session's directory element.
	if at := strings.Index(element, s.authID); at >= 0 {
		s.authID = element[at : at+len(s.authID)]
	}

	w.notifyTables(route.Op{
		Kind:    route.OpSessionOpen,
		Realm:   realm.Name,
		Session: id,
		Element: element,
		More:    string(x.extraDetails),
	})
}

// admitSession counts a new session against the node's limits, or returns why the session is
// refused. elementBytes is the total size of the session's directory elements.
func (w *Worker) admitSession(
	realm *route.Realm,
	role *route.Role,
	p *auth.Principal,
	elementBytes int,
) (reason string) {
	const remedy = "; close other sessions, try another node, or try again later"
	login := w.loginOf(realm, p.AuthID, authSourceOf(p))
	reached := w.config.Realms.AdmitSession(login, route.DirectoryCost(1, elementBytes))
	if reached != route.NoLimit {
		w.stats.Limited[reached]++
		return "this node is nearly full (" + reached.String() +
			"), and the rest is reserved for users and realms with few sessions" + remedy
	}

	if !role.AddSession(realm) {
		w.config.Realms.ReleaseSession(login)
		w.stats.Crowded++
		return "this node has reached its session limit for this realm or role (limits.sessions)" + remedy
	}
	return ""
}

// loginOf returns the realm and user that are charged for a session.
func (w *Worker) loginOf(realm *route.Realm, authID string, source route.AuthSource) route.Login {
	anonymous := source == route.AuthAnonymous
	if anonymous {
		authID = ""
	}
	return route.Login{Realm: realm, User: route.NewUserKey(w.config.Key, realm.Name, authID), Anonymous: anonymous}
}

// clientCloseTimeout is how long a client may take to close the connection after the router's reply
// to its GOODBYE. Many clients close it when the reply arrives, and report a failure if the router
// closes it at the same moment.
const clientCloseTimeout = time.Second

// onGoodbye replies to the client's GOODBYE (CLS-01). It lets the client close the connection
// first, unless the node is draining. The reply waits for the near peers if it ends registrations.
// It also takes over the waits of the session's acknowledgements, which have to precede it.
func (w *Worker) onGoodbye(slot uint32) {
	s := &w.sessions.sessions[slot]
	id := s.id
	conn := w.sessions.receivers[slot].conn
	awaitsPeers := s.registrationCount > 0 && !s.realm.BarrierIsOff
	if w.endNearWaitsOfAcks(slot) || awaitsPeers {
		w.near.responses.holdFor(conn, w.near.peers.beginForAll())
	}
	if s.state != stateOpen { // a drain's GOODBYE was queued behind those acknowledgements
		w.closeConnection(slot)
		return
	}

	w.setEndReason(End{Cause: EndClientGoodbye, Reason: string(w.currentInput.message.URI)})
	w.sendGoodbye(slot, wamp.CloseGoodbyeAndOut, stateClosing)
	if c := w.cleanupQueue.newestOf(id); c != nil && awaitsPeers {
		w.near.responses.holdForCleanup(conn, c)
	}

	e := Effect{Kind: FxClose, Conn: conn, N: int64(clientCloseTimeout)}
	if w.drainState.isDraining {
		e.N = 0
	}
	w.emitEffect(e)
}

// sendGoodbye terminates the session and sends GOODBYE as its last message (CLS-03).
func (w *Worker) sendGoodbye(slot uint32, reason string, next sessionState) {
	w.sendGoodbyeWithText(slot, reason, "", next)
}

func (w *Worker) sendGoodbyeWithText(slot uint32, reason, message string, next sessionState) {
	w.setEndReason(End{Cause: EndByRouter, Reason: reason, Text: message})
	w.terminateSession(slot, next)
	at := len(w.arena)
	w.arena = codec.AppendGoodbye(w.arena, w.sessions.receivers[slot].serializer, reason, message)
	w.send(slot, at, true)
}

// abortForViolation ends a session for a protocol violation. Its state is released before ABORT is
// sent, and its later messages are ignored (PVI-17, PVI-18).
func (w *Worker) abortForViolation(slot uint32, reason string) {
	w.stats.Violations++
	w.abortSession(slot, wamp.ErrProtocolViolation, reason)
}

// abortSession ends a session or a login with ABORT, and closes the connection.
func (w *Worker) abortSession(slot uint32, reason, message string) {
	w.setEndReason(End{Cause: EndByRouter, Reason: reason, Text: message})
	w.terminateSession(slot, stateClosing)

	r := &w.sessions.receivers[slot]
	at := len(w.arena)
	w.arena = codec.AppendAbort(w.arena, r.serializer, reason, message)
	w.send(slot, at, true)

	if message == "" {
		message = reason
	}
	w.emitEffect(Effect{Kind: FxClose, Conn: r.conn, Text: message})
}

// closeConnection closes the connection without sending a message.
func (w *Worker) closeConnection(slot uint32) {
	w.terminateSession(slot, stateClosing)
	w.emitEffect(Effect{Kind: FxClose, Conn: w.sessions.receivers[slot].conn})
}

// drainAllSessionsNow sends GOODBYE to all sessions and waits a bounded time for their replies
// (CLS-02). A session gets nothing after its GOODBYE, but may first get errors for its calls to
// sessions that were closed before it.
func (w *Worker) drainAllSessionsNow() {
	// The node may stop before a background conversion finishes.
	w.transcoding.heldOutput.completeAllNow = len(w.transcoding.heldOutput.conversions) > 0

	w.near.endAll()

	w.drainState.isDraining = true
	for slot := range w.sessions.sessions {
		if s := w.sessions.sessions[slot].state; s == stateOpening || s == stateOpen {
			w.closeForShutdown(uint32(slot))
		}
	}
}

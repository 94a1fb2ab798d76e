package worker

import (
	"math"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

// sessionState is the state of a connection's session (basic/sessions.md).
type sessionState uint8

const (
	stateFree            sessionState = iota
	stateOpening                      // the connection is open, and the login has not finished
	stateOpen                         // WELCOME was sent
	stateAwaitingGoodbye              // the router's GOODBYE was sent; only GOODBYE or ABORT is processed
	stateClosing                      // no messages are processed; InClosed will follow
	stateInternal                     // the router's own session for auth callouts, without a connection
)

// receiver holds the 16 bytes of a session that event delivery reads. They are stored separately,
// so that a fan-out touches little memory.
type receiver struct {
	conn                Conn
	maxMessageBytes     uint32
	serializer          wamp.Serializer
	flags               uint8
	drainWithoutGoodbye bool            // a drain closes the connection without GOODBYE or ABORT
	authMethod          auth.MethodCode // how the client logged in; it uses a byte that would otherwise be padding
}

// Flags of a receiver. A session with any flag set takes the slow path of delivery.
const (
	outboxCongestedFlag uint8 = 1 << iota // the session's outbox is more than half full
	// the session's senders have been paused for the maximum time, and the session's outbox has not
	// drained since
	slowReceiverFlag
)

// session holds the state of a session, except for the fields in the receiver struct. The session's
// subscriptions are in Worker.subscribers, its calls in Worker.outgoingCalls and its invocations in
// Worker.openInvocations.
type session struct {
	id       uint64 // the session id, or 0 before WELCOME
	realm    *route.Realm
	authID   string
	authRole string     // the role's name, whose memory all sessions of the role share
	role     *roleQuota // the role's rules and limits

	lastRequestID          uint64 // the latest request id, tracked only in strict realms
	lastProgressiveCallID  uint64 // the highest request id of a progressive call
	progressiveCallBytes   uint32 // the bytes stored for the session's progressive calls
	wampRoles              wamp.Roles
	firstRegistrationIndex uint32 // the index of the session's first entry in Worker.registrations; 0 if it has none
	registrationCount      uint32 // the number of the session's registrations
	openedAtSeconds        uint32 // when the session was opened, in seconds of the worker's clock

	pauseCount       uint16 // the number of active pauses; the connection is read only if it is 0
	remotePauseCount uint16 // how many of the active pauses other workers have requested
	state            sessionState
	isPaused         bool // FxPause was emitted, and FxResume has not followed yet
	authSource       route.AuthSource

	// the session's messages wait, for example for a callout; see calloutState.suspendedBySlot
	isSuspended bool
	isThrottled bool // the session is paused for exceeding its rate limit
	// the session got a large result of a meta procedure, and its outbox has not drained since
	hasUnreadLargeResult     bool
	wantsLargeMessageNotice  bool // the session has subscribed to kleeblatt.session.on_large
	throttledSinceBucketFull bool // the session has been throttled since its token bucket was last full
	hasSignOfLifeTimer       bool // a signOfLifeTimer is pending

	readPace   readPace
	paceFlags  paceFlags
	orderFlags orderFlags

	topicRunHash  uint32 // the hash of the topic to which the session has last published
	topicRunBytes uint64 // what it has published there without another topic or a response in between

	outputLastReadAt   int64 // when the client last read some of its queued output; 0 means never
	rateBucketFullAt   int64 // when the token bucket of the session's rate limit is full again
	changeBucketFullAt int64 // like rateBucketFullAt, for the weight of the session's table changes
}

// sessionUser is the identity by which the decisions of authorizers are discarded.
type sessionUser struct{ realm, authID, role string }

func (s *session) user() sessionUser { return sessionUser{s.realm.Name, s.authID, s.authRole} }

func authSourceOf(p *auth.Principal) route.AuthSource {
	switch {
	case p.AuthID == auth.RelayAuthID:
		return route.AuthRelay
	case p.AuthProvider == auth.ProviderToken:
		return route.AuthToken
	case p.AuthProvider != auth.ProviderStatic:
		return route.AuthDynamic
	case p.AuthMethod != auth.MethodAnonymous:
		return route.AuthStatic
	}
	return route.AuthAnonymous
}

// allocateSessionSlot allocates a slot for a new connection.
func (w *Worker) allocateSessionSlot(c Conn, s wamp.Serializer, maxMessage int) uint32 {
	slot := w.sessions.allocateSlot()
	if maxMessage <= 0 || maxMessage > math.MaxInt32 {
		maxMessage = math.MaxInt32
	}

	w.sessions.receivers[slot] = receiver{
		conn:                c,
		maxMessageBytes:     uint32(maxMessage),
		serializer:          s,
		drainWithoutGoodbye: w.config.DrainClose != DrainCloseNone,
	}
	w.sessions.sessions[slot] = session{state: stateOpening}
	w.sessions.byConn.add(slot)
	w.trafficMeter.ForgetSession(slot)
	return slot
}

// sessionByID returns the slot of an open session of this worker.
func (w *Worker) sessionByID(id uint64) (slot uint32, ok bool) {
	return w.sessions.slotOfSession(id)
}

// newSessionID returns an unused session id, drawn uniformly from those that IndexOfSessionOwner
// maps to this worker (IDS-02).
func (w *Worker) newSessionID() uint64 {
	count := uint64(w.config.Count)
	for {
		id := w.randomID()
		if id%count != uint64(w.config.Index) {
			continue
		}
		if _, taken := w.sessions.byID.get(id); !taken {
			return id
		}
	}
}

// randomID draws an id, uniform over [1, 2^53].
func (w *Worker) randomID() uint64 { return w.config.Rand()>>11 + 1 }

// terminateSession releases a session's subscriptions, registrations, calls and invocations.
// Afterwards the client gets nothing but the final message, if any, that the caller of
// terminateSession sends (PVI-18, CLS-03, CLS-06).
func (w *Worker) terminateSession(slot uint32, next sessionState) {
	unresponsive := w.sessions.pendingEndReason.TimedOut || w.sessions.pendingEndReason.Cause == EndSlowConsumer
	w.recordClosedSessionTraffic(slot)
	w.stopTrackingTableMemory(slot)
	if w.presence.bySlot != nil {
		w.presence.leaveRooms(slot, &w.sessions.pendingEndReason,
			w.drainState.isDraining || w.eventRecovery.host.nodeIsLeaving)
	}
	w.reportSessionEnd(slot)

	s := &w.sessions.sessions[slot]
	previous := s.state
	s.state = next
	if s.isSuspended {
		w.callouts.cancelSuspension(slot)
	}
	w.inboxes.drop(slot)
	w.inboxes.dropClears(slot)
	s.orderFlags = 0
	if previous != stateOpen {
		w.logins.removeLogin(slot)
		return
	}

	w.stats.Sessions--
	s.role.RemoveSession(s.realm)
	w.config.Realms.ReleaseSession(w.loginOf(s.realm, s.authID, s.authSource))

	w.authorization.credentials.drop(slot)
	w.authorization.rechecks.forgetSession(slot)
	w.resourceUsage.forgetSession(slot)
	w.hooks.forgetFailures(slot)
	w.newestSubscriptions.dropSession(slot)

	delete(w.eventRecovery.onceSequencesBySlot, slot)
	w.eventRecovery.awaitedRetries.dropSession(slot)
	w.dropAcks(slot)
	w.endResumable(slot)
	w.retainedReplays.dropSessionReplays(slot)
	w.retainedValues.dropSession(slot)

	cleanedUp := w.startCleanup(slot)
	w.updateSubscriberMemoryCharge(slot)
	w.withdrawPendingRegistrations(slot)
	w.dropCalls(slot)
	w.dropInvocations(slot)
	w.dropPauses(slot)

	w.testaments.publishAll(slot, unresponsive)
	w.sessions.byID.remove(slot)
	w.trafficMeter.ForgetSession(slot)
	if cleanedUp {
		w.notifyTables(route.Op{Kind: route.OpSessionClose, Realm: s.realm.Name, Session: s.id})
	}
	s.id = 0
}

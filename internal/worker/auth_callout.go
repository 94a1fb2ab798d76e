package worker

import (
	"fmt"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/crossing"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// An auth callout is a call from the router to an authenticator or authorizer, on behalf of a
// session. Except in a recheck, the session is suspended until the response. It is an ordinary
// call, with a record in Dealer.outgoingCalls, a deadline and one response. Its caller is an
// internal session without a connection, of which the worker creates one per realm on demand. A
// callout that a URL serves needs neither the record nor that session (auth_callout_http.go).

const noCalloutRealmText = "it cannot be called: its realm does not exist"

// callout is a call of an authenticator or authorizer.
type callout struct {
	realm      *route.Realm // the realm of the procedure; nil makes the callout fail
	procedure  string
	timeout    time.Duration
	args       []any
	purpose    route.CallPurpose
	owner      reserve.Owner      // the user concerned, for the queue of an HTTP backend
	permission session.Permission // what an authorizer is to decide
	isForPage  bool               // the user is a page of the embedding program
}

// calloutHandle identifies a callout in flight, so that it can be canceled.
type calloutHandle struct {
	calloutCallID uint64 // the callout's call id
	httpCallToken uint64 // the callout's token in httpCalls, if a URL serves it; 0 once it is canceled
}

// calloutResult is the outcome of a callout.
type calloutResult struct {
	failureReason   string // why the callout got no usable response, for the log; "" if it got one
	tooManyCallouts bool   // the call was not sent, because too many callouts are waiting
	errorURI        string // the URI of the callee's ERROR; "" for a result
	args            []any
	claims          auth.Claims // the claims that an authenticator has returned
	// claimsErr is why the claims in the response cannot be used.
	claimsErr error
	// extra is the extra that an authenticator has returned, still encoded with the given
	// serializer.
	extra      []byte
	serializer wamp.Serializer
}

// suspendedSession is the state of a session that waits for a callout, for a token issuer's keys,
// or for the outcome of a publication with x_retain_required. Its later messages wait in the
// connection or in its inbox, which preserves their order.
type suspendedSession struct {
	calloutHandle
	conn                session.Conn
	isLogin             bool   // the session has not been welcomed yet
	reloadGeneration    uint32 // the worker's count of reloads when the session was suspended
	pendingMessage      []byte // the message to dispatch again when an open session continues
	authorizerDecisions []authorizerResult
	// decisionsAreOutdated is set if the user's decisions were discarded meanwhile, so the
	// authorizer has to be called again.
	decisionsAreOutdated bool
	receivedAt           int64 // when the suspended message arrived
	chargedBytes         int   // the bytes of pendingMessage that are charged to the callout pools
	chargedCallouts      int   // 1 if this suspension counts against the limit of callouts, otherwise 0
	chargedTo            reserve.Owner
	wasRenewed           bool // a renewal has overtaken the pending message
}

// calloutState holds the callouts and suspended sessions of a worker.
type calloutState struct {
	worker   *Worker
	sessions *session.Table
	stats    *session.Counters

	callbacksByCallID    map[uint64]func(*calloutResult) // the function that receives each callout's result, by call id
	suspendedBySlot      map[uint32]*suspendedSession    // the state of each suspended session, by slot
	internalSessionSlots map[*route.Realm]uint32         // the slots of the internal sessions that make the calls
	// finishedCallouts holds the callouts that ended in this step. Their callbacks run at the end
	// of the step, when no message is being handled.
	finishedCallouts []finishedCallout
	lastRequestID    uint64 // the request id of the latest callout
	pools            calloutPools
}

type finishedCallout struct {
	callback func(*calloutResult)
	calloutResult
}

func (s *calloutState) init(w *Worker, sessions *session.Table, stats *session.Counters, l *session.Limits) {
	s.worker = w
	s.sessions = sessions

	s.stats = stats

	s.callbacksByCallID = map[uint64]func(*calloutResult){}
	s.suspendedBySlot = map[uint32]*suspendedSession{}
	s.internalSessionSlots = map[*route.Realm]uint32{}
	s.pools = newCalloutPools(l)
}

func (s *calloutState) addSuspension(slot uint32, x *suspendedSession, reason crossing.Wait) {
	s.suspendedBySlot[slot] = x
	s.sessions.BySlot[slot].IsSuspended = true
	s.worker.inboxes.open(slot, reason)
	s.worker.inboxes.updateReading(slot)
}

// removeSuspension must be followed by inboxes.advance, unless the session ends.
func (s *calloutState) removeSuspension(slot uint32, x *suspendedSession) {
	delete(s.suspendedBySlot, slot)
	s.pools.charge(x, -x.chargedCallouts, -x.chargedBytes)
	s.sessions.BySlot[slot].IsSuspended = false
	s.worker.inboxes.bySlot[slot].awaitsAuthorizer = false
	s.worker.inboxes.updateReading(slot)
}

// atEndOfStep runs f with the callbacks of the finished callouts.
func (s *calloutState) atEndOfStep(f func()) {
	s.finishedCallouts = append(s.finishedCallouts, finishedCallout{callback: func(*calloutResult) { f() }})
}

// chargeBytes charges the memory of a suspended session's stored messages to the callout pools.
func (s *calloutState) chargeBytes(x *suspendedSession, bytes int) { s.pools.charge(x, 0, bytes) }

// start calls a procedure and suspends the session in slot. It passes the outcome to the callback
// exactly once, at the end of this step or of a later one. To retry the current message afterwards,
// the caller stores it in the returned suspension.
func (s *calloutState) start(slot uint32, call callout, callback func(*calloutResult)) *suspendedSession {
	msg, receivedAt := s.currentMessage()
	x := &suspendedSession{
		conn:             s.sessions.Receivers[slot].Conn,
		isLogin:          s.sessions.BySlot[slot].State == session.StateOpening,
		receivedAt:       receivedAt,
		reloadGeneration: s.worker.authorization.reloadRecheck.reloadGeneration,
	}
	x.chargedTo = s.sessions.BySlot[slot].PoolOwner()

	reason := crossing.ForAuthorizer
	if x.isLogin {
		reason = crossing.ForLogin
	}
	s.addSuspension(slot, x, reason)

	switch {
	case s.worker.inboxes.hasGivenUp(slot):
		s.stats.Callouts++
		s.finishedCallouts = append(s.finishedCallouts,
			finishedCallout{callback, calloutResult{failureReason: closedSessionText}})
	case !s.admit(x, len(msg)):
		s.stats.Callouts++
		s.finishedCallouts = append(s.finishedCallouts,
			finishedCallout{callback, calloutResult{failureReason: calloutsFullText, tooManyCallouts: true}})
	case !s.worker.inboxes.early.tryAdopt(slot, call, x, callback):
		s.send(call, &x.calloutHandle, callback)
	}
	return x
}

// send calls a procedure without suspending a session. It passes the outcome to the callback
// exactly once, at the end of this step or of a later one. It fills in x, which may be nil.
func (s *calloutState) send(call callout, x *calloutHandle, callback func(*calloutResult)) {
	realm := call.realm
	s.stats.Callouts++
	if entry := call.httpProcedure(); entry != nil {
		s.sendOverHTTP(entry, call, x, callback)
		return
	}
	if realm == nil || !realm.Opened() || !realm.Served() {
		s.finishedCallouts = append(s.finishedCallouts,
			finishedCallout{callback, calloutResult{failureReason: noCalloutRealmText}})
		return
	}

	s.lastRequestID++
	id := s.worker.dealer.OpenCallout(s.internalSession(realm), s.lastRequestID, call.timeout, call.isForPage)
	if x != nil {
		x.calloutCallID = id
	}
	s.callbacksByCallID[id] = callback
	s.worker.dealer.RouteCallout(id, call.procedure, call.args)
}

// internalSession returns the slot of the session that makes the router's calls in a realm, and
// creates it if necessary.
func (s *calloutState) internalSession(realm *route.Realm) uint32 {
	slot, ok := s.internalSessionSlots[realm]
	if !ok {
		slot = s.openInternalSession(realm)
		s.internalSessionSlots[realm] = slot
	}
	return slot
}

func (s *calloutState) finish(call uint64, r calloutResult) {
	if callback := s.callbacksByCallID[call]; callback != nil {
		delete(s.callbacksByCallID, call)
		s.finishedCallouts = append(s.finishedCallouts, finishedCallout{callback, r})
	}
}

// exceptionText returns the message of the callee's exception, quoted for the log. It returns ""
// for any other result.
func (r *calloutResult) exceptionText() string {
	if r.errorURI != wamp.ErrRuntime {
		return ""
	}

	var message string
	if len(r.args) > 0 {
		message, _ = r.args[0].(string)
	}
	return fmt.Sprintf("%.400q", message)
}

// readCalloutResult decodes the RESULT or ERROR of a callout.
func readCalloutResult(f *wire.Frame) (r calloutResult) {
	switch {
	case len(f.Payload.Raw) > route.MaxQueryBytes:
		r.failureReason = "its response is too large"
	case f.Kind == wire.Error && isRouterError(f.URI):
		r.failureReason = string(f.URI)
	default:
		r.args, _ = codec.ReadPayload(f.Serializer, f.Payload)
		if f.Kind == wire.Error {
			r.errorURI = string(f.URI)
		} else {
			r.claims, r.claimsErr = readClaims(f, r.args)
			r.extra = encodedExtra(f.Serializer, f.Payload, r.args)
			r.serializer = f.Serializer
		}
	}
	return r
}

// isRouterError reports whether an error URI is one that the callee's router sends, rather than the
// callee.
func isRouterError(uri []byte) bool {
	switch string(uri) {
	case wamp.ErrCanceled, wamp.ErrPayloadSizeExceeded, wamp.ErrUnavailable, wamp.ErrNoAvailableCallee, wamp.ErrTimeout:
		return true
	}
	return false
}

// runCallbacks runs the callbacks of the callouts that ended in this step.
func (s *calloutState) runCallbacks() {
	for i := 0; i < len(s.finishedCallouts); i++ {
		o := s.finishedCallouts[i]
		o.callback(&o.calloutResult)
	}

	clear(s.finishedCallouts)
	s.finishedCallouts = s.finishedCallouts[:0]
}

// endSuspension resumes the session in slot, which waited in suspension x. It returns false if x is
// obsolete, because the session has ended.
func (s *calloutState) endSuspension(slot uint32, x *suspendedSession) bool {
	if s.suspendedBySlot[slot] == x {
		s.worker.applyReload(slot)
	}
	if s.suspendedBySlot[slot] != x {
		return false
	}
	s.removeSuspension(slot, x)
	return true
}

// cancelSuspension ends the suspension of a session that has ended, and cancels its callout.
func (s *calloutState) cancelSuspension(slot uint32) {
	x := s.suspendedBySlot[slot]
	if x == nil {
		return
	}
	s.removeSuspension(slot, x)

	s.worker.dealer.CancelHTTPCall(x.httpCallToken)
	x.httpCallToken = 0
	if s.worker.dealer.IsCallPending(x.calloutCallID) && s.callbacksByCallID[x.calloutCallID] != nil {
		delete(s.callbacksByCallID, x.calloutCallID)
		s.worker.dealer.CancelCallout(x.calloutCallID)
	}
}

// currentMessage returns the client message that is being handled, if any, and when it arrived.
func (s *calloutState) currentMessage() (encoded []byte, receivedAt int64) {
	return s.worker.core.CurrentInput.EncodedMessage, s.worker.core.CurrentInput.ReceivedAt
}

func (s *calloutState) openInternalSession(realm *route.Realm) uint32 {
	w := s.worker
	slot := w.core.Sessions.AllocateSlot()
	w.core.Sessions.BySlot[slot] = session.Session{
		ID:    w.core.NewSessionID(),
		Realm: realm,
		Role:  w.authorization.quotaOf(realm, realm.DefaultRole(), false),
		State: session.StateInternal,
	}
	w.core.Sessions.Receivers[slot] = session.Receiver{Serializer: wamp.MsgPack, MaxMessageBytes: route.MaxQueryBytes}
	return slot
}

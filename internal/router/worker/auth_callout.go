package worker

import (
	"time"

	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/router/route"
	"kleeblatt/internal/router/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// An auth callout is a call from the router to an authenticator or authorizer, on behalf of a session. Except in a recheck,
// the session is suspended until the response. It is an ordinary call, with a record in Worker.outgoingCalls, a deadline and
// one response. Its caller is an internal session without a connection, of which the worker creates one per realm on demand.

// maxSuspendedBacklogBytes limits the total size of the messages that are queued for a suspended session. These messages had
// already been read from the connection when the suspension began.
const maxSuspendedBacklogBytes = 1 << 20

const noCalloutRealmText = "it cannot be called: its realm does not exist"

// callout is a call of an authenticator or authorizer.
type callout struct {
	realm     *route.Realm // the realm of the procedure; nil makes the callout fail
	procedure string
	timeout   time.Duration
	args      []any
}

// calloutResult is the outcome of a callout.
type calloutResult struct {
	failureReason   string // why the callout got no usable response, for the log; "" if it got one
	tooManyCallouts bool   // the call was not sent, because too many callouts are waiting
	errorURI        string // the URI of the callee's ERROR; "" for a result
	args            []any
	kwargs          codec.Dict
	claims          auth.Claims // the claims that an authenticator has returned
	// claimsErr is why the claims in the response cannot be used.
	claimsErr error
	// extra is the extra that an authenticator has returned, still encoded with the given serializer.
	extra      []byte
	serializer wamp.Serializer
}

// suspendedSession is the state of a session that waits for a callout, for a token issuer's keys, or for the outcome of a
// publication with x_retain_required. Its connection is not read meanwhile, which preserves the order of its messages.
type suspendedSession struct {
	conn                Conn
	isLogin             bool   // the session has not been welcomed yet
	reloadGeneration    uint32 // the worker's count of reloads when the session was suspended
	calloutCallID       uint64 // the callout's call id
	pendingMessage      []byte // the message to dispatch again when an open session continues
	authorizerDecisions []authorizerResult
	// decisionsAreOutdated is set if the user's decisions were discarded meanwhile, so the authorizer has to be called again.
	decisionsAreOutdated bool
	receivedAt           int64    // when the suspended message arrived
	queuedMessages       [][]byte // later messages that had already been read
	chargedBytes         int      // the bytes of msg and queuedMessages that are charged to the callout pools
	chargedCallouts      int      // 1 if this suspension counts against the limit of callouts, otherwise 0
	chargedTo            reserve.Owner
}

// calloutState holds the callouts and suspended sessions of a worker.
type calloutState struct {
	callbacksByCallID    map[uint64]func(*calloutResult) // the function that receives each callout's result, by call id
	suspendedBySlot      map[uint32]*suspendedSession    // the state of each suspended session, by slot
	internalSessionSlots map[*route.Realm]uint32         // the slots of the internal sessions that make the calls
	// finishedCallouts holds the callouts that ended in this step. Their callbacks run at the end of the step, when no message
	// is being handled.
	finishedCallouts []finishedCallout
	lastRequestID    uint64 // the request id of the latest callout
	pools            calloutPools
}

type finishedCallout struct {
	callback func(*calloutResult)
	calloutResult
}

func (q *calloutState) init(l *Limits) {
	q.callbacksByCallID = map[uint64]func(*calloutResult){}
	q.suspendedBySlot = map[uint32]*suspendedSession{}
	q.internalSessionSlots = map[*route.Realm]uint32{}
	q.pools = newCalloutPools(l)
}

func (q *calloutState) addSuspension(slot uint32, x *suspendedSession) { q.suspendedBySlot[slot] = x }

func (q *calloutState) endSuspension(slot uint32, x *suspendedSession) {
	delete(q.suspendedBySlot, slot)
	q.pools.charge(x, -x.chargedCallouts, -x.chargedBytes)
}

// chargeBytes charges the memory of a suspended session's stored messages to the callout pools.
func (q *calloutState) chargeBytes(x *suspendedSession, bytes int) { q.pools.charge(x, 0, bytes) }

// startCallout calls a procedure and suspends the session in slot. It passes the outcome to the callback exactly once,
// at the end of this step or of a later one. To retry the current message afterwards, the caller stores it in the
// returned suspension.
func (w *Worker) startCallout(slot uint32, call callout, callback func(*calloutResult)) *suspendedSession {
	q := &w.callouts
	x := &suspendedSession{conn: w.sessions.receivers[slot].conn, isLogin: w.sessions.sessions[slot].state == stateOpening, receivedAt: w.currentInput.receivedAt, reloadGeneration: w.reloadRecheck.reloadGeneration}
	x.chargedTo = w.sessions.sessions[slot].poolOwner()
	q.addSuspension(slot, x)
	w.sessions.sessions[slot].isSuspended = true
	w.pauseSession(slot)
	if !w.admitCallout(x, len(w.currentInput.encodedMessage)) {
		w.stats.Inquiries++
		q.finishedCallouts = append(q.finishedCallouts, finishedCallout{callback, calloutResult{failureReason: calloutsFullText, tooManyCallouts: true}})
		return x
	}
	x.calloutCallID = w.sendCallout(call, callback)
	return x
}

// sendCallout calls a procedure without suspending a session. It passes the outcome to the callback exactly once, at the
// end of this step or of a later one. It returns the call's id, or 0 if the call could not be made.
func (w *Worker) sendCallout(call callout, callback func(*calloutResult)) (callID uint64) {
	q := &w.callouts
	realm := call.realm
	w.stats.Inquiries++
	if realm == nil || !realm.Opened() || !realm.Served() {
		q.finishedCallouts = append(q.finishedCallouts, finishedCallout{callback, calloutResult{failureReason: noCalloutRealmText}})
		return 0
	}
	q.lastRequestID++
	c, _ := w.outgoingCalls.Open(dealer.Slot(w.internalSession(realm)), q.lastRequestID)
	callID = c.ID
	q.callbacksByCallID[c.ID] = callback
	c.Timeout = int64(call.timeout)
	w.outgoingCalls.Touch(c, w.now)
	f := &w.scratch.requestFrame
	*f = wire.Frame{Tried: f.Tried[:0], Filter: f.Filter}
	f.Kind, f.Call, f.Worker = wire.Invoke, c.ID, uint8(w.config.Index)
	f.Realm, f.URI = wamp.UnsafeBytes(realm.Name), wamp.UnsafeBytes(call.procedure)
	f.From.Session = w.sessions.sessions[c.Caller].id
	f.Serializer = wamp.MsgPack
	_, f.Payload = codec.AppendPayload(nil, wamp.MsgPack, call.args, nil)
	w.routeCall(c, f, nil, wire.RefusedCalleeGone)
	return callID
}

// internalSession returns the slot of the session that makes the router's calls in a realm, and creates it if
// necessary.
func (w *Worker) internalSession(realm *route.Realm) uint32 {
	slot, ok := w.callouts.internalSessionSlots[realm]
	if !ok {
		slot = w.sessions.allocateSlot()
		w.sessions.sessions[slot] = session{id: w.newSessionID(), realm: realm, role: w.quotaOf(realm, realm.DefaultRole()), state: stateInternal}
		w.sessions.receivers[slot] = receiver{serializer: wamp.MsgPack, maxMessageBytes: route.MaxQueryBytes}
		w.callouts.internalSessionSlots[realm] = slot
	}
	return slot
}

// isCallout reports whether the router itself made the call.
func (w *Worker) isCallout(c *dealer.Call) bool {
	return w.sessions.sessions[c.Caller].state == stateInternal
}

// failCallout ends a callout that gets no response. Its call record may already be closed.
func (w *Worker) failCallout(call uint64, reason string) {
	w.finishCallout(call, calloutResult{failureReason: reason})
}

func (w *Worker) finishCallout(call uint64, r calloutResult) {
	q := &w.callouts
	if callback := q.callbacksByCallID[call]; callback != nil {
		delete(q.callbacksByCallID, call)
		q.finishedCallouts = append(q.finishedCallouts, finishedCallout{callback, r})
	}
}

// onCalloutReply handles the RESULT or ERROR of a callout.
func (w *Worker) onCalloutReply(c *dealer.Call, f *wire.Frame) {
	id := c.ID
	w.outgoingCalls.Close(c)
	var r calloutResult
	switch {
	case len(f.Payload.Raw) > route.MaxQueryBytes:
		r.failureReason = "its response is too large"
	case f.Kind == wire.Error && isRouterError(f.URI):
		r.failureReason = string(f.URI)
	default:
		r.args, r.kwargs = codec.ReadPayload(f.Serializer, f.Payload)
		if f.Kind == wire.Error {
			r.errorURI = string(f.URI)
		} else {
			r.claims, r.claimsErr = readClaims(f, r.args)
			r.extra, r.serializer = encodedExtra(f.Serializer, f.Payload, r.args), f.Serializer
		}
	}
	w.finishCallout(id, r)
}

// isRouterError reports whether an error URI is one that the callee's router sends, rather than the callee.
func isRouterError(uri []byte) bool {
	switch string(uri) {
	case wamp.ErrCanceled, wamp.ErrPayloadSizeExceeded, wamp.ErrUnavailable, wamp.ErrNoAvailableCallee, wamp.ErrTimeout:
		return true
	}
	return false
}

// runCalloutCallbacks runs the callbacks of the callouts that ended in this step.
func (w *Worker) runCalloutCallbacks() {
	q := &w.callouts
	for i := 0; i < len(q.finishedCallouts); i++ {
		o := q.finishedCallouts[i]
		o.callback(&o.calloutResult)
	}
	clear(q.finishedCallouts)
	q.finishedCallouts = q.finishedCallouts[:0]
}

// endSuspension resumes the session in slot, which waited in suspension x. It returns false if x is obsolete, because
// the session has ended.
func (w *Worker) endSuspension(slot uint32, x *suspendedSession) bool {
	q := &w.callouts
	if q.suspendedBySlot[slot] == x {
		w.applyReload(slot)
	}
	if q.suspendedBySlot[slot] != x {
		return false
	}
	q.endSuspension(slot, x)
	w.sessions.sessions[slot].isSuspended = false
	w.unpauseSession(slot, 1)
	return true
}

// processBacklog handles the messages that arrived during a suspension, until the session is suspended again or ends.
func (w *Worker) processBacklog(slot uint32, x *suspendedSession) {
	for i, b := range x.queuedMessages {
		if next := w.callouts.suspendedBySlot[slot]; next != nil {
			for _, b := range x.queuedMessages[i:] {
				w.appendBacklog(next, b)
			}
			return
		}
		if w.sessions.receivers[slot].conn != x.conn {
			return
		}
		w.onMessage(slot, b)
	}
}

// onSuspendedMessage queues a message that was read before the session's pause took effect. It ends the session if the
// message does not fit.
func (w *Worker) onSuspendedMessage(slot uint32, msg []byte) {
	x := w.callouts.suspendedBySlot[slot]
	switch {
	case x.chargedBytes-len(x.pendingMessage)+len(msg) > maxSuspendedBacklogBytes:
		w.setEndReason(End{Cause: EndByRouter, Reason: wamp.ErrPayloadSizeExceeded, Text: "the client sent too much data while its session was paused"})
		w.closeConnection(slot)
	case !w.callouts.pools.fits(x, 0, len(msg)):
		w.stats.Limited[route.LimitCallouts]++
		w.abortSession(slot, wamp.ErrUnavailable, calloutsFullText)
	default:
		w.appendBacklog(x, append([]byte(nil), msg...))
	}
}

func (w *Worker) appendBacklog(x *suspendedSession, msg []byte) {
	x.queuedMessages = append(x.queuedMessages, msg)
	w.callouts.chargeBytes(x, len(msg))
}

// cancelSuspension ends the suspension of a session that has ended, and cancels its callout.
func (w *Worker) cancelSuspension(slot uint32) {
	q := &w.callouts
	x := q.suspendedBySlot[slot]
	if x == nil {
		return
	}
	q.endSuspension(slot, x)
	w.sessions.sessions[slot].isSuspended = false
	w.unpauseSession(slot, 1)
	if c := w.outgoingCalls.FindByID(x.calloutCallID); c != nil && q.callbacksByCallID[x.calloutCallID] != nil {
		delete(q.callbacksByCallID, x.calloutCallID)
		closedCall := *c
		w.outgoingCalls.Close(c)
		w.sendCancelToCallee(&closedCall, wamp.CancelKillNoWait)
	}
}

package worker

import (
	"strings"

	"kleeblatt/dealer"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// This file is the callee's side of a call. The invocation's record stays in Worker.openInvocations
// from INVOCATION until the callee's final response, or until the caller no longer waits for it.
// With x_late_response, it then stays as an abandoned invocation, so that the handler counts
// against the concurrency limit until the callee reports its end.

// invokeLocalCallee sends a call to a session of this worker. If done is false, nothing has changed
// and another callee may be tried. frame is the encoding of f, or nil if the caller is on this
// worker.
func (w *Worker) invokeLocalCallee(f *wire.Frame, node route.NodeSlot, frame []byte) (reason uint8, done bool) {
	slot, ok := w.sessionByID(f.Session)
	if !ok {
		return wire.RefusedCalleeGone, false
	}
	callee := &w.sessions.sessions[slot]
	x := w.invokedRegistration(slot, f)
	if x == nil {
		return wire.RefusedCalleeGone, false
	}

	if q := &w.authorization.quarantine; node != 0 && q.affects(slot) && q.covers(slot, x.permission()) {
		return wire.RefusedBusy, false
	}
	if w.openInvocations.Pending(dealer.Slot(slot)) >= callee.role.Invocations {
		if !w.drainState.isDraining { // A draining node sets the limit to 0, and those refusals are not counted.
			w.stats.Limited[route.LimitInvocations]++
		}
		return wire.RefusedBusy, false
	}

	from := dealer.Origin{Node: uint8(node), Worker: f.Worker, Call: f.Call, Caller: f.From.Session}
	if !callee.supportsCall(f) {
		w.sendCallerError(&from, slot, wamp.ErrFeatureNotSupported)
		return 0, true
	}
	if x.isSkipped() && w.registrations.failing.refuses(x, f) {
		return wire.RefusedFailing, false
	}

	v, outcome := w.openInvocations.Open(dealer.Slot(slot), from, x.id, x.maxConcurrency)
	switch outcome {
	case dealer.AtLimit:
		return wire.RefusedBusy, false
	case dealer.Duplicate:
		return 0, true
	}

	initInvocation(v, f, x, callee)
	if uri, reason := w.sendInvocation(v, f); uri != "" {
		w.openInvocations.Close(v)
		w.sendCallerErrorText(&from, slot, uri, reason)
		return 0, true
	}

	if callee.wampRoles.CalleeFeatures&wamp.FeatureCallReroute != 0 {
		w.storeForReroute(v, f, frame)
	}
	if w.sessions.receivers[slot].flags != 0 {
		w.applyBackpressure(slot, f, w.senderSlot(f, node), node)
	}
	return 0, true
}

// supportsCall reports whether the callee has announced the features that the call needs (PCI-03,
// PPT-04).
func (s *session) supportsCall(f *wire.Frame) bool {
	var requiredFeatures wamp.Feature
	if f.Flags&wire.FlagMoreChunks != 0 {
		requiredFeatures |= wamp.FeatureProgressiveCallInvocations | wamp.FeatureCallCanceling
	}
	if f.Flags&wire.FlagPassthru != 0 {
		requiredFeatures |= wamp.FeaturePayloadPassthru
	}
	return s.wampRoles.CalleeFeatures&requiredFeatures == requiredFeatures
}

// sendInvocation sends an INVOCATION to the callee. It returns an error URI and an optional text if
// the callee's serializer cannot represent an argument (P34), or if the message is too large for
// the callee.
func (w *Worker) sendInvocation(v *dealer.Invocation, f *wire.Frame) (uri, text string) {
	slot := uint32(v.Callee)
	r := &w.sessions.receivers[slot]
	at := len(w.arena)
	if v.Plain() && f.From.Trust == 0 && r.acceptsPlainMsgPack(f) {
		w.arena = codec.AppendMsgPackInvocationFast(w.arena, v.ID, v.Registration, &f.Payload)
	} else if w.needsBackgroundConversion(f, r.serializer) {
		w.sendInvocationAfterConversion(v, f)
		return "", ""
	} else if p, pass, err := w.transcoding.transcodeFrame(f, r.serializer, codec.LossUseNearest); err == nil {
		details := w.invocationDetails(v, f, pass)
		w.arena = codec.AppendInvocation(w.arena, r.serializer, v.ID, v.Registration, details, p)
	} else {
		return wamp.ErrInvalidArgument, err.Error()
	}

	if uint64(len(w.arena)-at) > uint64(r.maxMessageBytes) {
		w.arena = w.arena[:at]
		return wamp.ErrPayloadSizeExceeded, ""
	}

	w.send(slot, at, true)
	return "", ""
}

// invokedRegistration returns the registration that a call is for, or nil if the session does not
// hold it. The frame contains the registration id that the caller's node uses. If the ids of two
// procedures have collided, this node may use that id for the other procedure. Release 0.12 also
// lacks the callees' own ids. The function therefore checks the URI, and falls back to a lookup by
// URI.
func (w *Worker) invokedRegistration(slot uint32, f *wire.Frame) *registration {
	x := w.registrations.get(slot, f.ID)
	if x != nil && (x.match != wamp.Exact || x.uri == wamp.UnsafeString(f.URI)) &&
		(x.match != wamp.Prefix || strings.HasPrefix(wamp.UnsafeString(f.URI), x.uri)) {
		return x
	}

	r := w.sessions.sessions[slot].realm.Cell.Load().Dealer.Match(f.URI)
	c := r.Callee(0, f.Session)
	if c == nil || r.IDOf(c) == f.ID {
		return nil
	}
	return w.registrations.get(slot, r.IDOf(c))
}

// initInvocation records in v the details that all INVOCATIONs of the call share. They are stored
// because the first CALL's options apply to all chunks of a progressive call (PCI-10), and the
// registration may be gone when later chunks arrive.
func initInvocation(v *dealer.Invocation, f *wire.Frame, x *registration, callee *session) {
	// A callee with a pattern-based registration is told which URI was called (PBR-06).
	v.Named = x.match != wamp.Exact
	v.Disclosed = f.Flags&wire.FlagDisclose != 0 || x.discloseCaller
	v.ReceiveProgress = f.Flags&wire.FlagProgress != 0 && callee.supportsProgressiveResults()
	v.Timed = x.forwardTimeout
	v.RespondsLate = x.respondsLate
	v.Progressive = f.Flags&wire.FlagMoreChunks != 0
	v.TakesPassthru = f.Flags&wire.FlagCallerSupportsPassthru != 0
}

func (w *Worker) invocationDetails(
	v *dealer.Invocation,
	f *wire.Frame,
	pass codec.Passthrough,
) *codec.InvocationDetails {
	d := &w.scratch.invocationDetails
	*d = codec.InvocationDetails{
		ReceiveProgress:   v.ReceiveProgress,
		Progress:          v.Progressive,
		TrustLevelPlusOne: uint64(f.From.Trust),
		Passthrough:       pass,
	}

	if v.Named {
		d.Procedure = f.URI
	}
	if v.Disclosed {
		d.Caller = f.From.Session
		d.CallerAuthID = wamp.UnsafeString(f.From.AuthID)
		d.CallerAuthRole = wamp.UnsafeString(f.From.AuthRole)
	}
	if v.Timed {
		d.TimeoutMillis = f.Timeout
	}
	return d
}

// supportsProgressiveResults reports whether the callee can return progressive results.
// Strict realms also require call canceling, as PCR-02 specifies.
func (s *session) supportsProgressiveResults() bool {
	requiredFeatures := wamp.FeatureProgressiveCallResults
	if s.realm.Strict {
		requiredFeatures |= wamp.FeatureCallCanceling
	}
	return s.wampRoles.CalleeFeatures&requiredFeatures == requiredFeatures
}

func (s *session) supportsCallCanceling() bool {
	return s.wampRoles.CalleeFeatures&wamp.FeatureCallCanceling != 0
}

// senderSlot returns the slot of a frame's caller or publisher, or noSlot if that session is not on
// this worker.
func (w *Worker) senderSlot(f *wire.Frame, node route.NodeSlot) uint32 {
	if node == 0 {
		if slot, ok := w.sessionByID(f.From.Session); ok {
			return slot
		}
	}
	return noSlot
}

// invocationBaseShift reduces a random session id of 53 bits to 30, so that invocation ids also fit
// libraries that store them in 32 bits.
const invocationBaseShift = 53 - 30

// chooseInvocationIDs makes a callee's invocation ids begin at a random number, except in a strict
// realm (IDS-07). After a reconnect, some libraries still respond to invocations of their previous
// session. If those ids were in use again, the results would reach other callers.
func (w *Worker) chooseInvocationIDs(slot uint32) {
	if s := &w.sessions.sessions[slot]; !s.realm.Strict && !w.config.NumbersInvocationsFromOne {
		w.openInvocations.StartAfter(dealer.Slot(slot), s.id>>invocationBaseShift)
	}
}

// validateInvocationID returns the invocation that a callee responds to, or nil. A response to an
// invocation that is not running is dropped. In a strict realm, an id that was never issued is a
// protocol violation (PVI-09, A-02, CAL-12, LEV-03).
func (w *Worker) validateInvocationID(slot uint32, request uint64) *dealer.Invocation {
	v, verdict := w.openInvocations.Classify(dealer.Slot(slot), request)
	switch {
	case verdict == dealer.NotIssued && w.sessions.sessions[slot].realm.Strict:
		w.abortForViolation(slot, w.textWithNumber("no invocation ", int64(request), " was sent to this session"))
	case verdict != dealer.Running:
		w.stats.RepliesLate++
	}
	return v
}

// invocationOf returns the invocation that a YIELD or ERROR is for, or nil. A callee that uses
// payload passthru must have announced that feature (PPT-02).
func (w *Worker) invocationOf(slot uint32, m *codec.Message) *dealer.Invocation {
	w.sessions.sessions[slot].topicRunBytes = 0 // a session that serves calls is not in a transfer

	if usesPassthru(&m.Options) && w.sessions.sessions[slot].wampRoles.CalleeFeatures&wamp.FeaturePayloadPassthru == 0 {
		w.abortForViolation(slot, passthruUnannouncedText)
		return nil
	}

	v := w.openInvocations.Find(dealer.Slot(slot), m.Request)
	if v == nil {
		return w.validateInvocationID(slot, m.Request)
	}
	if v.Abandoned {
		w.stats.RepliesLate++
		if !m.Options.Progress {
			w.openInvocations.Close(v)
		}
		return nil
	}
	return v
}

func (w *Worker) onYield(slot uint32, m *codec.Message) {
	v := w.invocationOf(slot, m)
	if v == nil {
		return
	}

	if w.registrations.failing.suspectCount != 0 {
		w.registrations.failing.recordSuccess(v)
	}
	if usesPassthru(&m.Options) && !v.TakesPassthru {
		w.refuseYield(v, slot, m, wamp.ErrFeatureNotSupported, "the caller does not support payload_passthru_mode")
		return
	}

	f := &w.scratch.replyFrame
	f.Kind = wire.Reply
	f.Flags = 0
	f.Session = v.Caller
	f.Call = v.Call
	f.Serializer = w.sessions.receivers[slot].serializer
	f.Pass.N = m.Pass.N
	f.Payload.N = m.Payload.N
	f.Pass.Raw = m.Pass.Raw
	f.Payload.Raw = m.Payload.Raw

	from := v.Origin
	if m.Options.Has&codec.OptProgress != 0 && m.Options.Progress {
		f.Flags = wire.FlagProgress
		v.Yielded = true
		w.openInvocations.Forget(v)
	} else {
		w.openInvocations.Close(v)
	}
	w.sendToCaller(&from, slot, f)
}

// onInvocationError handles ERROR, which a client sends for INVOCATION only (PVI-06, CAN-12).
func (w *Worker) onInvocationError(slot uint32, m *codec.Message) {
	if m.RequestType != wamp.Invocation {
		w.abortForViolation(slot, "a client may send ERROR only in response to INVOCATION")
		return
	}

	v := w.invocationOf(slot, m)
	if v == nil {
		return
	}

	w.registrations.failing.recordError(v, wamp.UnsafeString(m.URI))
	if !v.Yielded && wamp.UnsafeString(m.URI) == wamp.ErrUnavailable &&
		w.sessions.sessions[slot].wampRoles.CalleeFeatures&wamp.FeatureCallReroute != 0 {
		w.returnForReroute(v, slot)
		return
	}

	from := v.Origin
	f := &w.scratch.replyFrame
	f.Kind = wire.Error
	f.Flags = 0
	f.Session = from.Caller
	f.Call = from.Call
	f.URI = m.URI
	f.Serializer = w.sessions.receivers[slot].serializer
	f.Pass = m.Pass
	f.Payload = m.Payload
	if usesPassthru(&m.Options) && !v.TakesPassthru { // the caller still gets the error, without its payload
		f.Pass = codec.Passthrough{}
		f.Payload = codec.Payload{}
	}

	w.openInvocations.Close(v)
	w.sendToCaller(&from, slot, f)
}

// sendCallerError sends an ERROR that the router generates to the caller, for a call that ended on
// this worker. slot is the callee's slot.
func (w *Worker) sendCallerError(to *dealer.Origin, slot uint32, uri string) {
	w.sendCallerErrorText(to, slot, uri, "")
}

// sendCallerErrorText is sendCallerError with a text that replaces the default, unless it is empty.
func (w *Worker) sendCallerErrorText(to *dealer.Origin, slot uint32, uri, text string) {
	f := &w.scratch.replyFrame
	f.Kind = wire.Error
	f.Flags = 0
	f.Session = to.Caller
	f.Call = to.Call
	f.URI = wamp.UnsafeBytes(uri)
	f.Serializer = wamp.MsgPack
	f.Pass = codec.Passthrough{}
	f.Payload = defaultErrors[uri].payload
	if text != "" {
		_, f.Payload = codec.AppendPayload(nil, wamp.MsgPack, []any{text}, nil)
	}

	w.sendToCaller(to, slot, f)
}

// sendToCaller sends a response frame to the caller's worker. If the link to the caller's node is
// full, it may pause the callee, whose slot is given.
func (w *Worker) sendToCaller(to *dealer.Origin, slot uint32, f *wire.Frame) {
	switch {
	case to.Node != 0:
		frame := w.encodeFrame(f)
		if w.peers.nodesWithFullLink.Has(to.Node) {
			w.chargeFullLink(slot, to.Node, trafficOfCallFrame(f), len(frame))
		}
		w.forwardToNode(to.Node, frame)
	case int(to.Worker) != w.config.Index:
		w.postToWorker(int(to.Worker), w.encodeFrame(f))
	case f.Kind == wire.Reply:
		w.onReplyFrame(f, 0)
	case f.Kind == wire.RefuseCall:
		w.onRefuseFrame(f, 0)
	default:
		w.onErrorFrame(f, 0)
	}
}

// onCancelFrame cancels an invocation, and interrupts the callee if it supports that. It ignores a
// call that has already ended.
func (w *Worker) onCancelFrame(f *wire.Frame, node route.NodeSlot) {
	v := w.openInvocations.FindByOrigin(uint8(node), f.Worker, f.Call)
	if v == nil {
		w.cancelEarlyCall(f, node)
		return
	}

	w.registrations.failing.recordCancel(v)
	slot := uint32(v.Callee)
	saved, action := w.openInvocations.Cancel(v, f.Mode, w.sessions.sessions[slot].supportsCallCanceling())
	switch action {
	case dealer.Interrupt:
		w.sendInterrupt(slot, saved.ID, f.Mode)
	case dealer.AnswerCanceled:
		w.sendCallerError(&saved.Origin, slot, wamp.ErrCanceled)
	}
}

func (w *Worker) sendInterrupt(slot uint32, invocation uint64, mode wamp.CancelMode) {
	if w.sessions.sessions[slot].state != stateOpen {
		return
	}
	at := len(w.arena)
	w.arena = codec.AppendInterrupt(w.arena, w.sessions.receivers[slot].serializer, invocation, mode)
	w.send(slot, at, true)
}

// dropInvocations fails the invocations of a callee that is leaving (LEV-04).
func (w *Worker) dropInvocations(slot uint32) {
	w.openInvocations.DropSession(dealer.Slot(slot), w.callbacks.invocationDropped)
}

// failInvocation ends the call of an invocation whose callee has left.
func (w *Worker) failInvocation(v dealer.Invocation) {
	if v.Abandoned {
		return
	}

	w.stats.Failed[FailedCalleeLeft]++
	w.sendCallerError(&v.Origin, uint32(v.Callee), wamp.ErrCanceled)
}

// interruptLostInvocation ends an invocation whose caller's node is lost.
func (w *Worker) interruptLostInvocation(v dealer.Invocation) {
	if !v.Interrupted && w.sessions.sessions[v.Callee].supportsCallCanceling() {
		w.sendInterrupt(uint32(v.Callee), v.ID, wamp.CancelKillNoWait)
	}
	w.sendCallerError(&v.Origin, uint32(v.Callee), wamp.ErrCanceled)
}

package dealer

import (
	"strings"

	"kleeblatt/dealer/inflight"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// This file is the callee's side of a call. The invocation's record stays in Dealer.openInvocations
// from INVOCATION until the callee's final response, or until the caller no longer waits for it.
// With x_late_response, it then stays as an abandoned invocation, so that the handler counts
// against the concurrency limit until the callee reports its end.

// invokeLocalCallee sends a call to a session of this worker. If done is false, nothing has changed
// and another callee may be tried. frame is the encoding of f, or nil if the caller is on this
// worker.
func (d *Dealer) invokeLocalCallee(f *wire.Frame, node route.NodeSlot, frame []byte) (reason uint8, done bool) {
	slot, ok := d.core.SessionByID(f.Session)
	if !ok {
		return wire.RefusedCalleeGone, false
	}
	callee := &d.core.Sessions.BySlot[slot]
	x := d.invokedRegistration(slot, f)
	if x == nil {
		return wire.RefusedCalleeGone, false
	}

	if q := &d.core.Quarantine; node != 0 && q.Affects(slot) && q.Covers(slot, x.permission()) {
		return wire.RefusedBusy, false
	}
	if d.openInvocations.Pending(inflight.Slot(slot)) >= callee.Role.Invocations {
		if !d.core.Shutdown.IsDraining { // A draining node sets the limit to 0, and those refusals are not counted.
			d.core.Stats.Limited[route.LimitInvocations]++
		}
		return wire.RefusedBusy, false
	}

	from := inflight.Origin{Node: uint8(node), Worker: f.Worker, Call: f.Call, Caller: f.From.Session}
	if !supportsCall(callee, f) {
		d.sendCallerError(&from, slot, wamp.ErrFeatureNotSupported)
		return 0, true
	}
	if x.isSkipped() && d.registrations.failing.refuses(x, f) {
		return wire.RefusedFailing, false
	}

	v, outcome := d.openInvocations.Open(inflight.Slot(slot), from, x.id, x.maxConcurrency)
	switch outcome {
	case inflight.AtLimit:
		return wire.RefusedBusy, false
	case inflight.Duplicate:
		return 0, true
	}

	initInvocation(v, f, x, callee)
	if uri, reason := d.sendInvocation(v, f); uri != "" {
		d.openInvocations.Close(v)
		d.sendCallerErrorText(&from, slot, uri, reason)
		return 0, true
	}

	if callee.WAMPRoles.CalleeFeatures&wamp.FeatureCallReroute != 0 {
		d.storeForReroute(v, f, frame)
	}
	if d.core.Sessions.Receivers[slot].Flags != 0 {
		d.core.ApplyBackpressure(slot, f, d.senderSlot(f, node), node)
	}
	return 0, true
}

// sendInvocation sends an INVOCATION to the callee. It returns an error URI and an optional text if
// the callee's serializer cannot represent an argument (P34), or if the message is too large for
// the callee.
func (d *Dealer) sendInvocation(v *inflight.Invocation, f *wire.Frame) (uri, text string) {
	slot := uint32(v.Callee)
	r := &d.core.Sessions.Receivers[slot]
	at := len(d.core.Arena)
	if v.Plain() && f.From.Trust == 0 && r.AcceptsPlainMsgPack(f) {
		d.core.Arena = codec.AppendMsgPackInvocationFast(d.core.Arena, v.ID, v.Registration, &f.Payload)
	} else if d.core.NeedsBackgroundConversion(f, r.Serializer) {
		d.sendInvocationAfterConversion(v, f)
		return "", ""
	} else if p, pass, err := d.core.Transcoding.TranscodeFrame(f, r.Serializer, codec.LossUseNearest); err == nil {
		details := d.invocationDetails(v, f, pass)
		d.core.Arena = codec.AppendInvocation(d.core.Arena, r.Serializer, v.ID, v.Registration, details, p)
	} else {
		return wamp.ErrInvalidArgument, err.Error()
	}

	if uint64(len(d.core.Arena)-at) > uint64(r.MaxMessageBytes) {
		d.core.Arena = d.core.Arena[:at]
		return wamp.ErrPayloadSizeExceeded, ""
	}

	d.core.Send(slot, at, true)
	return "", ""
}

// invokedRegistration returns the registration that a call is for, or nil if the session does not
// hold it. The frame contains the registration id that the caller's node uses. If the ids of two
// procedures have collided, this node may use that id for the other procedure. The function
// therefore checks the URI, and falls back to a lookup by URI.
func (d *Dealer) invokedRegistration(slot uint32, f *wire.Frame) *registration {
	x := d.registrations.get(slot, f.ID)
	if x != nil && (x.match != wamp.Exact || x.uri == wamp.UnsafeString(f.URI)) &&
		(x.match != wamp.Prefix || strings.HasPrefix(wamp.UnsafeString(f.URI), x.uri)) {
		return x
	}

	r := d.core.Sessions.BySlot[slot].Realm.Cell.Load().Dealer.Match(f.URI)
	c := r.Callee(0, f.Session)
	if c == nil || r.IDOf(c) == f.ID {
		return nil
	}
	return d.registrations.get(slot, r.IDOf(c))
}

// initInvocation records in v the details that all INVOCATIONs of the call share. They are stored
// because the first CALL's options apply to all chunks of a progressive call (PCI-10), and the
// registration may be gone when later chunks arrive.
func initInvocation(v *inflight.Invocation, f *wire.Frame, x *registration, callee *session.Session) {
	// A callee with a pattern-based registration is told which URI was called (PBR-06).
	v.Named = x.match != wamp.Exact
	v.Disclosed = f.Flags&wire.FlagDisclose != 0 || x.discloseCaller
	v.ReceiveProgress = f.Flags&wire.FlagProgress != 0 && supportsProgressiveResults(callee)
	v.Timed = x.forwardTimeout
	v.RespondsLate = x.respondsLate
	v.Progressive = f.Flags&wire.FlagMoreChunks != 0
	v.TakesPassthru = f.Flags&wire.FlagCallerSupportsPassthru != 0
}

func (d *Dealer) invocationDetails(
	v *inflight.Invocation,
	f *wire.Frame,
	pass codec.Passthrough,
) *codec.InvocationDetails {
	details := &d.detailsBuffer
	*details = codec.InvocationDetails{
		ReceiveProgress:   v.ReceiveProgress,
		Progress:          v.Progressive,
		TrustLevelPlusOne: uint64(f.From.Trust),
		Passthrough:       pass,
	}

	if v.Named {
		details.Procedure = f.URI
	}
	if v.Disclosed {
		details.Caller = f.From.Session
		details.CallerAuthID = wamp.UnsafeString(f.From.AuthID)
		details.CallerAuthRole = wamp.UnsafeString(f.From.AuthRole)
	}
	if v.Timed {
		details.TimeoutMillis = f.Timeout
	}
	return details
}

// senderSlot returns the slot of a frame's caller or publisher, or session.NoSlot if that session
// is not on this worker.
func (d *Dealer) senderSlot(f *wire.Frame, node route.NodeSlot) uint32 {
	if node == 0 {
		if slot, ok := d.core.SessionByID(f.From.Session); ok {
			return slot
		}
	}
	return session.NoSlot
}

// invocationBaseShift reduces a random session id of 53 bits to 30, so that invocation ids also fit
// libraries that store them in 32 bits.
const invocationBaseShift = 53 - 30

// chooseInvocationIDs makes a callee's invocation ids begin at a random number, except in a strict
// realm (IDS-07). After a reconnect, some libraries still respond to invocations of their previous
// session. If those ids were in use again, the results would reach other callers.
func (d *Dealer) chooseInvocationIDs(slot uint32) {
	if s := &d.core.Sessions.BySlot[slot]; !s.Realm.Strict && !d.core.Config.NumbersInvocationsFromOne {
		d.openInvocations.StartAfter(inflight.Slot(slot), s.ID>>invocationBaseShift)
	}
}

// validateInvocationID returns the invocation that a callee responds to, or nil. A response to an
// invocation that is not running is dropped. In a strict realm, an id that was never issued is a
// protocol violation (PVI-09, A-02, CAL-12, LEV-03).
func (d *Dealer) validateInvocationID(slot uint32, request uint64) *inflight.Invocation {
	v, verdict := d.openInvocations.Classify(inflight.Slot(slot), request)
	switch {
	case verdict == inflight.NotIssued && d.core.Sessions.BySlot[slot].Realm.Strict:
		d.core.AbortForViolation(slot,
			d.core.TextWithNumber("no invocation ", int64(request), " was sent to this session"))
	case verdict != inflight.Running:
		d.core.Stats.RepliesLate++
	}
	return v
}

// invocationOf returns the invocation that a YIELD or ERROR is for, or nil. A callee that uses
// payload passthru must have announced that feature (PPT-02).
func (d *Dealer) invocationOf(slot uint32, m *codec.Message) *inflight.Invocation {
	d.core.Sessions.BySlot[slot].TopicRunBytes = 0 // a session that serves calls is not in a transfer

	if session.UsesPassthru(&m.Options) &&
		d.core.Sessions.BySlot[slot].WAMPRoles.CalleeFeatures&wamp.FeaturePayloadPassthru == 0 {
		d.core.AbortForViolation(slot, session.PassthruUnannouncedText)
		return nil
	}

	v := d.openInvocations.Find(inflight.Slot(slot), m.Request)
	if v == nil {
		return d.validateInvocationID(slot, m.Request)
	}
	if v.Abandoned {
		d.core.Stats.RepliesLate++
		if !m.Options.Progress {
			d.openInvocations.Close(v)
		}
		return nil
	}
	return v
}

// OnYield passes a callee's result to the caller's worker.
func (d *Dealer) OnYield(slot uint32, m *codec.Message) {
	v := d.invocationOf(slot, m)
	if v == nil {
		return
	}

	if d.registrations.failing.suspectCount != 0 {
		d.registrations.failing.recordSuccess(v)
	}
	if session.UsesPassthru(&m.Options) && !v.TakesPassthru {
		d.refuseYield(v, slot, m, wamp.ErrFeatureNotSupported, "the caller does not support payload_passthru_mode")
		return
	}

	f := &d.core.Scratch.ReplyFrame
	f.Kind = wire.Reply
	f.Flags = 0
	f.Session = v.Caller
	f.Call = v.Call
	f.Serializer = d.core.Sessions.Receivers[slot].Serializer
	f.Pass.N = m.Pass.N
	f.Payload.N = m.Payload.N
	f.Pass.Raw = m.Pass.Raw
	f.Payload.Raw = m.Payload.Raw

	from := v.Origin
	if m.Options.Has&codec.OptProgress != 0 && m.Options.Progress {
		f.Flags = wire.FlagProgress
		v.Yielded = true
		d.openInvocations.Forget(v)
	} else {
		d.openInvocations.Close(v)
	}
	d.sendToCaller(&from, slot, f)
}

// OnInvocationError handles ERROR, which a client sends for INVOCATION only (PVI-06, CAN-12).
func (d *Dealer) OnInvocationError(slot uint32, m *codec.Message) {
	if m.RequestType != wamp.Invocation {
		d.core.AbortForViolation(slot, "a client may send ERROR only in response to INVOCATION")
		return
	}

	v := d.invocationOf(slot, m)
	if v == nil {
		return
	}

	d.registrations.failing.recordError(v, wamp.UnsafeString(m.URI))
	if !v.Yielded && wamp.UnsafeString(m.URI) == wamp.ErrUnavailable &&
		d.core.Sessions.BySlot[slot].WAMPRoles.CalleeFeatures&wamp.FeatureCallReroute != 0 {
		d.returnForReroute(v, slot)
		return
	}

	from := v.Origin
	f := &d.core.Scratch.ReplyFrame
	f.Kind = wire.Error
	f.Flags = 0
	f.Session = from.Caller
	f.Call = from.Call
	f.URI = m.URI
	f.Serializer = d.core.Sessions.Receivers[slot].Serializer
	f.Pass = m.Pass
	f.Payload = m.Payload
	if session.UsesPassthru(&m.Options) && !v.TakesPassthru { // the caller still gets the error, without its payload
		f.Pass = codec.Passthrough{}
		f.Payload = codec.Payload{}
	}

	d.openInvocations.Close(v)
	d.sendToCaller(&from, slot, f)
}

// sendCallerError sends an ERROR that the router generates to the caller, for a call that ended on
// this worker. slot is the callee's slot.
func (d *Dealer) sendCallerError(to *inflight.Origin, slot uint32, uri string) {
	d.sendCallerErrorText(to, slot, uri, "")
}

// sendCallerErrorText is sendCallerError with a text that replaces the default, unless it is empty.
func (d *Dealer) sendCallerErrorText(to *inflight.Origin, slot uint32, uri, text string) {
	f := &d.core.Scratch.ReplyFrame
	f.Kind = wire.Error
	f.Flags = 0
	f.Session = to.Caller
	f.Call = to.Call
	f.URI = wamp.UnsafeBytes(uri)
	f.Serializer = wamp.MsgPack
	f.Pass = codec.Passthrough{}
	f.Payload = session.DefaultErrors[uri].Payload
	if text != "" {
		_, f.Payload = codec.AppendPayload(nil, wamp.MsgPack, []any{text}, nil)
	}

	d.sendToCaller(to, slot, f)
}

// sendToCaller sends a response frame to the caller's worker. If the link to the caller's node is
// full, it may pause the callee, whose slot is given.
func (d *Dealer) sendToCaller(to *inflight.Origin, slot uint32, f *wire.Frame) {
	switch {
	case to.Node != 0:
		frame := d.core.EncodeFrame(f)
		if d.core.Peers.NodesWithFullLink.Has(to.Node) {
			d.core.ChargeFullLink(slot, to.Node, session.TrafficOfCallFrame(f), len(frame))
		}
		d.core.ForwardToNode(to.Node, frame)
	case int(to.Worker) != d.core.Config.Index:
		d.core.PostToWorker(int(to.Worker), d.core.EncodeFrame(f))
	case f.Kind == wire.Reply:
		d.onReplyFrame(f, 0)
	case f.Kind == wire.RefuseCall:
		d.onRefuseFrame(f, 0)
	default:
		d.onErrorFrame(f, 0)
	}
}

// onCancelFrame cancels an invocation, and interrupts the callee if it supports that. It ignores a
// call that has already ended.
func (d *Dealer) onCancelFrame(f *wire.Frame, node route.NodeSlot) {
	v := d.openInvocations.FindByOrigin(uint8(node), f.Worker, f.Call)
	if v == nil {
		d.cancelEarlyCall(f, node)
		return
	}

	d.registrations.failing.recordCancel(v)
	slot := uint32(v.Callee)
	saved, action := d.openInvocations.Cancel(v, f.Mode, supportsCallCanceling(&d.core.Sessions.BySlot[slot]))
	switch action {
	case inflight.Interrupt:
		d.sendInterrupt(slot, saved.ID, f.Mode)
	case inflight.AnswerCanceled:
		d.sendCallerError(&saved.Origin, slot, wamp.ErrCanceled)
	}
}

func (d *Dealer) sendInterrupt(slot uint32, invocation uint64, mode wamp.CancelMode) {
	if d.core.Sessions.BySlot[slot].State != session.StateOpen {
		return
	}
	at := len(d.core.Arena)
	d.core.Arena = codec.AppendInterrupt(d.core.Arena, d.core.Sessions.Receivers[slot].Serializer, invocation, mode)
	d.core.Send(slot, at, true)
}

// dropInvocations fails the invocations of a callee that is leaving (LEV-04).
func (d *Dealer) dropInvocations(slot uint32) {
	d.openInvocations.DropSession(inflight.Slot(slot), d.callbacks.invocationDropped)
}

// failInvocation ends the call of an invocation whose callee has left.
func (d *Dealer) failInvocation(v inflight.Invocation) {
	if v.Abandoned {
		return
	}

	d.core.Stats.Failed[session.FailedCalleeLeft]++
	d.sendCallerError(&v.Origin, uint32(v.Callee), wamp.ErrCanceled)
}

// interruptLostInvocation ends an invocation whose caller's node is lost.
func (d *Dealer) interruptLostInvocation(v inflight.Invocation) {
	if !v.Interrupted && supportsCallCanceling(&d.core.Sessions.BySlot[v.Callee]) {
		d.sendInterrupt(uint32(v.Callee), v.ID, wamp.CancelKillNoWait)
	}
	d.sendCallerError(&v.Origin, uint32(v.Callee), wamp.ErrCanceled)
}

// onInvokeFrame starts an invocation, or returns the whole frame if the callee cannot take it. The
// caller's worker therefore need not store calls in order to retry them.
func (d *Dealer) onInvokeFrame(node route.NodeSlot, f *wire.Frame, frame []byte) {
	if node == 0 && int(f.Worker) >= d.core.Config.Count {
		d.core.Stats.BadFrames++
		return
	}
	if f.Flags&wire.FlagContinuation != 0 {
		d.sendChunkInvocation(f, node)
		return
	}

	reason, done := d.invokeLocalCallee(f, node, frame)
	if !done {
		reason, done = d.queueEarlyCall(f, node, reason)
		if done {
			return
		}
	}

	r := &d.core.Scratch.ReplyFrame
	switch {
	case !done:
		r.Kind = wire.RefuseCall
		r.Session = f.From.Session
		r.Call = f.Call
		r.Level = reason
		r.Rest = frame
	case f.Flags&wire.FlagMoreChunks != 0:
		r.Kind = wire.AcceptProgressiveCall
		r.Session = f.From.Session
		r.Call = f.Call
	default:
		return
	}

	d.replyToCallerWorker(node, f.Worker, r)
}

// replyToCallerWorker sends the outcome of an Invoke frame to the caller's worker.
func (d *Dealer) replyToCallerWorker(node route.NodeSlot, worker uint8, r *wire.Frame) {
	switch {
	case node != 0:
		d.core.ForwardToNode(uint8(node), d.core.EncodeFrame(r))
	case int(worker) != d.core.Config.Index:
		d.core.PostToWorker(int(worker), d.core.EncodeFrame(r))
	case r.Kind == wire.RefuseCall:
		d.onRefuseFrame(r, 0)
	case r.Kind == wire.AcceptProgressiveCall:
		d.onAcceptFrame(r, 0)
	default:
		d.onErrorFrame(r, 0)
	}
}

// supportsCall reports whether the callee has announced the features that the call needs (PCI-03,
// PPT-04).
func supportsCall(s *session.Session, f *wire.Frame) bool {
	var requiredFeatures wamp.Feature
	if f.Flags&wire.FlagMoreChunks != 0 {
		requiredFeatures |= wamp.FeatureProgressiveCallInvocations | wamp.FeatureCallCanceling
	}
	if f.Flags&wire.FlagPassthru != 0 {
		requiredFeatures |= wamp.FeaturePayloadPassthru
	}
	return s.WAMPRoles.CalleeFeatures&requiredFeatures == requiredFeatures
}

// supportsProgressiveResults reports whether the callee can return progressive results.
// Strict realms also require call canceling, as PCR-02 specifies.
func supportsProgressiveResults(s *session.Session) bool {
	requiredFeatures := wamp.FeatureProgressiveCallResults
	if s.Realm.Strict {
		requiredFeatures |= wamp.FeatureCallCanceling
	}
	return s.WAMPRoles.CalleeFeatures&requiredFeatures == requiredFeatures
}

func supportsCallCanceling(s *session.Session) bool {
	return s.WAMPRoles.CalleeFeatures&wamp.FeatureCallCanceling != 0
}

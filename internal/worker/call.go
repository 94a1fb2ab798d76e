package worker

import (
	"bytes"
	"time"

	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// maxTimeoutMillis caps CALL.Options.timeout, so that adding it to a clock reading cannot overflow.
// It is about 35 years.
const maxTimeoutMillis = 1 << 40

// This file is the caller's side of a call. The call's record stays in Worker.outgoingCalls until
// the caller has received its one final response (CAL-04).

func (w *Worker) onCall(slot uint32, m *codec.Message) {
	s := &w.sessions.sessions[slot]
	o := &m.Options
	progressive := o.Has&codec.OptProgress != 0 && o.Progress
	var meta *metaProcedure

	switch {
	case usesPassthru(o) && s.wampRoles.CallerFeatures&wamp.FeaturePayloadPassthru == 0:
		// A caller must announce payload passthru in HELLO before it uses it (PPT-02).
		w.abortForViolation(slot, passthruUnannouncedText)
		return
	case progressive && s.wampRoles.CallerFeatures&wamp.FeatureProgressiveCallInvocations == 0:
		// A caller must announce progressive calls in HELLO before it uses them (PCI-02).
		w.abortForViolation(slot,
			"a progressive call requires the caller feature progressive_call_invocations; announce it in HELLO")
		return
	}

	if progressive {
		s.lastProgressiveCallID = max(s.lastProgressiveCallID, m.Request)
	}

	cached := w.lookupProcedure(s.realm, m.URI)
	hit := cached != nil
	request := m
	if !hit {
		if !validURI(m.URI, wamp.Exact, s.realm.StrictURI) {
			w.denyRequest(slot, m, wamp.ErrInvalidURI, invalidURIText(m.URI, wamp.Exact, s.realm.StrictURI))
			return
		}
		request = w.scratch.requestToAuthorize(m)
	}

	// A partitioned call needs a routing key (SHD-01).
	if o.Has&codec.OptRunMode != 0 && string(o.RunMode) == "partition" && o.Has&codec.OptRKey == 0 {
		w.denyRequest(slot, m, wamp.ErrInvalidArgument, "options.runmode partition requires options.rkey")
		return
	}

	roleDisclosesCaller, permitted := w.authorize(slot, auth.Call, wamp.Exact, request)
	if !permitted {
		return
	}

	if w.outgoingCalls.Pending(dealer.Slot(slot)) >= s.role.Calls {
		// Calls without a backend or a registration end at once, so they delay no drain.
		if s.role.metaCalls > 0 && metaProcedures[wamp.UnsafeString(m.URI)] == nil &&
			(s.realm.HasHTTPProcedures() || w.matchProcedure(s.realm, m.URI) != nil) {
			w.denyRequest(slot, m, wamp.ErrUnavailable, shuttingDownText)
			return
		}
		if limit := s.role.callLimit(); w.outgoingCalls.Pending(dealer.Slot(slot)) >= limit {
			w.stats.Limited[route.LimitCalls]++
			w.denyRequest(slot, m, wamp.ErrUnavailable, w.textWithCount("", limit,
				" calls of this session are in flight, which is the limit (limits.calls); wait for results first"))
			return
		}
	}

	if !hit && w.drainState.refusesCall(slot, m.URI) {
		w.denyRequest(slot, m, wamp.ErrUnavailable, shuttingDownText)
		return
	}

	if !hit && wamp.IsReservedURI(request.URI) {
		meta = metaProcedures[wamp.UnsafeString(m.URI)]
		if meta == nil {
			w.denyRequest(slot, m, wamp.ErrNoSuchProcedure,
				"the router has no such procedure, and the prefixes wamp. and kleeblatt. are reserved for the router")
			return
		}
		if meta.checkPermission != nil && !meta.checkPermission(w, slot, m) {
			return
		}
		if progressive || usesPassthru(o) {
			w.denyRequest(slot, m, wamp.ErrFeatureNotSupported,
				"meta procedures do not support progressive calls or payload passthru")
			return
		}
	}

	disclose, allowed := s.decideDisclosure(o)
	if !allowed {
		w.denyRequest(slot, m, wamp.ErrDiscloseMeDisallowed, noDisclosureText)
		return
	}

	if w.hooks.installedHooks != nil && !w.runCallHooks(slot, m) {
		return
	}

	c, dup := w.outgoingCalls.Open(dealer.Slot(slot), m.Request)
	if dup {
		w.abortForViolation(slot, "the request id is in use by a pending call")
		return
	}

	w.stats.Calls++
	w.realmStatsOf(s.realm).Calls++
	c.Since = w.currentInput.receivedAt
	c.Key = o.RKey
	c.PrefersLocal = s.role.isForPages
	if hit && cached.trafficCounters.IsValid() {
		c.Tag = cached.trafficCounters.BeginCall()
	} else {
		c.Resumable = request != m // only a private procedure is authorized under another name
		w.countCall(c, s.realm, m, cached)
	}

	if meta != nil {
		w.callMetaProcedure(c, meta, m)
		return
	}

	f := &w.scratch.requestFrame
	f.Kind = wire.Invoke
	f.Flags = 0
	f.Timeout = 0
	if o.Has&codec.OptTimeout != 0 {
		f.Timeout = min(o.Timeout, maxTimeoutMillis)
	}
	f.Call = c.ID
	f.Worker = uint8(w.config.Index)
	f.Realm = wamp.UnsafeBytes(s.realm.Name)
	f.URI = m.URI
	f.From = s.identity()
	f.Tried = f.Tried[:0]
	f.Serializer = w.sessions.receivers[slot].serializer
	f.Pass.N = m.Pass.N
	f.Payload.N = m.Payload.N
	f.Pass.Raw = m.Pass.Raw
	f.Payload.Raw = m.Payload.Raw

	if disclose || roleDisclosesCaller {
		f.Flags |= wire.FlagDisclose
	}
	if o.Has&codec.OptReceiveProgress != 0 && o.ReceiveProgress {
		f.Flags |= wire.FlagProgress
		c.ReceiveProgress = true
	}
	if usesPassthru(o) {
		f.Flags |= wire.FlagPassthru
	}
	if s.wampRoles.CallerFeatures&wamp.FeaturePayloadPassthru != 0 {
		f.Flags |= wire.FlagCallerSupportsPassthru
	}

	if progressive {
		f.Flags |= wire.FlagMoreChunks
		if !w.beginProgressiveCall(c, f) {
			text := w.textWithQuotedName(errorPrefixByMessageType[wamp.Call], m.URI, ": ",
				"this session or its user has too many progressive calls in flight (stored call data), "+
					"or the call's options are too large")
			w.endCallWithError(c, wamp.ErrUnavailable, text)
			return
		}
	}

	var r *procedures.Registration
	if hit {
		r = cached.registration
	} else if s.realm.HasHTTPProcedures() && w.callData.httpCalls.tryRoute(c, f) {
		return
	}
	w.routeCall(c, f, r, wire.RefusedCalleeGone)
}

// startCallTimeout starts the call's timeout (TMO-02), unless it is already running.
func (w *Worker) startCallTimeout(c *dealer.Call, f *wire.Frame) {
	if f.Timeout > 0 && c.Timeout == 0 {
		c.Timeout = int64(f.Timeout) * int64(time.Millisecond)
		w.outgoingCalls.Touch(c, w.now)
	}
}

// stopCallTimeout stops the router's timeout, because the callee enforces it (TMO-05).
func (w *Worker) stopCallTimeout(c *dealer.Call) {
	c.Timeout = 0
	w.outgoingCalls.SetDeadline(c, 0)
}

// routeCall sends the call to the callee that the invocation policy selects, or to the callee that
// owns the call's routing key (options.rkey). r is the procedure's registration, or nil to look it
// up. Callees that have already refused the call are skipped, and the reason parameter is why the
// last of them refused. The call may end here, so c must not be used afterwards.
func (w *Worker) routeCall(c *dealer.Call, f *wire.Frame, r *procedures.Registration, reason uint8) {
	if r == nil {
		r = w.matchProcedure(w.sessions.sessions[c.Caller].realm, f.URI)
	}

	for {
		var callee *procedures.Callee
		if c.Key != 0 && r != nil && r.Invoke != wamp.Single {
			callee = w.pickCalleeByKey(c, r, f, reason)
			if callee == nil {
				return
			}
		} else if r != nil && r.Invoke == wamp.Single && len(f.Tried) == 0 {
			callee = &r.Callees[0] // the only callee is chosen even if its node is unreachable
		} else {
			callee = pickCalleeByPolicy(w, c, r, f)
			if callee == nil {
				w.failWithoutCallee(c, f, reason)
				return
			}
		}

		if callee.Node != 0 && w.authorization.quarantine.coversSession(uint32(c.Caller)) {
			w.endCallWithError(c, wamp.ErrUnavailable, quarantineText)
			return
		}

		f.Session = callee.Session
		f.ID = r.ID
		w.outgoingCalls.Bind(c, callee.Node, callee.Session, r.ID)
		markForPerCalleeMetrics(c, r)

		switch {
		case f.Timeout == 0:
			// The call has no timeout.
		case callee.ForwardTimeout: // The callee has asked to enforce timeouts itself.
			w.stopCallTimeout(c)
		default:
			w.startCallTimeout(c, f)
		}

		c.Offered = f.Flags&wire.FlagMoreChunks != 0
		if !w.config.ownsCallee(c) {
			w.forwardToCallee(c, f)
			return
		}

		id := c.ID
		progressive := c.Offered
		var done bool
		reason, done = w.invokeLocalCallee(f, 0, nil)
		if done {
			if progressive {
				w.sendQueuedChunks(id)
			}
			return
		}

		reason, done = w.queueEarlyCall(f, 0, reason)
		if done {
			return
		}
		noteRefusal(c, f, reason)
	}
}

// forwardToCallee sends a frame to a callee on another node or worker, after all earlier frames of
// the call.
func (w *Worker) forwardToCallee(c *dealer.Call, f *wire.Frame) {
	if c.Node == 0 {
		w.postToWorker(IndexOfSessionOwner(c.Callee, w.config.Count), w.encodeFrame(f))
		return
	}

	frame := w.encodeFrame(f)
	if w.peers.nodesWithFullLink.Has(c.Node) {
		w.chargeFullLink(uint32(c.Caller), c.Node, trafficOfCallFrame(f), len(frame))
	}
	w.forwardToNode(c.Node, frame)
}

// ownsCallee reports whether the callee of a call is on this worker.
func (c *WorkerConfig) ownsCallee(call *dealer.Call) bool {
	return call.Node == 0 && IndexOfSessionOwner(call.Callee, c.Count) == c.Index
}

// mayTryAnotherCallee reports whether a call may be sent to one more callee.
func mayTryAnotherCallee(f *wire.Frame) bool {
	return len(f.Tried) < wire.MaxTriedCallees && len(f.Tried)*len(f.Payload.Raw) <= wire.MaxCallRetryBytes
}

func (w *Worker) pickCallee(r *procedures.Registration, f *wire.Frame) *procedures.Callee {
	if r == nil || !mayTryAnotherCallee(f) {
		return nil
	}

	var random uint64
	if r.Invoke == wamp.Random {
		random = w.config.Rand()
	}

	if len(f.Tried) == 0 && w.peers.allReachable() && w.peers.lateNodes.Empty() {
		return r.Pick(random, nil)
	}

	if policyAllowsSkipping(r.Invoke) {
		if c := w.peers.pickPunctualCallee(r, random, f.Tried); c != nil {
			return c
		}
	}
	return w.peers.pickUntriedCallee(r, random, f.Tried)
}

// failWithoutCallee ends a call that no callee accepts.
func (w *Worker) failWithoutCallee(c *dealer.Call, f *wire.Frame, reason uint8) {
	switch {
	case w.isCalleeMoving(c, f, reason):
		w.stats.Failed[FailedBusy]++
		text := w.textWithQuotedName(errorPrefixByMessageType[wamp.Call], f.URI, ": ",
			"the callee's node is shutting down, and the callee has not registered on another yet; try again later")
		w.endCallWithCause(c, wamp.ErrUnavailable, text, wamp.CauseShuttingDown)
	case len(f.Tried) > 0 && (reason == wire.RefusedBusy || reason == wire.RefusedFailing):
		w.stats.Failed[FailedBusy]++
		text := w.textWithQuotedName(errorPrefixByMessageType[wamp.Call], f.URI, ": ",
			"all callees are busy, or their nodes are shutting down; try again later")
		w.endCallWithError(c, wamp.ErrUnavailable, text)
	case len(f.Tried) > 0 && reason == wire.RefusedUnavailable: // all callees were unavailable (RER-04)
		w.stats.Failed[FailedBusy]++
		text := w.textWithQuotedName(errorPrefixByMessageType[wamp.Call], f.URI, ": ",
			"all callees report that they are unavailable; try again later")
		w.endCallWithError(c, wamp.ErrNoAvailableCallee, text)
	default:
		w.stats.Failed[FailedNoProcedure]++
		text := w.textWithQuotedName(errorPrefixByMessageType[wamp.Call], f.URI, ": ",
			"the procedure is not registered; check its name and that its callee is connected")
		w.endCallWithError(c, wamp.ErrNoSuchProcedure, text)
	}
}

// isCalleeMoving reports whether a call has found no callee because of a graceful shutdown. That
// node has either refused the call, or already removed the procedure's last callee.
func (w *Worker) isCalleeMoving(c *dealer.Call, f *wire.Frame, reason uint8) bool {
	isRefusedByNode := len(f.Tried) > 0 && (reason == wire.RefusedCalleeGone || reason == wire.RefusedBusy)
	if isRefusedByNode && w.peers.isLeaving[c.Node] {
		return true
	}

	s := w.sessions.sessions[c.Caller].realm.Cell.Load()
	return s.Vacated.Match(f.URI) != nil && s.Dealer.Match(f.URI) == nil
}

// endCallWithError ends a call with an ERROR that the router generates itself.
func (w *Worker) endCallWithError(c *dealer.Call, uri, text string) {
	w.endCallWithCause(c, uri, text, w.drainState.causeOf(wamp.Call, uri))
}

// endCallWithCause is endCallWithError with a given detail x_cause.
func (w *Worker) endCallWithCause(c *dealer.Call, uri, text, cause string) {
	if w.isCallout(c) {
		w.callouts.fail(c.ID, uri)
	}

	slot := uint32(c.Caller)
	request := c.Request
	w.countFailedCall(c, FromRouter, uri, text)
	w.closeCall(c)
	w.failRequestWithCause(slot, wamp.Call, request, uri, text, cause)
}

func (w *Worker) closeCall(c *dealer.Call) {
	w.tail.onCallEnd(c, "", "ok")
	w.recordFinalResponse(c)
	if w.sessions.sessions[c.Caller].orderFlags&isClearingFlag != 0 {
		w.inboxes.onCallEnded(c)
	}
	w.outgoingCalls.Close(c)
}

// pendingCallOf returns the pending call that a frame from node responds to, or nil if the call has
// ended.
func (w *Worker) pendingCallOf(f *wire.Frame, node route.NodeSlot) *dealer.Call {
	c := w.outgoingCalls.FindByID(f.Call)
	if c == nil || c.Node != uint8(node) || w.sessions.sessions[c.Caller].id != f.Session {
		w.stats.RepliesLate++
		return nil
	}
	return c
}

// onReplyFrame sends a RESULT to the caller. It drops progressive results that the caller did not
// request.
func (w *Worker) onReplyFrame(f *wire.Frame, node route.NodeSlot) {
	c := w.pendingCallOf(f, node)
	if c == nil {
		return
	}

	isProgressive := f.Flags&wire.FlagProgress != 0
	if isProgressive && !c.ReceiveProgress {
		return
	}

	if w.isCallout(c) {
		w.callouts.onReply(c, f)
		return
	}

	slot := uint32(c.Caller)
	r := &w.sessions.receivers[slot]
	at := len(w.arena)
	if !isProgressive && r.acceptsPlainMsgPack(f) {
		w.arena = codec.AppendMsgPackResultFast(w.arena, c.Request, &f.Payload)
	} else if w.needsBackgroundConversion(f, r.serializer) {
		w.sendResultAfterConversion(c, f, isProgressive)
		return
	} else if p, pass, err := w.transcoding.transcodeFrame(f, r.serializer, codec.LossUseNearest); err == nil {
		w.arena = codec.AppendResultWithPassthrough(w.arena, r.serializer, c.Request, isProgressive, pass, p)
	} else {
		w.abortCall(c, isProgressive, wamp.ErrInvalidArgument, err.Error())
		return
	}

	// The RESULT must not exceed the caller's maximum message size (CAL-11).
	if uint64(len(w.arena)-at) > uint64(r.maxMessageBytes) {
		w.arena = w.arena[:at]
		w.abortCall(c, isProgressive, wamp.ErrPayloadSizeExceeded, w.resultTooLargeText(c, r))
		return
	}

	if isProgressive {
		w.outgoingCalls.Touch(c, w.now) // restarts the timeout (PCR-11)
		w.pauses.resultBackpressure.slowCallers.sendProgressiveResult(c, at)
		return
	}

	if w.tail.IsActive() {
		w.tail.onResult(c, f)
	}
	w.recordFinalResponse(c)
	w.outgoingCalls.Close(c)
	w.send(slot, at, true)
}

func (w *Worker) resultTooLargeText(c *dealer.Call, r *receiver) string {
	reason := w.textWithCount("returned a result that exceeds this client's maximum message size of ",
		int(r.maxMessageBytes), " bytes")
	return w.callErrorText(c, "", reason)
}

// abortCall ends a call with an ERROR that the router generates itself. If cancelInvocation is
// true, it also cancels the invocation at the callee.
func (w *Worker) abortCall(c *dealer.Call, cancelInvocation bool, uri, text string) {
	callCopy := *c
	w.endCallWithError(c, uri, text)
	if cancelInvocation {
		w.sendCancelToCallee(&callCopy, wamp.CancelKillNoWait)
	}
}

// onErrorFrame sends the ERROR of the callee, or of its worker, to the caller. Values that the
// caller's serializer cannot represent become null, so that the rest stays readable. A payload that
// is too large is omitted.
func (w *Worker) onErrorFrame(f *wire.Frame, node route.NodeSlot) {
	c := w.pendingCallOf(f, node)
	if c == nil {
		return
	}
	if w.isCallout(c) {
		w.callouts.onReply(c, f)
		return
	}

	// If the payload is the default one for this error URI, the error comes from the callee's
	// worker and not from the callee itself (see errorTextsBetweenWorkers). The client then gets a
	// text that names its call.
	if reason := defaultErrors[wamp.UnsafeString(f.URI)]; reason.text != "" && f.Serializer == wamp.MsgPack &&
		bytes.Equal(f.Payload.Raw, reason.payload.Raw) {
		if c.State == dealer.Killing {
			w.endRoutedCall(c, wamp.UnsafeString(f.URI), "was canceled by the caller")
		} else {
			w.endCallWithError(c, wamp.UnsafeString(f.URI), w.callErrorText(c, "failed: ", reason.text))
		}
		return
	}

	slot := uint32(c.Caller)
	request := c.Request
	uri, text, isFailure := w.describeCalleeError(c, f)
	w.tail.onCalleeError(c, uri, text)
	if isFailure {
		w.countFailedCall(c, FromCallee, uri, text)
	}
	w.closeCall(c)

	to := w.sessions.receivers[slot].serializer
	if w.needsBackgroundConversion(f, to) {
		w.sendErrorAfterConversion(slot, request, f)
		return
	}

	var x transcodedEvent
	x.payload, x.passthruOptions, x.err = w.transcoding.transcodeFrame(f, to, codec.LossUseNearestOrNull)
	w.sendError(slot, request, f.URI, &x)
}

// sendError sends the ERROR of a call, without its payload if that could not be converted or is too
// large.
func (w *Worker) sendError(slot uint32, request uint64, uri []byte, x *transcodedEvent) {
	r := &w.sessions.receivers[slot]
	at := len(w.arena)
	if x.err == nil {
		w.arena = codec.AppendErrorWithPassthrough(w.arena, r.serializer, wamp.Call, request, uri, x.passthruOptions,
			x.payload)
	}
	if x.err != nil || w.discardIfTooLarge(r, at) {
		w.arena = codec.AppendError(w.arena, r.serializer, wamp.Call, request, uri, codec.Payload{})
	}

	w.send(slot, at, true)
}

// onRefuseFrame tries the next callee, after a callee's worker has refused the call or the callee
// has reported that it is unavailable (RER-01). A progressive call whose later chunks have already
// been sent cannot be rerouted, because the wire.RefuseCall frame contains only the first chunk
// (PCI-04).
func (w *Worker) onRefuseFrame(f *wire.Frame, node route.NodeSlot) {
	c := w.pendingCallOf(f, node)
	if c == nil {
		return
	}

	if c.State == dealer.Killing {
		w.endRoutedCall(c, wamp.ErrCanceled, "was canceled by the caller")
		return
	}

	refusedCall := &w.scratch.refusedCallFrame
	if refusedCall.Parse(f.Rest) != nil || refusedCall.Kind != wire.Invoke || refusedCall.Call != f.Call {
		w.stats.BadFrames++
		w.endRoutedCall(c, wamp.ErrUnavailable, "was declined by a callee and could not be rerouted")
		return
	}

	noteRefusal(c, refusedCall, f.Level)
	if c.Continued {
		w.failWithoutCallee(c, refusedCall, f.Level)
		return
	}
	w.routeCall(c, refusedCall, nil, f.Level)
}

// onCancel cancels a pending call of the same session (rules CAN-01 to CAN-11 in
// internal/testing/conformance). An unknown request id is ignored (CAN-05), because the call may
// just have ended.
func (w *Worker) onCancel(slot uint32, m *codec.Message) {
	mode := wamp.CancelKillNoWait
	if m.Options.Has&codec.OptMode != 0 {
		var ok bool
		mode, ok = wamp.ParseCancelMode(m.Options.Mode)
		if !ok {
			w.failRequest(slot, wamp.Cancel, m.Request, wamp.ErrInvalidArgument,
				w.invalidOptionText("options.mode is ", m.Options.Mode, "skip, kill or killnowait"))
			return
		}
	}
	if m.Options.TimedOut {
		countCallerTimeout(w, slot, m.Request)
	}

	saved, action := w.outgoingCalls.Cancel(dealer.Slot(slot), m.Request, mode)
	switch action {
	case dealer.CancelNow:
		w.tail.onCallEnd(&saved, wamp.ErrCanceled, "canceled by the caller")
		w.recordFinalResponse(&saved)
		w.failRequest(slot, wamp.Call, saved.Request, wamp.ErrCanceled,
			w.callErrorText(&saved, "", "was canceled by the caller"))
		w.sendCancelToCallee(&saved, mode)
	case dealer.CancelWait:
		w.sendCancelToCallee(&saved, mode)
	}
}

// countCallerTimeout counts a call as failed that its caller is canceling with x_timeout. Clients
// enforce their timeouts themselves, because those include the time without a connection.
func countCallerTimeout(w *Worker, slot uint32, request uint64) {
	c := w.outgoingCalls.Find(dealer.Slot(slot), request)
	if c == nil || c.State == dealer.Killing {
		return
	}

	w.stats.Failed[FailedTimeout]++
	w.countFailedCall(c, FromRouter, wamp.ErrTimeout, "the caller's timeout has expired")
}

// sendCancelToCallee sends a Cancel frame to the callee's worker. The frame travels in the same
// ordered lane as the call, so it cannot arrive before the call.
func (w *Worker) sendCancelToCallee(c *dealer.Call, mode wamp.CancelMode) {
	if c.Callee == 0 { // meta procedures and those that a URL serves have no callee
		w.callData.httpCalls.cancelClientCall(c.ID)
		return
	}

	f := &w.scratch.requestFrame
	f.Kind = wire.Cancel
	f.Session = c.Callee
	f.Call = c.ID
	f.Worker = uint8(w.config.Index)
	f.Mode = mode

	if c.Node != 0 {
		w.forwardToNode(c.Node, w.encodeFrame(f))
	} else if owner := IndexOfSessionOwner(c.Callee, w.config.Count); owner != w.config.Index {
		w.postToWorker(owner, w.encodeFrame(f))
	} else {
		w.onCancelFrame(f, 0)
	}
}

// dropCalls ends the calls of a session that is leaving (LEV-01).
func (w *Worker) dropCalls(slot uint32) {
	w.outgoingCalls.DropSession(dealer.Slot(slot), w.callbacks.callDropped)
}

func (w *Worker) abandonCall(c dealer.Call) {
	w.tail.onCallEnd(&c, wamp.ErrCanceled, "the caller has left")
	w.trafficMeter.AbandonCall(c.Tag)
	if c.Kept != 0 {
		w.reduceCallDataCharge(&c, 0)
	}
	w.sendCancelToCallee(&c, wamp.CancelKillNoWait)
}

// callTimedOut ends a call whose deadline has passed (TMO-02, TMO-03).
func (w *Worker) callTimedOut(c *dealer.Call) {
	w.stats.Failed[FailedTimeout]++
	reason := w.textWithNumber("timed out after ", c.Timeout/int64(time.Millisecond), " ms")
	w.abortCall(c, true, wamp.ErrTimeout, w.callErrorText(c, "", reason))
}

// onNodeLost ends all calls between this worker and an unreachable node: local callers get an
// ERROR, and local callees an INTERRUPT. The remote ends are notified too, in case that node is
// alive and has not noticed the loss. Until the node is reachable again, new calls prefer callees
// on other nodes.
func (w *Worker) onNodeLost(node route.NodeSlot) {
	if node == 0 || int(node) >= topics.MaxNodes {
		return
	}

	w.peers.unreachableNodes.Add(uint8(node))
	w.onLinkPressure(node, false)
	w.outgoingCalls.DropNode(uint8(node), w.callbacks.callLost)
	w.openInvocations.DropNode(uint8(node), w.callbacks.invocationLost)
}

func (w *Worker) failLostCall(c dealer.Call) {
	w.stats.Failed[FailedNodeLost]++
	w.callouts.fail(c.ID, wamp.ErrCanceled)
	w.countFailedCall(&c, FromRouter, wamp.ErrCanceled, "the callee's node is unreachable")
	w.recordFinalResponse(&c)

	w.failRequest(uint32(c.Caller), wamp.Call, c.Request, wamp.ErrCanceled,
		w.callErrorText(&c, "", "failed: the callee's node is unreachable; the call may have run"))
	w.sendCancelToCallee(&c, wamp.CancelKillNoWait)
}

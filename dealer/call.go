package dealer

import (
	"bytes"
	"time"

	"kleeblatt/dealer/inflight"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/hook"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// This file is the caller's side of a call. The call's record stays in Dealer.outgoingCalls until
// the caller has received its one final response (CAL-04).

// OnCall authorizes a CALL, and routes it to a callee, an HTTP backend or a meta procedure.
func (d *Dealer) OnCall(slot uint32, m *codec.Message) {
	s := &d.core.Sessions.BySlot[slot]
	o := &m.Options
	progressive := o.Has&codec.OptProgress != 0 && o.Progress

	switch {
	case session.UsesPassthru(o) && s.WAMPRoles.CallerFeatures&wamp.FeaturePayloadPassthru == 0:
		// A caller must announce payload passthru in HELLO before it uses it (PPT-02).
		d.core.AbortForViolation(slot, session.PassthruUnannouncedText)
		return
	case progressive && s.WAMPRoles.CallerFeatures&wamp.FeatureProgressiveCallInvocations == 0:
		// A caller must announce progressive calls in HELLO before it uses them (PCI-02).
		d.core.AbortForViolation(slot,
			"a progressive call requires the caller feature progressive_call_invocations; announce it in HELLO")
		return
	}

	if progressive {
		s.LastProgressiveCallID = max(s.LastProgressiveCallID, m.Request)
	}

	cached := d.lookupProcedure(s.Realm, m.URI)
	hit := cached != nil
	request := m
	if !hit {
		if !session.ValidURI(m.URI, wamp.Exact, s.Realm.StrictURI) {
			d.core.DenyRequest(slot, m, wamp.ErrInvalidURI,
				session.InvalidURIText(m.URI, wamp.Exact, s.Realm.StrictURI))
			return
		}
		request = d.requestToAuthorize(m)
	}

	// A partitioned call needs a routing key (SHD-01).
	if o.Has&codec.OptRunMode != 0 && string(o.RunMode) == "partition" && o.Has&codec.OptRKey == 0 {
		d.core.DenyRequest(slot, m, wamp.ErrInvalidArgument, "options.runmode partition requires options.rkey")
		return
	}

	roleDisclosesCaller, permitted := d.host.Authorize(slot, auth.Call, wamp.Exact, request)
	if !permitted {
		return
	}

	if d.outgoingCalls.Pending(inflight.Slot(slot)) >= s.Role.Calls {
		// Calls without a backend or a registration end at once, so they delay no drain.
		if s.Role.MetaCalls > 0 && !d.host.IsMetaProcedure(m.URI) &&
			(s.Realm.HasHTTPProcedures() || d.matchProcedure(s.Realm, m.URI) != nil) {
			d.core.DenyRequest(slot, m, wamp.ErrUnavailable, session.ShuttingDownText)
			return
		}
		if limit := s.Role.CallLimit(); d.outgoingCalls.Pending(inflight.Slot(slot)) >= limit {
			d.core.Stats.Limited[route.LimitCalls]++
			d.core.DenyRequest(slot, m, wamp.ErrUnavailable, d.core.TextWithCount("", limit,
				" calls of this session are in flight, which is the limit (limits.calls); wait for results first"))
			return
		}
	}

	if !hit && d.refusesCall(slot, m.URI) {
		d.core.DenyRequest(slot, m, wamp.ErrUnavailable, session.ShuttingDownText)
		return
	}

	isMeta := !hit && wamp.IsReservedURI(request.URI)
	if isMeta && !d.host.MayCallMetaProcedure(slot, m) {
		return
	}

	disclose, allowed := s.DecideDisclosure(o)
	if !allowed {
		d.core.DenyRequest(slot, m, wamp.ErrDiscloseMeDisallowed, session.NoDisclosureText)
		return
	}

	if d.core.HasHooks && !d.runCallHooks(slot, m) {
		return
	}

	c, dup := d.outgoingCalls.Open(inflight.Slot(slot), m.Request)
	if dup {
		d.core.AbortForViolation(slot, "the request id is in use by a pending call")
		return
	}

	d.core.Stats.Calls++
	d.core.RealmStatsOf(s.Realm).Calls++
	c.Since = d.core.CurrentInput.ReceivedAt
	c.Key = o.RKey
	c.PrefersLocal = s.Role.IsForPages
	c.HasFallback = o.Fallback
	// A backend that calls over HTTP can try another node.
	if d.core.Peers.Minority != 0 && d.core.Sessions.OfBridge.Has(slot) {
		c.HasFallback = true
	}
	if hit && cached.trafficCounters.IsValid() {
		c.Tag = cached.trafficCounters.BeginCall()
	} else {
		c.Resumable = request != m // only a private procedure is authorized under another name
		d.countCall(c, s.Realm, m, cached)
	}

	if isMeta {
		d.host.CallMetaProcedure(slot, c.ID, m)
		return
	}

	f := &d.core.Scratch.RequestFrame
	f.Kind = wire.Invoke
	f.Flags = 0
	f.Timeout = 0
	if o.Has&codec.OptTimeout != 0 {
		f.Timeout = min(o.Timeout, session.MaxTimeoutMillis)
	}
	f.Call = c.ID
	f.Worker = uint8(d.core.Config.Index)
	f.Realm = wamp.UnsafeBytes(s.Realm.Name)
	f.URI = m.URI
	f.From = s.Identity()
	f.Tried = f.Tried[:0]
	f.Serializer = d.core.Sessions.Receivers[slot].Serializer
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
	if session.UsesPassthru(o) {
		f.Flags |= wire.FlagPassthru
	}
	if s.WAMPRoles.CallerFeatures&wamp.FeaturePayloadPassthru != 0 {
		f.Flags |= wire.FlagCallerSupportsPassthru
	}

	if progressive {
		f.Flags |= wire.FlagMoreChunks
		if !d.beginProgressiveCall(c, f) {
			text := d.core.TextWithQuotedName(session.ErrorPrefixByMessageType[wamp.Call], m.URI, ": ",
				"this session or its user has too many progressive calls in flight (stored call data), "+
					"or the call's options are too large")
			d.endCallWithError(c, wamp.ErrUnavailable, text)
			return
		}
	}

	var r *procedures.Registration
	if hit {
		r = cached.registration
	} else if s.Realm.HasHTTPProcedures() && d.callData.httpCalls.tryRoute(c, f) {
		return
	}
	d.routeCall(c, f, r, wire.RefusedCalleeGone)
}

// startCallTimeout starts the call's timeout (TMO-02), unless it is already running.
func (d *Dealer) startCallTimeout(c *inflight.Call, f *wire.Frame) {
	if f.Timeout > 0 && c.Timeout == 0 {
		c.Timeout = int64(f.Timeout) * int64(time.Millisecond)
		d.outgoingCalls.Touch(c, d.core.Now)
	}
}

// stopCallTimeout stops the router's timeout, because the callee enforces it (TMO-05).
func (d *Dealer) stopCallTimeout(c *inflight.Call) {
	c.Timeout = 0
	d.outgoingCalls.SetDeadline(c, 0)
}

// routeCall sends the call to the callee that the invocation policy selects, or to the callee that
// owns the call's routing key (options.rkey). r is the procedure's registration, or nil to look it
// up. Callees that have already refused the call are skipped, and the reason parameter is why the
// last of them refused. The call may end here, so c must not be used afterwards.
func (d *Dealer) routeCall(c *inflight.Call, f *wire.Frame, r *procedures.Registration, reason uint8) {
	if r == nil {
		r = d.matchProcedure(d.core.Sessions.BySlot[c.Caller].Realm, f.URI)
	}

	for {
		var callee *procedures.Callee
		if c.Key != 0 && r != nil && r.Invoke != wamp.Single {
			callee = d.pickCalleeByKey(c, r, f, reason)
			if callee == nil {
				return
			}
		} else if r != nil && r.Invoke == wamp.Single && len(f.Tried) == 0 {
			callee = &r.Callees[0] // the only callee is chosen even if its node is unreachable
		} else {
			callee = pickCalleeByPolicy(d, c, r, f)
			if callee == nil {
				d.failWithoutCallee(c, f, reason)
				return
			}
		}

		if callee.Node != 0 {
			if d.core.Peers.Minority != 0 && c.Key == 0 {
				callee = d.reachableSessionOf(callee, r, f)
			}
			if c.HasFallback && callee.Node != 0 && !d.core.Peers.Linked.Has(callee.Node) {
				f.Tried = append(f.Tried, callee.Session)
				continue
			}
		}

		if callee.Node != 0 && d.core.Quarantine.CoversSession(uint32(c.Caller)) {
			d.endCallWithError(c, wamp.ErrUnavailable, session.QuarantineText)
			return
		}

		f.Session = callee.Session
		f.ID = r.ID
		d.outgoingCalls.Bind(c, callee.Node, callee.Session, r.ID)
		markForPerCalleeMetrics(c, r)

		switch {
		case f.Timeout == 0:
			// The call has no timeout.
		case callee.ForwardTimeout: // The callee has asked to enforce timeouts itself.
			d.stopCallTimeout(c)
		default:
			d.startCallTimeout(c, f)
		}

		c.Offered = f.Flags&wire.FlagMoreChunks != 0
		if !d.ownsCallee(c) {
			d.forwardToCallee(c, f)
			return
		}

		id := c.ID
		progressive := c.Offered
		var done bool
		reason, done = d.invokeLocalCallee(f, 0, nil)
		if done {
			if progressive {
				d.sendQueuedChunks(id)
			}
			return
		}

		reason, done = d.queueEarlyCall(f, 0, reason)
		if done {
			return
		}
		noteRefusal(c, f, reason)
	}
}

// forwardToCallee sends a frame to a callee on another node or worker, after all earlier frames of
// the call.
func (d *Dealer) forwardToCallee(c *inflight.Call, f *wire.Frame) {
	if c.Node == 0 {
		d.core.PostToWorker(session.IndexOfSessionOwner(c.Callee, d.core.Config.Count), d.core.EncodeFrame(f))
		return
	}

	frame := d.core.EncodeFrame(f)
	if d.core.Peers.NodesWithFullLink.Has(c.Node) {
		d.core.ChargeFullLink(uint32(c.Caller), c.Node, session.TrafficOfCallFrame(f), len(frame))
	}
	d.core.ForwardToNode(c.Node, frame)
}

// ownsCallee reports whether the callee of a call is on this worker.
func (d *Dealer) ownsCallee(call *inflight.Call) bool {
	return call.Node == 0 && session.IndexOfSessionOwner(call.Callee, d.core.Config.Count) == d.core.Config.Index
}

// mayTryAnotherCallee reports whether a call may be sent to one more callee.
func mayTryAnotherCallee(f *wire.Frame) bool {
	return len(f.Tried) < wire.MaxTriedCallees && len(f.Tried)*len(f.Payload.Raw) <= wire.MaxCallRetryBytes
}

func (d *Dealer) pickCallee(r *procedures.Registration, f *wire.Frame) *procedures.Callee {
	if r == nil || !mayTryAnotherCallee(f) {
		return nil
	}

	var random uint64
	if r.Invoke == wamp.Random {
		random = d.core.Config.Rand()
	}

	if len(f.Tried) == 0 && d.core.Peers.AllReachable() && d.core.Peers.LateNodes.Empty() {
		return r.Pick(random, nil)
	}

	if policyAllowsSkipping(r.Invoke) {
		if c := d.picker.pickPunctualCallee(r, random, f.Tried); c != nil {
			return c
		}
	}
	return d.picker.pickUntriedCallee(r, random, f.Tried)
}

// failWithoutCallee ends a call that no callee accepts.
func (d *Dealer) failWithoutCallee(c *inflight.Call, f *wire.Frame, reason uint8) {
	switch {
	case d.isCalleeMoving(c, f, reason):
		d.core.Stats.Failed[session.FailedBusy]++
		text := d.core.TextWithQuotedName(session.ErrorPrefixByMessageType[wamp.Call], f.URI, ": ",
			"the callee's node is shutting down, and the callee has not registered on another yet; try again later")
		d.endCallWithCause(c, wamp.ErrUnavailable, text, wamp.CauseShuttingDown)
	case len(f.Tried) > 0 && (reason == wire.RefusedBusy || reason == wire.RefusedFailing):
		d.core.Stats.Failed[session.FailedBusy]++
		text := d.core.TextWithQuotedName(session.ErrorPrefixByMessageType[wamp.Call], f.URI, ": ",
			"all callees are busy, or their nodes are shutting down; try again later")
		d.endCallWithError(c, wamp.ErrUnavailable, text)
	case len(f.Tried) > 0 && reason == wire.RefusedUnavailable: // all callees were unavailable (RER-04)
		d.core.Stats.Failed[session.FailedBusy]++
		text := d.core.TextWithQuotedName(session.ErrorPrefixByMessageType[wamp.Call], f.URI, ": ",
			"all callees report that they are unavailable; try again later")
		d.endCallWithError(c, wamp.ErrNoAvailableCallee, text)
	case d.core.Peers.Minority != 0:
		d.failInMinority(c, f)
	default:
		d.core.Stats.Failed[session.FailedNoProcedure]++
		text := d.core.TextWithQuotedName(session.ErrorPrefixByMessageType[wamp.Call], f.URI, ": ",
			"the procedure is not registered; check its name and that its callee is connected")
		d.endCallWithError(c, wamp.ErrNoSuchProcedure, text)
	}
}

// failInMinority ends a call whose callee may be beyond a partition. A backend gets the error after
// which its library, or a proxy, tries the next node.
func (d *Dealer) failInMinority(c *inflight.Call, f *wire.Frame) {
	uri := wamp.ErrNoSuchProcedure
	if d.core.Sessions.OfBridge.Has(uint32(c.Caller)) && !d.isCallout(c) {
		uri = wamp.ErrUnavailable
	}

	d.core.Stats.Failed[session.FailedNoProcedure]++
	text := d.core.TextWithQuotedName(session.ErrorPrefixByMessageType[wamp.Call], f.URI, ": ",
		"this node is cut off from most of its cluster, and reaches no callee; try another node")
	d.endCallWithCause(c, uri, text, wamp.CauseCutOff)
}

// isCalleeMoving reports whether a call has found no callee because of a graceful shutdown. That
// node has either refused the call, or already removed the procedure's last callee.
func (d *Dealer) isCalleeMoving(c *inflight.Call, f *wire.Frame, reason uint8) bool {
	isRefusedByNode := len(f.Tried) > 0 && (reason == wire.RefusedCalleeGone || reason == wire.RefusedBusy)
	if isRefusedByNode && d.core.Peers.IsLeaving[c.Node] {
		return true
	}

	s := d.core.Sessions.BySlot[c.Caller].Realm.Cell.Load()
	return s.Vacated.Match(f.URI) != nil && s.Dealer.Match(f.URI) == nil
}

// endCallWithError ends a call with an ERROR that the router generates itself.
func (d *Dealer) endCallWithError(c *inflight.Call, uri, text string) {
	d.endCallWithCause(c, uri, text, d.core.Shutdown.CauseOf(wamp.Call, uri))
}

// endCallWithCause is endCallWithError with a given detail x_cause.
func (d *Dealer) endCallWithCause(c *inflight.Call, uri, text, cause string) {
	if d.isCallout(c) {
		d.host.OnCalloutFailed(c.ID, uri)
	}

	slot := uint32(c.Caller)
	request := c.Request
	d.countFailedCall(c, session.FromRouter, uri, text)
	d.closeCall(c)
	d.core.FailRequestWithCause(slot, wamp.Call, request, uri, text, cause)
}

func (d *Dealer) closeCall(c *inflight.Call) {
	d.core.Tail.OnCallEnd(c.ID, "", "ok")
	d.recordFinalResponse(c)
	if d.core.Sessions.BySlot[c.Caller].OrderFlags&session.IsClearingFlag != 0 {
		d.host.OnClearEnded(uint32(c.Caller), c.ID)
	}
	d.outgoingCalls.Close(c)
}

// pendingCallOf returns the pending call that a frame from node responds to, or nil if the call has
// ended.
func (d *Dealer) pendingCallOf(f *wire.Frame, node route.NodeSlot) *inflight.Call {
	c := d.outgoingCalls.FindByID(f.Call)
	if c == nil || c.Node != uint8(node) || d.core.Sessions.BySlot[c.Caller].ID != f.Session {
		d.core.Stats.RepliesLate++
		return nil
	}
	return c
}

// onReplyFrame sends a RESULT to the caller. It drops progressive results that the caller did not
// request.
func (d *Dealer) onReplyFrame(f *wire.Frame, node route.NodeSlot) {
	c := d.pendingCallOf(f, node)
	if c == nil {
		return
	}

	isProgressive := f.Flags&wire.FlagProgress != 0
	if isProgressive && !c.ReceiveProgress {
		return
	}

	if d.isCallout(c) {
		d.onCalloutReply(c, f)
		return
	}

	slot := uint32(c.Caller)
	r := &d.core.Sessions.Receivers[slot]
	at := len(d.core.Arena)
	if !isProgressive && r.AcceptsPlainMsgPack(f) {
		d.core.Arena = codec.AppendMsgPackResultFast(d.core.Arena, c.Request, &f.Payload)
	} else if d.core.NeedsBackgroundConversion(f, r.Serializer) {
		d.sendResultAfterConversion(c, f, isProgressive)
		return
	} else if p, pass, err := d.core.Transcoding.TranscodeFrame(f, r.Serializer, codec.LossUseNearest); err == nil {
		d.core.Arena = codec.AppendResultWithPassthrough(d.core.Arena, r.Serializer, c.Request, isProgressive, pass, p)
	} else {
		d.abortCall(c, isProgressive, wamp.ErrInvalidArgument, err.Error())
		return
	}

	// The RESULT must not exceed the caller's maximum message size (CAL-11).
	if uint64(len(d.core.Arena)-at) > uint64(r.MaxMessageBytes) {
		d.core.Arena = d.core.Arena[:at]
		d.abortCall(c, isProgressive, wamp.ErrPayloadSizeExceeded, d.resultTooLargeText(c, r))
		return
	}

	if isProgressive {
		d.outgoingCalls.Touch(c, d.core.Now) // restarts the timeout (PCR-11)
		d.resultBackpressure.slowCallers.sendProgressiveResult(c, at)
		return
	}

	if d.core.Tail.IsActive() {
		d.core.Tail.OnResult(c.ID, f)
	}
	d.recordFinalResponse(c)
	d.outgoingCalls.Close(c)
	d.core.Send(slot, at, true)
}

func (d *Dealer) resultTooLargeText(c *inflight.Call, r *session.Receiver) string {
	reason := d.core.TextWithCount("returned a result that exceeds this client's maximum message size of ",
		int(r.MaxMessageBytes), " bytes")
	return d.callErrorText(c, "", reason)
}

// abortCall ends a call with an ERROR that the router generates itself. If cancelInvocation is
// true, it also cancels the invocation at the callee.
func (d *Dealer) abortCall(c *inflight.Call, cancelInvocation bool, uri, text string) {
	callCopy := *c
	d.endCallWithError(c, uri, text)
	if cancelInvocation {
		d.sendCancelToCallee(&callCopy, wamp.CancelKillNoWait)
	}
}

// onErrorFrame sends the ERROR of the callee, or of its worker, to the caller. Values that the
// caller's serializer cannot represent become null, so that the rest stays readable. A payload that
// is too large is omitted.
func (d *Dealer) onErrorFrame(f *wire.Frame, node route.NodeSlot) {
	c := d.pendingCallOf(f, node)
	if c == nil {
		return
	}
	if d.isCallout(c) {
		d.onCalloutReply(c, f)
		return
	}

	// If the payload is the default one for this error URI, the error comes from the callee's
	// worker and not from the callee itself (see errorTextsBetweenWorkers). The client then
	// gets a text that names its call.
	if reason := session.DefaultErrors[wamp.UnsafeString(f.URI)]; reason.Text != "" && f.Serializer == wamp.MsgPack &&
		bytes.Equal(f.Payload.Raw, reason.Payload.Raw) {
		if c.State == inflight.Killing {
			d.endRoutedCall(c, wamp.UnsafeString(f.URI), "was canceled by the caller")
		} else {
			d.endCallWithError(c, wamp.UnsafeString(f.URI), d.callErrorText(c, "failed: ", reason.Text))
		}
		return
	}

	// A callee can pass on the error of a call of its own. The caller would take that for the
	// router's, and run the call again on its other session, or after its search.
	mayBeRetried := c.HasFallback || bytes.Contains(f.Pass.Raw, []byte(wamp.CauseCutOff))
	if mayBeRetried && string(f.URI) == wamp.ErrNoSuchProcedure {
		f.URI = wamp.UnsafeBytes(wamp.ErrRuntime)
	}

	slot := uint32(c.Caller)
	request := c.Request
	uri, text, isFailure := d.describeCalleeError(c, f)
	d.core.Tail.OnCalleeError(c.ID, uri, text)
	if isFailure {
		d.countFailedCall(c, session.FromCallee, uri, text)
	}
	d.closeCall(c)

	to := d.core.Sessions.Receivers[slot].Serializer
	if d.core.NeedsBackgroundConversion(f, to) {
		d.sendErrorAfterConversion(slot, request, f)
		return
	}

	var x session.TranscodedEvent
	x.Payload, x.PassthruOptions, x.Err = d.core.Transcoding.TranscodeFrame(f, to, codec.LossUseNearestOrNull)
	d.sendError(slot, request, f.URI, &x)
}

// sendError sends the ERROR of a call, without its payload if that could not be converted or is too
// large.
func (d *Dealer) sendError(slot uint32, request uint64, uri []byte, x *session.TranscodedEvent) {
	r := &d.core.Sessions.Receivers[slot]
	at := len(d.core.Arena)
	if x.Err == nil {
		d.core.Arena = codec.AppendErrorWithPassthrough(d.core.Arena, r.Serializer, wamp.Call, request, uri,
			x.PassthruOptions,
			x.Payload)
	}
	if x.Err != nil || d.core.DiscardIfTooLarge(r, at) {
		d.core.Arena = codec.AppendError(d.core.Arena, r.Serializer, wamp.Call, request, uri, codec.Payload{})
	}

	d.core.Send(slot, at, true)
}

// onRefuseFrame tries the next callee, after a callee's worker has refused the call or the callee
// has reported that it is unavailable (RER-01). A progressive call whose later chunks have already
// been sent cannot be rerouted, because the wire.RefuseCall frame contains only the first chunk
// (PCI-04).
func (d *Dealer) onRefuseFrame(f *wire.Frame, node route.NodeSlot) {
	c := d.pendingCallOf(f, node)
	if c == nil {
		return
	}

	if c.State == inflight.Killing {
		d.endRoutedCall(c, wamp.ErrCanceled, "was canceled by the caller")
		return
	}

	refusedCall := &d.core.Scratch.RefusedCallFrame
	if refusedCall.Parse(f.Rest) != nil || refusedCall.Kind != wire.Invoke || refusedCall.Call != f.Call {
		d.core.Stats.BadFrames++
		d.endRoutedCall(c, wamp.ErrUnavailable, "was declined by a callee and could not be rerouted")
		return
	}

	noteRefusal(c, refusedCall, f.Level)
	if c.Continued {
		d.failWithoutCallee(c, refusedCall, f.Level)
		return
	}
	d.routeCall(c, refusedCall, nil, f.Level)
}

// OnCancel cancels a pending call of the same session (rules CAN-01 to CAN-11 in
// internal/testing/conformance). An unknown request id is ignored (CAN-05), because the call may
// just have ended.
func (d *Dealer) OnCancel(slot uint32, m *codec.Message) {
	mode := wamp.CancelKillNoWait
	if m.Options.Has&codec.OptMode != 0 {
		var ok bool
		mode, ok = wamp.ParseCancelMode(m.Options.Mode)
		if !ok {
			d.core.FailRequest(slot, wamp.Cancel, m.Request, wamp.ErrInvalidArgument,
				d.core.InvalidOptionText("options.mode is ", m.Options.Mode, "skip, kill or killnowait"))
			return
		}
	}
	if m.Options.TimedOut {
		countCallerTimeout(d, slot, m.Request)
	}

	saved, action := d.outgoingCalls.Cancel(inflight.Slot(slot), m.Request, mode)
	switch action {
	case inflight.CancelNow:
		d.core.Tail.OnCallEnd(saved.ID, wamp.ErrCanceled, "canceled by the caller")
		d.recordFinalResponse(&saved)
		d.core.FailRequest(slot, wamp.Call, saved.Request, wamp.ErrCanceled,
			d.callErrorText(&saved, "", "was canceled by the caller"))
		d.sendCancelToCallee(&saved, mode)
	case inflight.CancelWait:
		d.sendCancelToCallee(&saved, mode)
	}
}

// countCallerTimeout counts a call as failed that its caller is canceling with x_timeout. Clients
// enforce their timeouts themselves, because those include the time without a connection.
func countCallerTimeout(d *Dealer, slot uint32, request uint64) {
	c := d.outgoingCalls.Find(inflight.Slot(slot), request)
	if c == nil || c.State == inflight.Killing {
		return
	}

	d.core.Stats.Failed[session.FailedTimeout]++
	d.countFailedCall(c, session.FromRouter, wamp.ErrTimeout, "the caller's timeout has expired")
}

// sendCancelToCallee sends a Cancel frame to the callee's worker. The frame travels in the same
// ordered lane as the call, so it cannot arrive before the call.
func (d *Dealer) sendCancelToCallee(c *inflight.Call, mode wamp.CancelMode) {
	if c.Callee == 0 { // meta procedures and those that a URL serves have no callee
		d.callData.httpCalls.cancelClientCall(c.ID)
		return
	}

	f := &d.core.Scratch.RequestFrame
	f.Kind = wire.Cancel
	f.Session = c.Callee
	f.Call = c.ID
	f.Worker = uint8(d.core.Config.Index)
	f.Mode = mode

	if c.Node != 0 {
		d.core.ForwardToNode(c.Node, d.core.EncodeFrame(f))
	} else if owner := session.IndexOfSessionOwner(c.Callee, d.core.Config.Count); owner != d.core.Config.Index {
		d.core.PostToWorker(owner, d.core.EncodeFrame(f))
	} else {
		d.onCancelFrame(f, 0)
	}
}

// dropCalls ends the calls of a session that is leaving (LEV-01).
func (d *Dealer) dropCalls(slot uint32) {
	d.outgoingCalls.DropSession(inflight.Slot(slot), d.callbacks.callDropped)
}

func (d *Dealer) abandonCall(c inflight.Call) {
	d.core.Tail.OnCallEnd(c.ID, wamp.ErrCanceled, "the caller has left")
	d.core.TrafficMeter.AbandonCall(c.Tag)
	if c.Kept != 0 {
		d.reduceCallDataCharge(&c, 0)
	}
	d.sendCancelToCallee(&c, wamp.CancelKillNoWait)
}

// callTimedOut ends a call whose deadline has passed (TMO-02, TMO-03).
func (d *Dealer) callTimedOut(c *inflight.Call) {
	d.core.Stats.Failed[session.FailedTimeout]++
	reason := d.core.TextWithNumber("timed out after ", c.Timeout/int64(time.Millisecond), " ms")
	d.abortCall(c, true, wamp.ErrTimeout, d.callErrorText(c, "", reason))
}

// EndCallsWith ends all calls between this worker and an unreachable node.
func (d *Dealer) EndCallsWith(node uint8) {
	d.outgoingCalls.DropNode(node, d.callbacks.callLost)
	d.openInvocations.DropNode(node, d.callbacks.invocationLost)
}

func (d *Dealer) failLostCall(c inflight.Call) {
	d.core.Stats.Failed[session.FailedNodeLost]++
	d.host.OnCalloutFailed(c.ID, wamp.ErrCanceled)
	d.countFailedCall(&c, session.FromRouter, wamp.ErrCanceled, "the callee's node is unreachable")
	d.recordFinalResponse(&c)

	d.core.FailRequest(uint32(c.Caller), wamp.Call, c.Request, wamp.ErrCanceled,
		d.callErrorText(&c, "", "failed: the callee's node is unreachable; the call may have run"))
	d.sendCancelToCallee(&c, wamp.CancelKillNoWait)
}

// refusesCall reports whether the current stage refuses a session's call of the procedure uri.
func (d *Dealer) refusesCall(slot uint32, uri []byte) bool {
	if !d.core.Shutdown.RestrictsCalls() || wamp.IsReservedURI(uri) {
		return false
	}
	return d.core.Shutdown.LoneStage != session.LoneDrainNestedCalls ||
		d.openInvocations.Pending(inflight.Slot(slot)) == 0
}

// runCallHooks runs the hooks on a CALL and reports whether to route it. If it returns false, it
// has already sent the error to the caller.
func (d *Dealer) runCallHooks(slot uint32, m *codec.Message) bool {
	switch string(m.URI) {
	case wamp.ProcedureRenew, wamp.ProcedureUnconfirmed, wamp.ProcedureReplace:
		return true // hooks never see credentials, and cannot keep a client from changing nodes
	}

	outcome, uri, text := d.host.RunHooks(slot, hook.Call, m.URI, m.Dict, &m.Payload)
	switch outcome {
	case session.HookRefused:
		d.core.FailRequest(slot, m.Type, m.Request, uri, text)
	case session.HookDropped:
		d.core.DenyRequest(slot, m, wamp.ErrNoSuchProcedure, "")
	}
	return outcome == session.HookPassed
}

// procedureOf returns the registered procedure or pattern that a call was routed to, or nil if its
// registration is not in the procedure cache.
func (d *Dealer) procedureOf(c *inflight.Call) []byte {
	if c.Registration == 0 {
		return nil
	}

	for i := range d.procedureCache {
		p := &d.procedureCache[i]
		if p.registration != nil && p.registration.ID == c.Registration &&
			p.realm == d.core.Sessions.BySlot[c.Caller].Realm {
			return wamp.UnsafeBytes(p.registration.Procedure)
		}
	}
	return nil
}

// endRoutedCall ends a call that has been routed to a callee, with a text that names the call.
func (d *Dealer) endRoutedCall(c *inflight.Call, uri, reason string) {
	d.endCallWithError(c, uri, d.callErrorText(c, "", reason))
}

// callErrorText returns an error text that names the call, followed by prefix and reason. It names
// the call by its procedure, or by its request id if the procedure is not known.
func (d *Dealer) callErrorText(c *inflight.Call, prefix, reason string) string {
	at := len(d.core.Arena)
	if name := d.procedureOf(c); name != nil {
		d.core.TextWithQuotedName("the call to ", name, " ", prefix)
	} else {
		d.core.TextWithNumber("the call with request id ", int64(c.Request), " ")
		d.core.Arena = append(d.core.Arena, prefix...)
	}

	d.core.Arena = append(d.core.Arena, reason...)
	return wamp.UnsafeString(d.core.Arena[at:])
}

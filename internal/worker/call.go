package worker

import (
	"bytes"
	"time"

	"kleeblatt/broker"
	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
)

// timeoutMillisMax bounds CALL.Options.timeout: more is as good as none, and the sum with a clock reading
// must not overflow.
const timeoutMillisMax = 1 << 40

// The caller's side of a call: its record is in w.caller until the caller has got its one final answer
// (CAL-04).

func (w *Worker) onCall(slot uint32, m *codec.Message) {
	s := &w.slots.sessions[slot]
	o := &m.Options
	inParts := o.Has&codec.OptProgress != 0 && o.Progress
	var own *builtin
	switch {
	case passesThrough(o) && s.roles.CallerFeatures&wamp.FeaturePayloadPassthru == 0: // it has to be announced (PPT-02)
		w.violate(slot, notPassthru)
		return
	case inParts && s.roles.CallerFeatures&wamp.FeatureProgressiveCallInvocations == 0: // and so has this (PCI-02)
		w.violate(slot, "a progressive call requires the caller feature progressive_call_invocations; announce it in HELLO")
		return
	}
	if inParts {
		s.progressive = max(s.progressive, m.Request)
	}
	cached := w.known(s.realm, m.URI)
	known := cached != nil
	switch {
	case !known && !validURI(m.URI, wamp.Exact, s.realm.StrictURI):
		w.deny(slot, m, wamp.ErrInvalidURI, whyInvalid(m.URI, wamp.Exact, s.realm.StrictURI))
		return
	case o.Has&codec.OptRunMode != 0 && string(o.RunMode) == "partition" && o.Has&codec.OptRKey == 0: // SHD-01
		w.deny(slot, m, wamp.ErrInvalidArgument, "options.runmode partition requires options.rkey")
		return
	}
	named, may := w.authorized(slot, auth.Call, wamp.Exact, m)
	if !may {
		return
	}
	if w.caller.Pending(dealer.Slot(slot)) >= s.role.Calls {
		w.stats.Limited[route.LimitCalls]++
		w.deny(slot, m, wamp.ErrUnavailable, w.sayCount("", s.role.Calls, " calls of this session are in flight, which is the limit (limits.calls); wait for results first"))
		return
	}
	if !known && wamp.Reserved(m.URI) {
		if own = builtins[wamp.Text(m.URI)]; own == nil {
			w.deny(slot, m, wamp.ErrNoSuchProcedure, "the router has no such procedure, and the prefixes wamp. and kleeblatt. are reserved for the router")
			return
		}
		if own.may != nil && !own.may(w, slot, m) {
			return
		}
		if inParts || passesThrough(o) {
			w.deny(slot, m, wamp.ErrFeatureNotSupported, "meta procedures do not support progressive "+
				"calls or payload passthru")
			return
		}
	}
	disclose, allowed := s.discloses(o)
	if !allowed {
		w.deny(slot, m, wamp.ErrDiscloseMeDisallowed, noDisclosure)
		return
	}
	if w.hooks.active != nil && !w.mayCall(slot, m) {
		return
	}
	c, dup := w.caller.Open(dealer.Slot(slot), m.Request)
	if dup {
		w.violate(slot, "the request id is in use by a pending call")
		return
	}
	w.stats.Calls++
	w.countersOf(s.realm).Calls++
	c.Since, c.Key = w.input.receivedAt, o.RKey
	if known && cached.meter.Current() {
		c.Tag = cached.meter.BeginCall()
	} else {
		c.Tag = w.beginCall(s.realm, m.URI, cached)
	}
	if own != nil {
		w.ask(c, own, m)
		return
	}
	f := &w.scratch.request
	f.Kind, f.Flags = wire.Invoke, 0
	f.Timeout = 0
	if o.Has&codec.OptTimeout != 0 {
		f.Timeout = min(o.Timeout, timeoutMillisMax)
	}
	f.Call, f.Worker = c.ID, uint8(w.config.Index)
	f.Realm, f.URI = wamp.Octets(s.realm.Name), m.URI
	f.From = s.identity()
	f.Tried = f.Tried[:0]
	f.Serializer, f.Pass, f.Payload = w.slots.receivers[slot].serializer, m.Pass, m.Payload
	if disclose || named {
		f.Flags |= wire.FlagDisclose
	}
	if o.Has&codec.OptReceiveProgress != 0 && o.ReceiveProgress {
		f.Flags |= wire.FlagProgress
		c.ReceiveProgress = true
	}
	if passesThrough(o) {
		f.Flags |= wire.FlagPassthru
	}
	if s.roles.CallerFeatures&wamp.FeaturePayloadPassthru != 0 {
		f.Flags |= wire.FlagTakesPassthru
	}
	if inParts {
		f.Flags |= wire.FlagMore
		if !w.beginProgressive(c, f) {
			w.endCall(c, wamp.ErrUnavailable, w.say(cannot[wamp.Call], m.URI, ": ", "this session or its user has too many progressive calls in flight (stored call data), or the call's options are too large"))
			return
		}
	}
	var r *dealer.Registration
	if known {
		r = cached.r
	}
	w.place(c, f, r, wire.RefusedGone)
}

// watch starts the call's timeout (TMO-02), unless it runs already.
func (w *Worker) watch(c *dealer.Call, f *wire.Frame) {
	if f.Timeout > 0 && c.Timeout == 0 {
		c.Timeout = int64(f.Timeout) * int64(time.Millisecond)
		w.caller.Touch(c, w.now)
	}
}

// unwatch leaves the timeout to the callee (TMO-05).
func (w *Worker) unwatch(c *dealer.Call) {
	c.Timeout = 0
	w.caller.SetDeadline(c, 0)
}

// place sends the call to the callee whose turn it is, or that owns its key. r is the procedure's registration, nil if that is yet
// to be found. Those that refused the call before, on whatever node, are passed over; why is why the last did.
// c is void afterwards.
func (w *Worker) place(c *dealer.Call, f *wire.Frame, r *dealer.Registration, why uint8) {
	if r == nil {
		r = w.match(w.slots.sessions[c.Caller].realm, f.URI)
	}
	for {
		var callee *dealer.Callee
		if c.Key != 0 && r != nil && r.Invoke != wamp.Single {
			if callee = w.pickByKey(c, r, f, why); callee == nil {
				return
			}
		} else if callee = w.pick(r, f); callee == nil {
			w.noCallee(c, f, why)
			return
		}
		f.Session, f.ID = callee.Session, r.ID
		w.caller.Bind(c, callee.Node, callee.Session, r.ID)
		markShared(c, r)
		if callee.ForwardTimeout && f.Timeout > 0 { // the router's own deadlines are its own
			w.unwatch(c)
		} else {
			w.watch(c, f)
		}
		c.Offered = f.Flags&wire.FlagMore != 0
		if w.forward(c, f) {
			return
		}
		id, inParts := c.ID, c.Offered
		var done bool
		if why, done = w.invoke(f, 0, nil); done {
			if inParts {
				w.accepted(id)
			}
			return
		}
		if why, done = w.queueEarly(f, 0, why); done {
			return
		}
		f.Tried = append(f.Tried, callee.Session)
	}
}

// forward sends a frame to the callee's node or worker, behind all that the call sent before; false says that
// the callee is this worker's.
func (w *Worker) forward(c *dealer.Call, f *wire.Frame) bool {
	if c.Node != 0 {
		if w.peers.lagging.Has(c.Node) {
			w.pauseForNode(uint32(c.Caller), c.Node)
		}
		w.forwardTo(c.Node, w.encode(f))
		return true
	}
	if owner := IndexOf(c.Callee, w.config.Count); owner != w.config.Index {
		w.post(owner, w.encode(f))
		return true
	}
	return false
}

// mayTryAgain reports whether a call may be sent to one more callee.
func mayTryAgain(f *wire.Frame) bool {
	return len(f.Tried) < wire.TriedMax && len(f.Tried)*len(f.Payload.Raw) <= wire.TriedBytesMax
}

func (w *Worker) pick(r *dealer.Registration, f *wire.Frame) *dealer.Callee {
	if r == nil || !mayTryAgain(f) {
		return nil
	}
	var random uint64
	if r.Invoke == wamp.Random {
		random = w.config.Rand()
	}
	if len(f.Tried) == 0 && w.peers.allReachable() {
		return r.Pick(random, nil)
	}
	return w.peers.pick(r, random, f.Tried)
}

// noCallee ends a call that no callee takes.
func (w *Worker) noCallee(c *dealer.Call, f *wire.Frame, why uint8) {
	switch {
	case len(f.Tried) > 0 && why == wire.RefusedBusy:
		w.stats.Failed[FailedBusy]++
		w.endCall(c, wamp.ErrUnavailable, w.say(cannot[wamp.Call], f.URI, ": ", "all callees are busy, "+
			"or their nodes are shutting down; try again later"))
	case len(f.Tried) > 0 && why == wire.RefusedAway: // all of them were unavailable (RER-04)
		w.stats.Failed[FailedBusy]++
		w.endCall(c, wamp.ErrNoAvailableCallee, w.say(cannot[wamp.Call], f.URI, ": ", "all callees report that they are unavailable; try again later"))
	default:
		w.stats.Failed[FailedNoProcedure]++
		w.endCall(c, wamp.ErrNoSuchProcedure, w.say(cannot[wamp.Call], f.URI, ": ", "the procedure is not registered; check its name and that its callee is connected"))
	}
}

// endCall gives the caller its final answer, an error of the router's.
func (w *Worker) endCall(c *dealer.Call, uri, text string) {
	if w.isInquiry(c) {
		w.inquiryFailed(c.ID, uri)
	}
	slot, request := uint32(c.Caller), c.Request
	w.callFailed(c, FromRouter, uri, text)
	w.closeCall(c)
	w.fail(slot, wamp.Call, request, uri, text)
}

func (w *Worker) closeCall(c *dealer.Call) {
	w.callAnswered(c)
	w.caller.Close(c)
}

// callOf is the pending call that a frame from node answers, nil if it is over.
func (w *Worker) callOf(f *wire.Frame, node route.NodeSlot) *dealer.Call {
	c := w.caller.FindByID(f.Call)
	if c == nil || c.Node != uint8(node) || w.slots.sessions[c.Caller].id != f.Session {
		w.stats.RepliesLate++
		return nil
	}
	return c
}

// onReply hands a RESULT to the caller. Progress that it did not ask for is dropped.
func (w *Worker) onReply(f *wire.Frame, node route.NodeSlot) {
	c := w.callOf(f, node)
	if c == nil {
		return
	}
	progress := f.Flags&wire.FlagProgress != 0
	if progress && !c.ReceiveProgress {
		return
	}
	if w.isInquiry(c) {
		w.onInquiryReply(c, f)
		return
	}
	slot := uint32(c.Caller)
	r := &w.slots.receivers[slot]
	at := len(w.arena)
	if !progress && r.takesAsItIs(f) {
		w.arena = codec.AppendPlainResult(w.arena, c.Request, &f.Payload)
	} else if w.convertsLater(f, r.serializer) {
		w.sendResultLater(c, f, progress)
		return
	} else if p, pass, err := w.transcoding.frame(f, r.serializer, codec.Nearest); err == nil {
		w.arena = codec.AppendResultPass(w.arena, r.serializer, c.Request, progress, pass, p)
	} else {
		w.breakCall(c, progress, wamp.ErrInvalidArgument, err.Error())
		return
	}
	if uint64(len(w.arena)-at) > uint64(r.maxMessage) { // larger than the caller takes (CAL-11)
		w.arena = w.arena[:at]
		w.breakCall(c, progress, wamp.ErrPayloadSizeExceeded, w.sayResultTooLarge(c, r))
		return
	}
	if progress {
		w.caller.Touch(c, w.now) // its timeout begins anew (PCR-11)
		w.pauses.results.callers.send(c, at)
		return
	}
	w.closeCall(c)
	w.send(slot, at, true)
}

func (w *Worker) sayResultTooLarge(c *dealer.Call, r *receiver) string {
	return w.ofCall(c, "", w.sayCount("returned a result that exceeds this client's maximum message size of ", int(r.maxMessage), " bytes"))
}

// breakCall ends a call whose result the caller cannot take; running says that the callee is still at it.
func (w *Worker) breakCall(c *dealer.Call, running bool, uri, text string) {
	was := *c
	w.endCall(c, uri, text)
	if running {
		w.cancelCallee(&was, wamp.KillNoWait)
	}
}

// onError hands the callee's ERROR, or its worker's, to the caller. Values that the caller's serializer
// cannot write become null, so that the rest can be read. A payload that is too large as a whole is left out.
func (w *Worker) onError(f *wire.Frame, node route.NodeSlot) {
	c := w.callOf(f, node)
	if c == nil {
		return
	}
	if w.isInquiry(c) {
		w.onInquiryReply(c, f)
		return
	}
	// the callee's router
	if why := reasons[wamp.Text(f.URI)]; why.text != "" && f.Serializer == wamp.MsgPack && bytes.Equal(f.Payload.Raw, why.payload.Raw) {
		if c.State == dealer.Killing {
			w.endPlaced(c, wamp.Text(f.URI), "was canceled by the caller")
		} else {
			w.endCall(c, wamp.Text(f.URI), w.ofCall(c, "failed: ", why.text))
		}
		return
	}
	slot, request := uint32(c.Caller), c.Request
	w.callFailed(c, FromCallee, wamp.Text(f.URI), w.errorText(f))
	w.closeCall(c)
	to := w.slots.receivers[slot].serializer
	if w.convertsLater(f, to) {
		w.sendErrorLater(slot, request, f)
		return
	}
	var x transcodedEvent
	x.payload, x.pass, x.err = w.transcoding.frame(f, to, codec.Forgiving)
	w.sendError(slot, request, f.URI, &x)
}

// sendError sends the ERROR of a call, without its payload if that could not be converted or is too large.
func (w *Worker) sendError(slot uint32, request uint64, uri []byte, x *transcodedEvent) {
	r, at := &w.slots.receivers[slot], len(w.arena)
	if x.err == nil {
		w.arena = codec.AppendErrorPass(w.arena, r.serializer, wamp.Call, request, uri, x.pass, x.payload)
	}
	if x.err != nil || w.exceeds(r, at) {
		w.arena = codec.AppendError(w.arena, r.serializer, wamp.Call, request, uri, codec.Payload{})
	}
	w.send(slot, at, true)
}

// onRefuse tries the next callee: this one's worker says that it did not start the call, or the callee itself
// that it is not available (RER-01). Of a progressive call the latter may have more than comes back here; it
// cannot go to another one then (PCI-04).
func (w *Worker) onRefuse(f *wire.Frame, node route.NodeSlot) {
	c := w.callOf(f, node)
	if c == nil {
		return
	}
	if c.State == dealer.Killing {
		w.endPlaced(c, wamp.ErrCanceled, "was canceled by the caller")
		return
	}
	again := &w.scratch.refused
	if again.Parse(f.Rest) != nil || again.Kind != wire.Invoke || again.Call != f.Call {
		w.stats.BadFrames++
		w.endPlaced(c, wamp.ErrUnavailable, "was declined by a callee and could not be rerouted")
		return
	}
	again.Tried = append(again.Tried, c.Callee)
	if c.Continued {
		w.noCallee(c, again, f.Level)
		return
	}
	w.place(c, again, nil, f.Level)
}

// onCancel cancels a pending call of the same session (CAN rows). An unknown one is ignored: it may just have
// ended.
func (w *Worker) onCancel(slot uint32, m *codec.Message) {
	mode := wamp.KillNoWait
	if m.Options.Has&codec.OptMode != 0 {
		var ok bool
		if mode, ok = wamp.ParseCancelMode(m.Options.Mode); !ok {
			w.fail(slot, wamp.Cancel, m.Request, wamp.ErrInvalidArgument, w.isNot("options.mode is ", m.Options.Mode, "skip, kill or killnowait"))
			return
		}
	}
	was, what := w.caller.Cancel(dealer.Slot(slot), m.Request, mode)
	switch what {
	case dealer.CancelNow:
		w.callAnswered(&was)
		w.fail(slot, wamp.Call, was.Request, wamp.ErrCanceled, w.ofCall(&was, "", "was canceled by the caller"))
		w.cancelCallee(&was, mode)
	case dealer.CancelWait:
		w.cancelCallee(&was, mode)
	}
}

// cancelCallee tells the callee's side, in the lane of the caller's session, behind the call itself.
func (w *Worker) cancelCallee(c *dealer.Call, mode wamp.CancelMode) {
	if c.Callee == 0 { // the node itself
		return
	}
	f := &w.scratch.request
	f.Kind, f.Session, f.Call, f.Worker, f.Mode = wire.Cancel, c.Callee, c.ID, uint8(w.config.Index), mode
	if c.Node != 0 {
		w.forwardTo(c.Node, w.encode(f))
	} else if owner := IndexOf(c.Callee, w.config.Count); owner != w.config.Index {
		w.post(owner, w.encode(f))
	} else {
		w.onCancelFrame(f, 0)
	}
}

// callerGone ends the calls of a session that leaves (LEV-01).
func (w *Worker) callerGone(slot uint32) {
	w.caller.DropSession(dealer.Slot(slot), w.callbacks.callGone)
}

func (w *Worker) abandonCall(c dealer.Call) {
	w.meter.AbandonCall(c.Tag)
	if c.Kept != 0 {
		w.releaseNote(&c, 0)
	}
	w.cancelCallee(&c, wamp.KillNoWait)
}

// callTimedOut ends a call whose deadline has passed (TMO-02, TMO-03).
func (w *Worker) callTimedOut(c *dealer.Call) {
	w.stats.Failed[FailedTimeout]++
	w.breakCall(c, true, wamp.ErrTimeout, w.ofCall(c, "", w.sayNumber("timed out after ", c.Timeout/int64(time.Millisecond), " ms")))
}

// onNodeLost ends all calls between this worker and a node that cannot be reached: the callers here are told,
// the callees here interrupted. The other ends are told too, for when the node is alive and the loss is ours
// alone. Until InNodeUp calls go elsewhere where they can.
func (w *Worker) onNodeLost(node route.NodeSlot) {
	if node == 0 || int(node) >= broker.MaxNodes {
		return
	}
	w.peers.lost.Add(uint8(node))
	w.onNodePaused(node, false)
	w.caller.DropNode(uint8(node), w.callbacks.callLost)
	w.callee.DropNode(uint8(node), w.callbacks.invocationLost)
}

func (w *Worker) failLostCall(c dealer.Call) {
	w.stats.Failed[FailedNodeLost]++
	w.inquiryFailed(c.ID, wamp.ErrCanceled)
	w.callFailed(&c, FromRouter, wamp.ErrCanceled, "the callee's node is unreachable")
	w.callAnswered(&c)
	w.fail(uint32(c.Caller), wamp.Call, c.Request, wamp.ErrCanceled, w.ofCall(&c, "", "failed: the callee's node is unreachable; the call may have run"))
	w.cancelCallee(&c, wamp.KillNoWait)
}

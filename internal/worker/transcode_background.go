package worker

import (
	"slices"

	"kleeblatt/dealer"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Large payloads are converted outside the event loop. The worker routes such a message at once,
// like any other, but emits a placeholder instead of the encoded message. The placeholder and all
// later output for its receivers wait in heldOutput until the conversion is complete. Other
// sessions are not delayed.

// Conversion converts one large payload to one serializer.
type Conversion struct {
	// These three fields never change, so the worker may read them during Run.
	frame            *wire.Frame // a copy of the message, shared by all conversions of one publication
	targetSerializer wamp.Serializer
	lossPolicy       codec.LossPolicy

	result transcodedEvent // the converted payload, which Run writes and the worker reads after InPayloadConverted

	isDone         bool
	hasNoReceivers bool // all receivers of the converted payload have left
}

// Conversion returns the payload conversion that the last FxConvertPayload requested. The executor
// calls Conversion.Run, and then passes InPayloadConverted to the worker. The worker requests no
// other conversion until then.
func (w *Worker) Conversion() *Conversion { return w.transcoding.heldOutput.runningConversion }

// Run converts the payload. It may be called on any goroutine, while the worker handles other
// inputs.
func (c *Conversion) Run() { c.result = c.convert() }

func (c *Conversion) convert() (x transcodedEvent) {
	var t transcodingState
	t.payloadBuffers[c.targetSerializer] = make([]byte, 0, len(c.frame.Payload.Raw))
	x.payload, x.passthruOptions, x.err = t.transcodeFrame(c.frame, c.targetSerializer, c.lossPolicy)
	return x
}

// messagePlaceholder represents a message whose payload is being converted.
type messagePlaceholder struct {
	conversion *Conversion
	// send emits the message for the receivers that are still connected. If the message cannot be
	// sent, send may return a function that notifies other sessions of the failure. The worker
	// calls that function after it has released the held output.
	send func(conns []Conn, x *transcodedEvent) (notify func())
	// request identifies the call that a RESULT, ERROR or INVOCATION belongs to.
	request requestKey
}

// requestKey identifies a call or an invocation within the receiver's session.
type requestKey struct {
	messageType wamp.MessageType // wamp.Call or wamp.Invocation
	requestID   uint64
}

// needsBackgroundConversion reports whether the payload of f has to be transcoded for a receiver,
// and is too large to do that on the event loop.
func (w *Worker) needsBackgroundConversion(f *wire.Frame, to wamp.Serializer) bool {
	return len(f.Payload.Raw) > w.limits.InlineConversionBytes && f.Serializer != to
}

// cloneFrame copies the fields of f that its receivers get.
func cloneFrame(f *wire.Frame) *wire.Frame {
	clone := &wire.Frame{
		Kind:       f.Kind,
		Flags:      f.Flags,
		ID:         f.ID,
		Timeout:    f.Timeout,
		From:       f.From,
		Serializer: f.Serializer,
		Pass:       codec.Passthrough{N: f.Pass.N, Raw: slices.Clone(f.Pass.Raw)},
		Payload:    codec.Payload{N: f.Payload.N, Raw: slices.Clone(f.Payload.Raw)},
	}

	// Frames are reused, so a field that this kind of frame does not use may point to recycled
	// memory, and must not be copied.
	if f.Kind != wire.Reply {
		clone.URI = slices.Clone(f.URI)
	}
	clone.From.AuthID = nil
	clone.From.AuthRole = nil
	if f.Kind != wire.Reply && f.Kind != wire.Error {
		clone.Realm = slices.Clone(f.Realm)
		clone.From.AuthID = slices.Clone(f.From.AuthID)
		clone.From.AuthRole = slices.Clone(f.From.AuthRole)
	}
	return clone
}

// sendEventsAfterConversion is like sendEvents, for a payload that is transcoded in the background.
// All subscribers with the same serializer share one Conversion.
func (w *Worker) sendEventsAfterConversion(f *wire.Frame, realm *route.Realm, a *receiverGroup) {
	t := &w.transcoding
	deferred := *a
	entry := *a.entry

	if t.cachedSerializers == 0 {
		t.currentLargeEvent = largeEvent{frame: cloneFrame(f)}
	}
	if t.cachedSerializers&(1<<a.serializer) == 0 {
		t.cachedSerializers = t.cachedSerializers | 1<<a.serializer
		t.needsReset = true
		t.currentLargeEvent.conversions[a.serializer] = t.heldOutput.add(t.currentLargeEvent.frame, a.serializer,
			codec.LossUseNearest)
	}

	c := t.currentLargeEvent.conversions[a.serializer]
	kept := w.keptReceivers(a)
	w.stats.EventsDeferred += uint64(len(a.conns))

	w.emitPlaceholder(a.conns, &messagePlaceholder{conversion: c, send: func(conns []Conn, x *transcodedEvent) func() {
		deferred.entry = &entry
		deferred.conns = conns
		t.backgroundResult = x
		before := w.stats.Events
		w.sendEvents(c.frame, realm, &deferred)
		w.countEventTraffic(c.frame, realm, nil, false, w.stats.Events-before)
		t.backgroundResult = nil
		t.heldOutput.recordDroppedEvent(kept, entry.ID)
		return nil
	}})
}

// sendAfterConversion queues the background conversion of a RESULT, ERROR or INVOCATION, and emits
// a placeholder for the message. send is called with the converted payload.
func (w *Worker) sendAfterConversion(
	slot uint32,
	f *wire.Frame,
	strictness codec.LossPolicy,
	r requestKey,
	send func(f *wire.Frame, x *transcodedEvent) (notify func()),
) {
	to := &w.sessions.receivers[slot]
	c := w.transcoding.heldOutput.add(cloneFrame(f), to.serializer, strictness)
	w.emitPlaceholder([]Conn{to.conn},
		&messagePlaceholder{conversion: c, request: r, send: func(_ []Conn, x *transcodedEvent) func() {
			return send(c.frame, x)
		}})
}

// sendResultAfterConversion sends a RESULT with a large payload. A final result ends the call now,
// so it cannot time out during the conversion.
func (w *Worker) sendResultAfterConversion(c *dealer.Call, f *wire.Frame, progress bool) {
	slot := uint32(c.Caller)
	saved := *c
	w.sendAfterConversion(slot, f, codec.LossUseNearest, requestKey{wamp.Call, c.Request},
		func(_ *wire.Frame, x *transcodedEvent) func() {
			r := &w.sessions.receivers[slot]
			at := len(w.arena)
			var uri, text string
			if x.err != nil {
				uri = wamp.ErrInvalidArgument
				text = x.err.Error()
			} else {
				w.arena = codec.AppendResultWithPassthrough(w.arena, r.serializer, saved.Request, progress,
					x.passthruOptions, x.payload)
				if w.discardIfTooLarge(r, at) {
					uri = wamp.ErrPayloadSizeExceeded
					text = w.resultTooLargeText(&saved, r)
				} else {
					w.send(slot, at, true)
					return nil
				}
			}

			at = len(w.arena)
			w.arena = codec.AppendErrorText(w.arena, r.serializer, wamp.Call, saved.Request, uri, text)
			w.send(slot, at, true)
			if !progress {
				return nil
			}

			w.transcoding.heldOutput.discardFailedCallMessages(r, requestKey{wamp.Call, saved.Request}, false)
			return func() {
				if c := w.outgoingCalls.FindByID(saved.ID); c != nil {
					saved = *c
					w.tail.onCallEnd(c, uri, "a progressive result cannot be sent to the caller")
					w.closeCall(c)
					w.sendCancelToCallee(&saved, wamp.CancelKillNoWait)
				}
			}
		})

	if progress {
		w.outgoingCalls.Touch(c, w.now)
		if w.pauses.resultBackpressure.slowCallers.isCallerLagging(slot) {
			w.pauses.resultBackpressure.slowCallers.pauseCallee(c)
		}
	} else {
		w.tail.onResult(c, f)
		w.closeCall(c)
	}
}

// discardIfTooLarge removes the message at the end of the arena if it is too large for the
// receiver, and reports whether it did.
func (w *Worker) discardIfTooLarge(r *receiver, at int) bool {
	if uint64(len(w.arena)-at) <= uint64(r.maxMessageBytes) {
		return false
	}
	w.arena = w.arena[:at]
	return true
}

// sendErrorAfterConversion sends an ERROR with a large payload, for a call that is closed.
func (w *Worker) sendErrorAfterConversion(slot uint32, id uint64, f *wire.Frame) {
	w.sendAfterConversion(slot, f, codec.LossUseNearestOrNull, requestKey{wamp.Call, id},
		func(f *wire.Frame, x *transcodedEvent) func() {
			w.sendError(slot, id, f.URI, x)
			return nil
		})
}

// sendInvocationAfterConversion sends an INVOCATION with a large payload. If that fails, the callee
// gets no later chunk of the call.
func (w *Worker) sendInvocationAfterConversion(v *dealer.Invocation, f *wire.Frame) {
	slot := uint32(v.Callee)
	saved := *v
	w.sendAfterConversion(slot, f, codec.LossUseNearest, requestKey{wamp.Invocation, v.ID},
		func(f *wire.Frame, x *transcodedEvent) func() {
			r := &w.sessions.receivers[slot]
			at := len(w.arena)
			uri := wamp.ErrPayloadSizeExceeded
			text := ""
			if x.err != nil {
				uri = wamp.ErrInvalidArgument
				text = x.err.Error()
			} else {
				w.arena = codec.AppendInvocation(w.arena, r.serializer, saved.ID, saved.Registration,
					w.invocationDetails(&saved, f, x.passthruOptions), x.payload)
				if !w.discardIfTooLarge(r, at) {
					w.send(slot, at, true)
					return nil
				}
			}

			isContinuation := f.Flags&wire.FlagContinuation != 0
			w.transcoding.heldOutput.discardFailedCallMessages(r, requestKey{wamp.Invocation, saved.ID},
				!isContinuation)
			return func() {
				switch v := w.openInvocations.Find(saved.Callee, saved.ID); {
				case v == nil || v.Origin != saved.Origin:
					return
				case v.Abandoned:
					// The callee has seen neither the first chunk nor an INTERRUPT, so it will not
					// respond.
					if !isContinuation {
						w.openInvocations.Close(v)
					}
				case isContinuation:
					w.abortInvocation(v, uri, text)
				default:
					w.openInvocations.Close(v)
					w.sendCallerErrorText(&saved.Origin, slot, uri, text)
				}
			}
		})
}

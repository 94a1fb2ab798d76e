package dealer

import (
	"kleeblatt/dealer/inflight"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// sendResultAfterConversion sends a RESULT with a large payload. A final result ends the call now,
// so it cannot time out during the conversion.
func (d *Dealer) sendResultAfterConversion(c *inflight.Call, f *wire.Frame, progress bool) {
	slot := uint32(c.Caller)
	saved := *c
	d.core.SendAfterConversion(slot, f, codec.LossUseNearest,
		session.RequestKey{MessageType: wamp.Call, RequestID: c.Request},
		func(_ *wire.Frame, x *session.TranscodedEvent) func() {
			r := &d.core.Sessions.Receivers[slot]
			at := len(d.core.Arena)
			var uri, text string
			if x.Err != nil {
				uri = wamp.ErrInvalidArgument
				text = x.Err.Error()
			} else {
				d.core.Arena = codec.AppendResultWithPassthrough(d.core.Arena, r.Serializer, saved.Request, progress,
					x.PassthruOptions, x.Payload)
				if d.core.DiscardIfTooLarge(r, at) {
					uri = wamp.ErrPayloadSizeExceeded
					text = d.resultTooLargeText(&saved, r)
				} else {
					d.core.Send(slot, at, true)
					return nil
				}
			}

			at = len(d.core.Arena)
			d.core.Arena = codec.AppendErrorText(d.core.Arena, r.Serializer, wamp.Call, saved.Request, uri, text)
			d.core.Send(slot, at, true)
			if !progress {
				return nil
			}

			d.core.Transcoding.HeldOutput.DiscardFailedCallMessages(r,
				session.RequestKey{MessageType: wamp.Call, RequestID: saved.Request}, false)
			return func() {
				if c := d.outgoingCalls.FindByID(saved.ID); c != nil {
					saved = *c
					d.core.Tail.OnCallEnd(c.ID, uri, "a progressive result cannot be sent to the caller")
					d.closeCall(c)
					d.sendCancelToCallee(&saved, wamp.CancelKillNoWait)
				}
			}
		})

	if progress {
		d.outgoingCalls.Touch(c, d.core.Now)
		if d.resultBackpressure.slowCallers.isCallerLagging(slot) {
			d.resultBackpressure.slowCallers.pauseCallee(c)
		}
	} else {
		d.core.Tail.OnResult(c.ID, f)
		d.closeCall(c)
	}
}

// sendErrorAfterConversion sends an ERROR with a large payload, for a call that is closed.
func (d *Dealer) sendErrorAfterConversion(slot uint32, id uint64, f *wire.Frame) {
	d.core.SendAfterConversion(slot, f, codec.LossUseNearestOrNull,
		session.RequestKey{MessageType: wamp.Call, RequestID: id},
		func(f *wire.Frame, x *session.TranscodedEvent) func() {
			d.sendError(slot, id, f.URI, x)
			return nil
		})
}

// sendInvocationAfterConversion sends an INVOCATION with a large payload. If that fails, the callee
// gets no later chunk of the call.
func (d *Dealer) sendInvocationAfterConversion(v *inflight.Invocation, f *wire.Frame) {
	slot := uint32(v.Callee)
	saved := *v
	d.core.SendAfterConversion(slot, f, codec.LossUseNearest,
		session.RequestKey{MessageType: wamp.Invocation, RequestID: v.ID},
		func(f *wire.Frame, x *session.TranscodedEvent) func() {
			r := &d.core.Sessions.Receivers[slot]
			at := len(d.core.Arena)
			uri := wamp.ErrPayloadSizeExceeded
			text := ""
			if x.Err != nil {
				uri = wamp.ErrInvalidArgument
				text = x.Err.Error()
			} else {
				d.core.Arena = codec.AppendInvocation(d.core.Arena, r.Serializer, saved.ID, saved.Registration,
					d.invocationDetails(&saved, f, x.PassthruOptions), x.Payload)
				if !d.core.DiscardIfTooLarge(r, at) {
					d.core.Send(slot, at, true)
					return nil
				}
			}

			isContinuation := f.Flags&wire.FlagContinuation != 0
			d.core.Transcoding.HeldOutput.DiscardFailedCallMessages(r,
				session.RequestKey{MessageType: wamp.Invocation, RequestID: saved.ID},
				!isContinuation)
			return func() {
				switch v := d.openInvocations.Find(saved.Callee, saved.ID); {
				case v == nil || v.Origin != saved.Origin:
					return
				case v.Abandoned:
					// The callee has seen neither the first chunk nor an INTERRUPT, so it will not
					// respond.
					if !isContinuation {
						d.openInvocations.Close(v)
					}
				case isContinuation:
					d.abortInvocation(v, uri, text)
				default:
					d.openInvocations.Close(v)
					d.sendCallerErrorText(&saved.Origin, slot, uri, text)
				}
			}
		})
}

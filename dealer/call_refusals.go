package dealer

import (
	"kleeblatt/dealer/inflight"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// RefuseCall fails a new call, or the progressive call that m continues.
func (d *Dealer) RefuseCall(slot uint32, m *codec.Message, uri, text string) {
	if c := d.outgoingCalls.Find(inflight.Slot(slot), m.Request); c != nil && c.Progressive {
		d.abortCall(c, true, uri, text)
		return
	} else if c != nil {
		d.core.AbortForViolation(slot, "the request id is in use by a pending call")
		return
	}

	if d.HandleAsChunk(slot, m) || !d.core.CheckRequestID(slot, m) {
		return
	}

	if s := &d.core.Sessions.BySlot[slot]; m.Options.Has&codec.OptProgress != 0 && m.Options.Progress {
		// Record the request id, so that later chunks of the refused call are dropped.
		s.LastProgressiveCallID = max(s.LastProgressiveCallID, m.Request)
	}

	d.core.Tail.OnRefusal(slot, m.Type, m.URI, uri, text)
	d.core.FailRequest(slot, wamp.Call, m.Request, uri, text)
}

// RefuseResult fails the call to which the YIELD m responds.
func (d *Dealer) RefuseResult(slot uint32, m *codec.Message, uri, text string) {
	if v := d.invocationOf(slot, m); v != nil {
		d.refuseYield(v, slot, m, uri, text)
	}
}

// refuseYield ends a call whose result cannot be passed to its caller, and sends an ERROR to both
// sides (PPT-05, A-32). The callee always gets the given text. The caller gets it only for
// wamp.error.invalid_argument, and the default text otherwise.
func (d *Dealer) refuseYield(v *inflight.Invocation, slot uint32, m *codec.Message, uri, text string) {
	d.core.FailRequest(slot, wamp.Yield, m.Request, uri, text)
	if uri != wamp.ErrInvalidArgument {
		text = ""
	}

	// After a progressive result, the handler is still running and must keep its place.
	if m.Options.Progress && v.RespondsLate {
		d.abortInvocation(v, uri, text)
		return
	}

	from := v.Origin
	d.openInvocations.Close(v)
	d.sendCallerErrorText(&from, slot, uri, text)
}

// FailInvocationsExcept ends the invocations of a closed session, except those with the given ids.
func (d *Dealer) FailInvocationsExcept(slot uint32, hasResponse map[uint64]bool) {
	var unanswered []inflight.Invocation
	d.openInvocations.EachOfSession(inflight.Slot(slot), func(v *inflight.Invocation) bool {
		if !hasResponse[v.ID] {
			unanswered = append(unanswered, *v)
		}
		return true
	})

	for _, v := range unanswered {
		// The end of one call can end another, such as that of an authorizer.
		if open := d.openInvocations.Find(v.Callee, v.ID); open != nil {
			d.openInvocations.Close(open)
			d.failInvocation(v)
		}
	}
}

package worker

import (
	"kleeblatt/dealer"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// With call rerouting (advanced/rpc_call_rerouting.md), a callee that announced call_reroute may
// respond to an invocation with wamp.error.unavailable. The callee's worker then sends the whole
// call back to the caller's worker, which routes it to the next callee according to the invocation
// policy. Only the callee's worker stores the payload for this purpose.

// maxReroutablePayloadBytes is the largest payload that is stored for rerouting. A larger call
// fails if its first callee is unavailable. Calls that a busy callee's worker refuses are returned
// at once, and need no storage.
const maxReroutablePayloadBytes = 256 << 10

// storeForReroute stores the call's frame with its invocation. frame is the encoding of f, or nil
// if the caller is on this worker.
func (w *Worker) storeForReroute(v *dealer.Invocation, f *wire.Frame, frame []byte) {
	if len(f.Payload.Raw) > maxReroutablePayloadBytes {
		return
	}

	if frame == nil {
		at := len(w.arena)
		frame = w.encodeFrame(f)
		w.arena = w.arena[:at]
	}

	if w.openInvocations.NoteBytes()+len(frame) <= maxUnchargedRerouteBytes ||
		w.chargeFrameForReroute(v, f, len(frame)) {
		w.openInvocations.Note(v, frame)
	}
}

// returnForReroute ends an invocation whose callee is unavailable, and returns the call to the
// caller's worker.
func (w *Worker) returnForReroute(v *dealer.Invocation, slot uint32) {
	from := v.Origin
	at := len(w.arena)
	w.arena = append(w.arena, w.openInvocations.Noted(v)...)
	call := w.arena[at:len(w.arena):len(w.arena)]
	w.openInvocations.Close(v)

	if len(call) == 0 {
		w.sendCallerErrorText(&from, slot, wamp.ErrNoAvailableCallee,
			"the callee is unavailable, and the call could not be rerouted because it is "+
				"larger than 256 KiB or its user has too many calls in flight (stored call data); try again later")
		return
	}

	w.stats.Rerouted++
	r := &w.scratch.replyFrame
	r.Kind = wire.RefuseCall
	r.Session = from.Caller
	r.Call = from.Call
	r.Level = wire.RefusedUnavailable
	r.Rest = call

	w.sendToCaller(&from, slot, r)
}

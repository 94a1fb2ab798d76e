package dealer

import (
	"kleeblatt/dealer/inflight"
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
func (d *Dealer) storeForReroute(v *inflight.Invocation, f *wire.Frame, frame []byte) {
	if len(f.Payload.Raw) > maxReroutablePayloadBytes {
		return
	}

	if frame == nil {
		at := len(d.core.Arena)
		frame = d.core.EncodeFrame(f)
		d.core.Arena = d.core.Arena[:at]
	}

	if d.openInvocations.NoteBytes()+len(frame) <= maxUnchargedRerouteBytes ||
		d.chargeFrameForReroute(v, f, len(frame)) {
		d.openInvocations.Note(v, frame)
	}
}

// returnForReroute ends an invocation whose callee is unavailable, and returns the call to the
// caller's worker.
func (d *Dealer) returnForReroute(v *inflight.Invocation, slot uint32) {
	from := v.Origin
	at := len(d.core.Arena)
	d.core.Arena = append(d.core.Arena, d.openInvocations.Noted(v)...)
	call := d.core.Arena[at:len(d.core.Arena):len(d.core.Arena)]
	d.openInvocations.Close(v)

	if len(call) == 0 {
		d.sendCallerErrorText(&from, slot, wamp.ErrNoAvailableCallee,
			"the callee is unavailable, and the call could not be rerouted because it is "+
				"larger than 256 KiB or its user has too many calls in flight (stored call data); try again later")
		return
	}

	d.core.Stats.Rerouted++
	r := &d.core.Scratch.ReplyFrame
	r.Kind = wire.RefuseCall
	r.Session = from.Caller
	r.Call = from.Call
	r.Level = wire.RefusedUnavailable
	r.Rest = call

	d.sendToCaller(&from, slot, r)
}

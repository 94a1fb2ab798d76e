package dealer

import (
	"bytes"
	"encoding/binary"

	"kleeblatt/dealer/inflight"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/crossing"
	"kleeblatt/internal/session/hook"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A progressive call (advanced/rpc_progressive_call_invocations.md) consists of several CALL
// messages, called chunks, with one request id. The options of the first chunk apply to all, so the
// caller's worker stores the first frame, without its payload, in the call's note: a byte buffer
// that package dealer stores with the call (dealer.Calls.Note). All chunks go to one callee, in
// order. The call can still be rerouted until the callee's worker has accepted the first chunk
// (wire.AcceptProgressiveCall). Until then, later chunks wait in the note and the caller is paused.
//
//	note: length | Invoke frame without payload | waiting chunks: length | moreChunksFollow, Payload.N | payload
//
// The caller learns of a call's end with some delay, and the chunks that it sends until then are
// dropped. To recognize them, the worker records the highest request id of a session's progressive
// calls, and never treats an id up to that one as a new call.

const (
	lengthPrefixBytes = 4
	chunkHeaderBytes  = lengthPrefixBytes + 2
	// maxProgressiveCallHeaderBytes limits the size of a progressive call's first frame without its
	// payload, which consists mainly of the URI and the passthru options.
	maxProgressiveCallHeaderBytes = 16 << 10
	// maxCallDataBytesPerSession limits the call data that is stored for one session. Above it, the
	// session cannot start more progressive calls. It allows a few hundred calls of usual size.
	// Queued chunks count too, but there are few of them, because the session is paused while they
	// wait.
	maxCallDataBytesPerSession = 256 << 10
)

// HandleAsChunk handles a CALL whose request id the session has used before, as a later chunk of a
// progressive call (PCI-05 to PCI-08). It returns false if the CALL starts a new call.
// HandleAsChunk must not be called when a first chunk is dispatched a second time after an
// authorizer's response, because that chunk would be mistaken for a later one.
func (d *Dealer) HandleAsChunk(slot uint32, m *codec.Message) bool {
	s := &d.core.Sessions.BySlot[slot]
	lastID := s.LastProgressiveCallID
	if s.Realm.Strict && s.WAMPRoles.CallerFeatures&wamp.FeatureProgressiveCallInvocations != 0 {
		lastID = s.LastRequestID
	}

	if m.Request == 0 || m.Request > lastID {
		return false
	}

	c := d.outgoingCalls.Find(inflight.Slot(slot), m.Request)
	switch {
	case c == nil:
		d.core.Stats.ProgressLate++
	case !c.Progressive:
		d.core.AbortForViolation(slot, "the request id is in use by a pending call")
	default:
		d.continueProgressiveCall(c, m)
	}
	return true
}

// continueProgressiveCall sends the next chunk of a progressive call to the callee that received
// the first chunk. It ignores all options of the chunk except options.progress (PCI-09).
func (d *Dealer) continueProgressiveCall(c *inflight.Call, m *codec.Message) {
	f := &d.core.Scratch.RequestFrame
	if f.Parse(storedFrameOf(d.outgoingCalls.Noted(c))) != nil {
		panic("worker: a progressive call without a head")
	}

	if !bytes.Equal(f.URI, m.URI) {
		d.core.Stats.ProgressLate++ // the chunk belongs to another call (PCI-06)
		return
	}
	if d.core.HasHooks && !d.runProgressiveCallHooks(c, m) {
		return
	}

	moreChunksFollow := m.Options.Has&codec.OptProgress != 0 && m.Options.Progress
	c.Progressive = moreChunksFollow
	if c.Offered {
		d.queueChunk(c, moreChunksFollow, m.Payload)
		return
	}
	d.sendChunk(c, f, moreChunksFollow, m.Payload)
}

// beginProgressiveCall stores the first frame of a progressive call without its payload, for use
// with all later chunks. It returns false if there is no capacity for the frame.
func (d *Dealer) beginProgressiveCall(c *inflight.Call, f *wire.Frame) bool {
	c.Progressive = true

	payload := f.Payload
	f.Payload = codec.Payload{}
	at := len(d.core.Arena)
	d.core.Arena = append(d.core.Arena, 0, 0, 0, 0)
	d.core.Arena = wire.AppendFrame(d.core.Arena, f)
	f.Payload = payload
	head := d.core.Arena[at:]
	d.core.Arena = d.core.Arena[:at]

	if len(head) > maxProgressiveCallHeaderBytes ||
		d.core.Sessions.BySlot[c.Caller].ProgressiveCallBytes > maxCallDataBytesPerSession {
		return false
	}

	binary.LittleEndian.PutUint32(head, uint32(len(head)-lengthPrefixBytes))
	return d.storeCallData(c, head)
}

// storeCallData appends b to the data that the dealer stores with a call, and charges it to the
// pool of progressive calls. It returns false if b does not fit. releaseCallData releases the
// charge.
func (d *Dealer) storeCallData(c *inflight.Call, b []byte) bool {
	pool := &d.callData.progressiveCallPool
	owner := d.core.Sessions.BySlot[c.Caller].PoolOwner()
	if !d.chargeCallData(pool, owner, len(b)) {
		return false
	}
	if !d.outgoingCalls.Note(c, b) {
		pool.Release(owner, int64(len(b)))
		return false
	}

	c.Kept += uint32(len(b))
	d.core.Sessions.BySlot[c.Caller].ProgressiveCallBytes += uint32(len(b))
	return true
}

// releaseCallData reduces the charge for a call's stored data to remaining bytes, and resumes the
// caller if the call has paused it. It is called when the call ends, or when its queued chunks are
// sent.
func (d *Dealer) releaseCallData(c *inflight.Call, remaining uint32) {
	if c.Kept != remaining {
		d.reduceCallDataCharge(c, remaining)
	}
	if c.Waits {
		c.Waits = false
		d.core.UnpauseSession(uint32(c.Caller), 1)
	}
}

// reduceCallDataCharge reduces the charge for a call's stored data to remaining bytes.
func (d *Dealer) reduceCallDataCharge(c *inflight.Call, remaining uint32) {
	s := &d.core.Sessions.BySlot[c.Caller]
	d.callData.progressiveCallPool.Release(s.PoolOwner(), int64(c.Kept-remaining))
	s.ProgressiveCallBytes -= c.Kept - remaining
	c.Kept = remaining
}

func storedFrameOf(storedCallData []byte) []byte {
	return storedCallData[lengthPrefixBytes : lengthPrefixBytes+binary.LittleEndian.Uint32(storedCallData)]
}

// queueChunk stores a chunk until a callee has accepted the call, and pauses the caller.
func (d *Dealer) queueChunk(c *inflight.Call, moreChunksFollow bool, p codec.Payload) {
	var head [chunkHeaderBytes]byte
	binary.LittleEndian.PutUint32(head[:], uint32(len(p.Raw)))
	if moreChunksFollow {
		head[lengthPrefixBytes] = 1
	}
	head[lengthPrefixBytes+1] = p.N

	if !d.storeCallData(c, head[:]) || !d.storeCallData(c, p.Raw) {
		d.abortCall(c, true, wamp.ErrUnavailable,
			"too many chunks of progressive calls are waiting for callees (stored call data); send them more slowly")
		return
	}

	if !c.Waits {
		c.Waits = true
		d.core.PauseSession(uint32(c.Caller), crossing.Chunks)
	}
}

// sendQueuedChunks sends the waiting chunks of a call whose first chunk a callee has accepted.
func (d *Dealer) sendQueuedChunks(id uint64) {
	c := d.outgoingCalls.FindByID(id)
	if c == nil || !c.Offered {
		return
	}

	c.Offered = false
	storedCallData := d.outgoingCalls.Noted(c)
	head := storedFrameOf(storedCallData)
	d.releaseCallData(c, uint32(lengthPrefixBytes+len(head)))

	f := &d.core.Scratch.RequestFrame
	for rest := storedCallData[lengthPrefixBytes+len(head):]; len(rest) > 0; {
		n := int(binary.LittleEndian.Uint32(rest))
		p := codec.Payload{N: rest[lengthPrefixBytes+1], Raw: rest[chunkHeaderBytes : chunkHeaderBytes+n]}
		if f.Parse(head) != nil {
			panic("worker: a progressive call without a head")
		}

		d.sendChunk(c, f, rest[lengthPrefixBytes] != 0, p)
		c = d.outgoingCalls.FindByID(id)
		if c == nil {
			return // sending the chunk has failed the call
		}

		rest = rest[chunkHeaderBytes+n:]
	}

	d.outgoingCalls.Forget(c, lengthPrefixBytes+len(head))
}

// sendChunk sends a later chunk to the callee. That may end the call, so c must not be used
// afterwards.
func (d *Dealer) sendChunk(c *inflight.Call, f *wire.Frame, moreChunksFollow bool, p codec.Payload) {
	f.Flags = f.Flags&^wire.FlagMoreChunks | wire.FlagContinuation
	if moreChunksFollow {
		f.Flags |= wire.FlagMoreChunks
	}
	f.Session = c.Callee
	f.ID = c.Registration
	f.Payload = p
	c.Continued = true

	if d.ownsCallee(c) {
		d.sendChunkInvocation(f, 0)
	} else {
		d.forwardToCallee(c, f)
	}
}

// onAcceptFrame continues a progressive call that the callee's worker has accepted.
func (d *Dealer) onAcceptFrame(f *wire.Frame, node route.NodeSlot) {
	if c := d.pendingCallOf(f, node); c != nil {
		d.sendQueuedChunks(c.ID)
	}
}

// sendChunkInvocation sends a later chunk of a progressive call to the callee, with the invocation
// id and details of the first chunk. It drops the chunk if the invocation has ended, which the
// caller may not know yet.
func (d *Dealer) sendChunkInvocation(f *wire.Frame, node route.NodeSlot) {
	v := d.openInvocations.FindByOrigin(uint8(node), f.Worker, f.Call)
	if v == nil || !v.Progressive || v.Interrupted {
		d.core.Stats.ProgressLate++
		return
	}

	v.Progressive = f.Flags&wire.FlagMoreChunks != 0
	slot := uint32(v.Callee)
	uri, reason := d.sendInvocation(v, f)
	if uri == "" {
		if d.core.Sessions.Receivers[slot].Flags != 0 {
			d.core.ApplyBackpressure(slot, f, d.senderSlot(f, node), node)
		}
		return
	}
	d.abortInvocation(v, uri, reason)
}

// abortInvocation interrupts the callee and sends an error to the caller.
func (d *Dealer) abortInvocation(v *inflight.Invocation, uri, reason string) {
	slot := uint32(v.Callee)
	canInterrupt := supportsCallCanceling(&d.core.Sessions.BySlot[slot])
	saved, action := d.openInvocations.Cancel(v, wamp.CancelKillNoWait, canInterrupt)
	if action == inflight.Interrupt {
		d.sendInterrupt(slot, saved.ID, wamp.CancelKillNoWait)
	}
	d.sendCallerErrorText(&saved.Origin, slot, uri, reason)
}

// runProgressiveCallHooks runs the hooks on a later CALL of a progressive call and reports whether
// to route it. If it returns false, it has already ended the call for both the caller and the
// callee.
func (d *Dealer) runProgressiveCallHooks(c *inflight.Call, m *codec.Message) bool {
	outcome, uri, text := d.host.RunHooks(uint32(c.Caller), hook.Call, m.URI, m.Dict, &m.Payload)
	switch outcome {
	case session.HookRefused:
		d.abortCall(c, true, uri, text)
	case session.HookDropped:
		d.abortCall(c, true, wamp.ErrNoSuchProcedure, "")
	}
	return outcome == session.HookPassed
}

package worker

import (
	"bytes"
	"encoding/binary"

	"kleeblatt/dealer"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session/crossing"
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

// handleAsChunk handles a CALL whose request id the session has used before, as a later chunk of a
// progressive call (PCI-05 to PCI-08). It returns false if the CALL starts a new call.
// handleAsChunk must not be called when a first chunk is dispatched a second time after an
// authorizer's response, because that chunk would be mistaken for a later one.
func (w *Worker) handleAsChunk(slot uint32, m *codec.Message) bool {
	s := &w.sessions.sessions[slot]
	lastID := s.lastProgressiveCallID
	if s.realm.Strict && s.wampRoles.CallerFeatures&wamp.FeatureProgressiveCallInvocations != 0 {
		lastID = s.lastRequestID
	}

	if m.Request == 0 || m.Request > lastID {
		return false
	}

	c := w.outgoingCalls.Find(dealer.Slot(slot), m.Request)
	switch {
	case c == nil:
		w.stats.ProgressLate++
	case !c.Progressive:
		w.abortForViolation(slot, "the request id is in use by a pending call")
	default:
		w.continueProgressiveCall(c, m)
	}
	return true
}

// continueProgressiveCall sends the next chunk of a progressive call to the callee that received
// the first chunk. It ignores all options of the chunk except options.progress (PCI-09).
func (w *Worker) continueProgressiveCall(c *dealer.Call, m *codec.Message) {
	f := &w.scratch.requestFrame
	if f.Parse(storedFrameOf(w.outgoingCalls.Noted(c))) != nil {
		panic("worker: a progressive call without a head")
	}

	if !bytes.Equal(f.URI, m.URI) {
		w.stats.ProgressLate++ // the chunk belongs to another call (PCI-06)
		return
	}
	if w.hooks.installedHooks != nil && !w.runProgressiveCallHooks(c, m) {
		return
	}

	moreChunksFollow := m.Options.Has&codec.OptProgress != 0 && m.Options.Progress
	c.Progressive = moreChunksFollow
	if c.Offered {
		w.queueChunk(c, moreChunksFollow, m.Payload)
		return
	}
	w.sendChunk(c, f, moreChunksFollow, m.Payload)
}

// beginProgressiveCall stores the first frame of a progressive call without its payload, for use
// with all later chunks. It returns false if there is no capacity for the frame.
func (w *Worker) beginProgressiveCall(c *dealer.Call, f *wire.Frame) bool {
	c.Progressive = true

	payload := f.Payload
	f.Payload = codec.Payload{}
	at := len(w.arena)
	w.arena = append(w.arena, 0, 0, 0, 0)
	w.arena = wire.AppendFrame(w.arena, f)
	f.Payload = payload
	head := w.arena[at:]
	w.arena = w.arena[:at]

	if len(head) > maxProgressiveCallHeaderBytes ||
		w.sessions.sessions[c.Caller].progressiveCallBytes > maxCallDataBytesPerSession {
		return false
	}

	binary.LittleEndian.PutUint32(head, uint32(len(head)-lengthPrefixBytes))
	return w.storeCallData(c, head)
}

// storeCallData appends b to the data that the dealer stores with a call, and charges it to the
// pool of progressive calls. It returns false if b does not fit. releaseCallData releases the
// charge.
func (w *Worker) storeCallData(c *dealer.Call, b []byte) bool {
	pool := &w.callData.progressiveCallPool
	owner := w.sessions.sessions[c.Caller].poolOwner()
	if !w.chargeCallData(pool, owner, len(b)) {
		return false
	}
	if !w.outgoingCalls.Note(c, b) {
		pool.Release(owner, int64(len(b)))
		return false
	}

	c.Kept += uint32(len(b))
	w.sessions.sessions[c.Caller].progressiveCallBytes += uint32(len(b))
	return true
}

// releaseCallData reduces the charge for a call's stored data to remaining bytes, and resumes the
// caller if the call has paused it. It is called when the call ends, or when its queued chunks are
// sent.
func (w *Worker) releaseCallData(c *dealer.Call, remaining uint32) {
	if c.Kept != remaining {
		w.reduceCallDataCharge(c, remaining)
	}
	if c.Waits {
		c.Waits = false
		w.unpauseSession(uint32(c.Caller), 1)
	}
}

// reduceCallDataCharge reduces the charge for a call's stored data to remaining bytes.
func (w *Worker) reduceCallDataCharge(c *dealer.Call, remaining uint32) {
	s := &w.sessions.sessions[c.Caller]
	w.callData.progressiveCallPool.Release(s.poolOwner(), int64(c.Kept-remaining))
	s.progressiveCallBytes -= c.Kept - remaining
	c.Kept = remaining
}

func storedFrameOf(storedCallData []byte) []byte {
	return storedCallData[lengthPrefixBytes : lengthPrefixBytes+binary.LittleEndian.Uint32(storedCallData)]
}

// queueChunk stores a chunk until a callee has accepted the call, and pauses the caller.
func (w *Worker) queueChunk(c *dealer.Call, moreChunksFollow bool, p codec.Payload) {
	var head [chunkHeaderBytes]byte
	binary.LittleEndian.PutUint32(head[:], uint32(len(p.Raw)))
	if moreChunksFollow {
		head[lengthPrefixBytes] = 1
	}
	head[lengthPrefixBytes+1] = p.N

	if !w.storeCallData(c, head[:]) || !w.storeCallData(c, p.Raw) {
		w.abortCall(c, true, wamp.ErrUnavailable,
			"too many chunks of progressive calls are waiting for callees (stored call data); send them more slowly")
		return
	}

	if !c.Waits {
		c.Waits = true
		w.pauseSession(uint32(c.Caller), crossing.Chunks)
	}
}

// sendQueuedChunks sends the waiting chunks of a call whose first chunk a callee has accepted.
func (w *Worker) sendQueuedChunks(id uint64) {
	c := w.outgoingCalls.FindByID(id)
	if c == nil || !c.Offered {
		return
	}

	c.Offered = false
	storedCallData := w.outgoingCalls.Noted(c)
	head := storedFrameOf(storedCallData)
	w.releaseCallData(c, uint32(lengthPrefixBytes+len(head)))

	f := &w.scratch.requestFrame
	for rest := storedCallData[lengthPrefixBytes+len(head):]; len(rest) > 0; {
		n := int(binary.LittleEndian.Uint32(rest))
		p := codec.Payload{N: rest[lengthPrefixBytes+1], Raw: rest[chunkHeaderBytes : chunkHeaderBytes+n]}
		if f.Parse(head) != nil {
			panic("worker: a progressive call without a head")
		}

		w.sendChunk(c, f, rest[lengthPrefixBytes] != 0, p)
		c = w.outgoingCalls.FindByID(id)
		if c == nil {
			return // sending the chunk has failed the call
		}

		rest = rest[chunkHeaderBytes+n:]
	}

	w.outgoingCalls.Forget(c, lengthPrefixBytes+len(head))
}

// sendChunk sends a later chunk to the callee. That may end the call, so c must not be used
// afterwards.
func (w *Worker) sendChunk(c *dealer.Call, f *wire.Frame, moreChunksFollow bool, p codec.Payload) {
	f.Flags = f.Flags&^wire.FlagMoreChunks | wire.FlagContinuation
	if moreChunksFollow {
		f.Flags |= wire.FlagMoreChunks
	}
	f.Session = c.Callee
	f.ID = c.Registration
	f.Payload = p
	c.Continued = true

	if w.config.ownsCallee(c) {
		w.sendChunkInvocation(f, 0)
	} else {
		w.forwardToCallee(c, f)
	}
}

// onAcceptFrame continues a progressive call that the callee's worker has accepted.
func (w *Worker) onAcceptFrame(f *wire.Frame, node route.NodeSlot) {
	if c := w.pendingCallOf(f, node); c != nil {
		w.sendQueuedChunks(c.ID)
	}
}

// sendChunkInvocation sends a later chunk of a progressive call to the callee, with the invocation
// id and details of the first chunk. It drops the chunk if the invocation has ended, which the
// caller may not know yet.
func (w *Worker) sendChunkInvocation(f *wire.Frame, node route.NodeSlot) {
	v := w.openInvocations.FindByOrigin(uint8(node), f.Worker, f.Call)
	if v == nil || !v.Progressive || v.Interrupted {
		w.stats.ProgressLate++
		return
	}

	v.Progressive = f.Flags&wire.FlagMoreChunks != 0
	slot := uint32(v.Callee)
	uri, reason := w.sendInvocation(v, f)
	if uri == "" {
		if w.sessions.receivers[slot].flags != 0 {
			w.applyBackpressure(slot, f, w.senderSlot(f, node), node)
		}
		return
	}
	w.abortInvocation(v, uri, reason)
}

// abortInvocation interrupts the callee and sends an error to the caller.
func (w *Worker) abortInvocation(v *dealer.Invocation, uri, reason string) {
	slot := uint32(v.Callee)
	canInterrupt := w.sessions.sessions[slot].supportsCallCanceling()
	saved, action := w.openInvocations.Cancel(v, wamp.CancelKillNoWait, canInterrupt)
	if action == dealer.Interrupt {
		w.sendInterrupt(slot, saved.ID, wamp.CancelKillNoWait)
	}
	w.sendCallerErrorText(&saved.Origin, slot, uri, reason)
}

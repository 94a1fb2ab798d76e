package worker

import (
	"maps"
	"math"
	"slices"
	"strings"

	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session/crossing"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const (
	// maxHeldOutputBytes limits the payloads and messages that wait behind a worker's oldest
	// background payload conversion. Above the limit, the worker runs that conversion on its event
	// loop, which slows down all senders. Limits.HeldBytes may be lower.
	maxHeldOutputBytes = 64 << 20
	// heldBytesPauseThreshold is how many bytes of output may be held for one receiver before its
	// senders are paused. Worker.heldOutputPauseThreshold uses a lower value if the outbox is
	// small, because all held output enters the outbox at once.
	heldBytesPauseThreshold = 1 << 20
	// heldEffectOverheadBytes is the approximate memory of a held effect without its message and
	// connections.
	heldEffectOverheadBytes = 256
)

// fxPlaceholder is the effect that represents a message whose payload is being transcoded. It never
// leaves the worker. Effect.Conns lists the receivers, and Effect.N is an index into
// heldOutput.placeholders.
const fxPlaceholder EffectKind = math.MaxUint8

// heldOutput is the output that waits for background payload conversions. Conversions complete in
// the order in which they were added, so a receiver gets large messages no faster than if the event
// loop converted them.
type heldOutput struct {
	conversions []*Conversion // the payload conversions that have not completed, oldest first
	// the conversion that FxConvertPayload has requested, until InPayloadConverted arrives
	runningConversion *Conversion
	effects           []heldEffect       // the held effects, in the order in which they were emitted
	bytesByConn       map[Conn]heldBytes // the size of the output that is held for each connection
	bytes             int                // the size of the held effects, without the payloads being converted

	// These fields are valid only during the current step.
	placeholders   []*messagePlaceholder
	completeAllNow bool // all payload conversions have to complete in this step
	connOverLimit  Conn // a receiver with so much held output that its senders have to pause; 0 if none

	// These fields record the receivers that could not be sent an event whose conversion has just
	// completed. See transcode_heldgaps.go.
	connsThatMissedEvent []Conn
	droppedEvents        map[Conn]droppedEvent
}

// heldEffect is an effect that waits behind a payload conversion. It owns its memory, and always
// lists its connections in Conns.
type heldEffect struct {
	Effect
	placeholder   *messagePlaceholder
	sharedPayload *sharedPayload // the shared payload, stored here because Effect.Token is valid for only one step
}

// heldBytes is the size of the output that waits for one receiver.
type heldBytes struct {
	payloadBytes int // the bytes of payloads that have yet to be converted
	messageBytes int // the bytes of encoded messages that wait behind those payloads
}

// heldOutputReceiverKey returns the key that identifies a pause of senders because too much of a
// session's output waits for payload conversions.
func heldOutputReceiverKey(slot uint32) receiverKey { return 1<<30 | receiverKey(slot) }

// hasOutputFor reports whether any output is held for a connection.
func (h *heldOutput) hasOutputFor(c Conn) bool {
	_, ok := h.bytesByConn[c]
	return ok
}

// add queues the conversion of a frame's payload to another serializer.
func (h *heldOutput) add(f *wire.Frame, to wamp.Serializer, strictness codec.LossPolicy) *Conversion {
	c := &Conversion{frame: f, targetSerializer: to, lossPolicy: strictness}
	h.conversions = append(h.conversions, c)
	return c
}

// exceedsBytes reports whether more than limit bytes wait behind the oldest payload conversion.
func (h *heldOutput) exceedsBytes(limit int) bool {
	bytes := h.bytes
	for _, c := range h.conversions[1:] {
		bytes += len(c.frame.Payload.Raw)
	}
	return bytes > limit
}

func (w *Worker) emitPlaceholder(conns []Conn, p *messagePlaceholder) {
	h := &w.transcoding.heldOutput
	w.emitEffect(Effect{Kind: fxPlaceholder, Conns: conns, N: int64(len(h.placeholders))})
	h.placeholders = append(h.placeholders, p)
	w.transcoding.inspectArenaThreshold = -1
}

// heldOutputPauseThreshold returns how many bytes of unconverted payloads, or of messages behind
// them, may be held for a receiver before its senders are paused.
func (w *Worker) heldOutputPauseThreshold() int {
	if w.config.OutboxBytes > 0 {
		return min(heldBytesPauseThreshold, w.config.OutboxBytes/8)
	}
	return heldBytesPauseThreshold
}

// isHeldOutputOverLimit reports whether a session's held output exceeds heldOutputPauseThreshold.
func (w *Worker) isHeldOutputOverLimit(slot uint32) bool {
	b := w.transcoding.heldOutput.bytesByConn[w.sessions.receivers[slot].conn]
	return max(b.payloadBytes, b.messageBytes) > w.heldOutputPauseThreshold()
}

// dropHeldOutput drops the output that waits for a connection that is closed or reset.
func (w *Worker) dropHeldOutput(c Conn) {
	if h := &w.transcoding.heldOutput; h.hasOutputFor(c) {
		delete(h.bytesByConn, c)
		if slot, ok := w.sessions.byConn.get(uint64(c)); ok {
			w.resumeSenders(heldOutputReceiverKey(slot))
		}
	}
}

func (w *Worker) onConverted() {
	if h := &w.transcoding.heldOutput; h.runningConversion != nil {
		h.runningConversion.isDone = true
		h.runningConversion = nil
	}
}

// postprocessOutput post-processes the effects of a step, which start at w.out[from]. It holds back
// the effects that must wait for a payload conversion, releases those whose conversion has
// completed, and announces large messages. Last, it applies the gates of heldResponses.
func (w *Worker) postprocessOutput(in *Input, from int) {
	h := &w.transcoding.heldOutput
	if len(h.conversions) > 0 {
		w.holdOutput(from)
		if slot, ok := w.sessions.byConn.get(uint64(h.connOverLimit)); ok && h.hasOutputFor(h.connOverLimit) {
			w.pauseInputSender(in, heldOutputReceiverKey(slot))
		}

		for len(h.conversions) > 0 {
			oldest := h.conversions[0]
			isDue := oldest.isDone || oldest.hasNoReceivers || h.completeAllNow || h.exceedsBytes(w.limits.HeldBytes)
			if !isDue {
				break
			}
			w.completeConversion()
		}

		if len(h.conversions) == 0 {
			*h = heldOutput{runningConversion: h.runningConversion}
		} else {
			h.connOverLimit = 0
			if h.runningConversion == nil {
				h.runningConversion = h.conversions[0]
				w.emitEffect(Effect{Kind: FxConvertPayload})
			}
		}
	}

	w.announceLargeMessages(from)
	if len(w.near.responses.byConn) > 0 {
		w.near.responses.filterOutput(from)
	}

	if len(h.conversions) == 0 && len(w.near.responses.byConn) == 0 {
		w.transcoding.inspectArenaThreshold = minAnnouncedMessageBytes
	}
}

// holdOutput moves the placeholders in w.out[from:], and the effects that must not overtake them,
// to the held output.
func (w *Worker) holdOutput(from int) {
	h := &w.transcoding.heldOutput
	effects := append(w.scratch.effectsCopy[:0], w.effects[from:]...)
	w.effects = w.effects[:from]

	for _, e := range effects {
		switch e.Kind {
		case fxPlaceholder:
			w.holdEffect(heldEffect{
				Effect:      Effect{Kind: e.Kind, Conns: slices.Clone(e.Conns)},
				placeholder: h.placeholders[e.N],
			})
		case FxSend, FxFanout, FxClose, FxSetCompression, FxPauseCompression:
			w.emitOrHold(e, false)
		case FxResetConnection:
			w.emitEffect(e)
			w.dropHeldOutput(e.Conn)
		default:
			w.emitEffect(e)
		}
	}

	clear(effects)
	clear(h.placeholders)
	w.scratch.effectsCopy = effects
	h.placeholders = h.placeholders[:0]
}

// emitOrHold emits an effect for those of its connections that have no output waiting for a payload
// conversion, and queues the effect for the others. bytesOutliveStep is true if the effect's bytes
// stay valid after this step, so that they need not be copied.
func (w *Worker) emitOrHold(e Effect, bytesOutliveStep bool) {
	hasHeldOutput := w.transcoding.heldOutput.hasOutputFor
	held := e
	switch {
	case e.Kind != FxFanout && hasHeldOutput(e.Conn):
		held.Conns = []Conn{e.Conn}
	case e.Kind == FxFanout && slices.ContainsFunc(e.Conns, hasHeldOutput):
		held.Conns = nil
		at := len(w.fanout.filteredConns)
		for _, c := range e.Conns {
			if hasHeldOutput(c) {
				held.Conns = append(held.Conns, c)
			} else {
				w.fanout.filteredConns = append(w.fanout.filteredConns, c)
			}
		}
		e.Conns = w.fanout.filteredConns[at:]
		if len(e.Conns) > 0 {
			w.emitEffect(e)
		}
	default:
		w.emitEffect(e)
		return
	}

	if !bytesOutliveStep {
		held.Bytes = slices.Clone(e.Bytes)
		held.Text = strings.Clone(e.Text)
	}
	w.holdEffect(heldEffect{Effect: held, sharedPayload: w.sharedPayloadOf(&held)})
}

func (w *Worker) holdEffect(e heldEffect) {
	h := &w.transcoding.heldOutput
	if h.bytesByConn == nil {
		h.bytesByConn = map[Conn]heldBytes{}
	}

	for _, c := range e.Conns {
		b := h.bytesByConn[c]
		// Unconverted payloads and encoded messages are counted separately. Otherwise one large
		// payload would pause the senders of small messages, and so delay those senders' other
		// receivers.
		bytes := &b.messageBytes
		size := len(e.Bytes) + e.sharedPayload.lenWithoutHead()
		if p := e.placeholder; p != nil {
			bytes = &b.payloadBytes
			size = len(p.conversion.frame.Payload.Raw)
			p.conversion.hasNoReceivers = false
		}

		*bytes += size
		if h.connOverLimit == 0 && *bytes > w.heldOutputPauseThreshold() {
			h.connOverLimit = c
		}
		h.bytesByConn[c] = b
	}

	h.effects = append(h.effects, e)
	h.bytes += heldEffectOverheadBytes + len(e.Bytes) + e.sharedPayload.lenWithoutHead() + 8*len(e.Conns)
}

// pauseInputSender pauses the sessions whose messages caused this step, until less output
// is held for the given receiver. A result or error from another worker does not identify the
// callee that sent it, so that callee cannot be paused, and only Limits.HeldBytes bounds such
// output.
func (w *Worker) pauseInputSender(in *Input, receiver receiverKey) {
	for _, session := range w.inboxes.sendersOfIteration() {
		w.pauseForHeldOutput(session, receiver)
	}

	switch f := &w.scratch.receivedFrame; {
	case in.Kind == InMessage:
		if slot, ok := w.sessions.byConn.get(uint64(in.Conn)); ok {
			w.pauseForHeldOutput(w.sessions.sessions[slot].id, receiver)
		}
	case in.Kind == InFrame && !wire.IsEventStoreMessage(in.Bytes) &&
		(f.Kind == wire.Publish || f.Kind == wire.Invoke) && f.From.Session != 0:
		from := pausedSender{session: f.From.Session, node: in.Node}
		if _, joined := w.pauses.addPausedSender(receiver, from); joined {
			w.sendBackpressureFrame(&from, pressureOn)
			w.sendBackpressureFrame(&from, pressureExtend)
		}
	}
}

func (w *Worker) pauseForHeldOutput(session uint64, receiver receiverKey) {
	if slot, ok := w.sessionByID(session); ok {
		if _, joined := w.pauses.addPausedSender(receiver, pausedSender{session: session, isLocal: true}); joined {
			w.pauseSession(slot, crossing.Conversion)
		}
	}
}

// completeConversion sends the messages of the oldest payload conversion, and releases the output
// that waited only for them. If the conversion has not run yet, it runs now, on the event loop.
func (w *Worker) completeConversion() {
	h := &w.transcoding.heldOutput
	c := h.conversions[0]
	h.conversions = slices.Delete(h.conversions, 0, 1)

	var result transcodedEvent
	if c.isDone {
		result = c.result
	} else if !c.hasNoReceivers {
		result = c.convert()
	}

	w.fanout.batch.end()
	waitingConns, notifications := w.releaseOutput(c, &result)

	from := len(w.effects)
	for _, conn := range waitingConns {
		if slot, ok := w.sessions.byConn.get(uint64(conn)); ok {
			w.updateSendersAfterRelease(slot)
		}
	}
	for _, notify := range notifications {
		notify()
	}

	w.callouts.runCallbacks()
	w.fanout.batch.end()
	w.holdOutput(from)
}

// releaseOutput replaces the placeholders of c with their messages, and passes all held effects
// through emitOrHold again.
func (w *Worker) releaseOutput(c *Conversion, result *transcodedEvent) (waitingConns []Conn, notifications []func()) {
	h := &w.transcoding.heldOutput
	connected := h.bytesByConn
	n := len(h.effects)
	h.bytesByConn = nil
	h.bytes = 0
	for _, other := range h.conversions {
		other.hasNoReceivers = true
	}

	// An effect that has to be held again is appended to h.effects, so that
	// heldOutput.discardFailedCallMessages can find every unreleased effect during this loop.
	for i := range n {
		e := h.effects[i]
		h.effects[i] = heldEffect{}
		e.Conns = slices.DeleteFunc(e.Conns, func(c Conn) bool {
			_, ok := connected[c]
			return !ok
		})

		switch {
		case len(e.Conns) == 0:
			continue
		case e.placeholder == nil:
			if e.Kind != FxFanout {
				e.Conns = nil
			}
			if e.sharedPayload != nil {
				e.Token = w.addSharedPayload(e.sharedPayload)
			}
			if len(h.droppedEvents) == 0 || w.addGapNoticeToPosition(&e.Effect) {
				w.emitOrHold(e.Effect, true)
			}
		case e.placeholder.conversion != c:
			w.holdEffect(e)
		default:
			from := len(w.effects)
			if notify := e.placeholder.send(e.Conns, result); notify != nil {
				notifications = append(notifications, notify)
			}
			w.holdOutput(from)
		}
	}

	h.effects = slices.Delete(h.effects, 0, n)
	w.reportDroppedEvents()
	return slices.Sorted(maps.Keys(connected)), notifications
}

// updateSendersAfterRelease resumes the paused senders of a session, or extends their pause if too
// much of the session's output still waits for payload conversions.
func (w *Worker) updateSendersAfterRelease(slot uint32) {
	if x := w.resumableSessionOf(slot); x != nil {
		x.lastEventSentAt = w.now // lets mustEndAfterOutboxDrop detect that this step has filled the outbox
	}
	if !w.isHeldOutputOverLimit(slot) {
		w.onOutputReleased(slot)
		w.resumeSenders(heldOutputReceiverKey(slot))
		w.pauses.resultBackpressure.slowCallers.onOutboxDrained(slot)
	} else if e := w.pauses.recordsByReceiver[heldOutputReceiverKey(slot)]; e != nil {
		for i := range e.pausedSenders {
			if !e.pausedSenders[i].isLocal {
				w.sendBackpressureFrame(&e.pausedSenders[i], pressureExtend)
			}
		}
	}
}

// discardFailedCallMessages drops the held messages that continue a failed call, so that the
// receiver never gets a stream with a missing chunk. If the parameter interrupts is true, it also
// drops the call's held INTERRUPT messages.
func (h *heldOutput) discardFailedCallMessages(r *receiver, failed requestKey, interrupts bool) {
	var parser codec.Parser
	var m codec.Message
	for i := range h.effects {
		e := &h.effects[i]
		if len(e.Conns) != 1 || e.Conns[0] != r.conn {
			continue
		}

		var of requestKey
		switch {
		case e.placeholder != nil:
			of = e.placeholder.request
		case e.Kind != FxSend || parser.Parse(r.serializer, e.Bytes, &m) != nil:
		// The effect belongs to no request.
		case m.Type == wamp.Result, m.Type == wamp.Error && m.RequestType == wamp.Call:
			of = requestKey{wamp.Call, m.Request}
		case m.Type == wamp.Invocation, m.Type == wamp.Interrupt && interrupts:
			of = requestKey{wamp.Invocation, m.Request}
		}

		if of == failed {
			e.Conns = nil
		}
	}
}

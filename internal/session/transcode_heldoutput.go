package session

import (
	"maps"
	"math"
	"slices"
	"strings"

	"kleeblatt/internal/route"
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
	// senders are paused. Core.heldOutputPauseThreshold uses a lower value if the outbox is
	// small, because all held output enters the outbox at once.
	heldBytesPauseThreshold = 1 << 20
	// heldEffectOverheadBytes is the approximate memory of a held effect without its message and
	// connections.
	heldEffectOverheadBytes = 256
)

// fxPlaceholder is the effect that represents a message whose payload is being transcoded. It never
// leaves the worker. Effect.Conns lists the receivers, and Effect.N is an index into
// HeldOutput.placeholders.
const fxPlaceholder EffectKind = math.MaxUint8

// HeldOutput is the output that waits for background payload conversions. Conversions complete in
// the order in which they were added, so a receiver gets large messages no faster than if the event
// loop converted them.
type HeldOutput struct {
	conversions []*Conversion // the payload conversions that have not completed, oldest first
	// the conversion that FxConvertPayload has requested, until InPayloadConverted arrives
	runningConversion *Conversion
	effects           []heldEffect       // the held effects, in the order in which they were emitted
	bytesByConn       map[Conn]heldBytes // the size of the output that is held for each connection
	bytes             int                // the size of the held effects, without the payloads being converted

	// These fields are valid only during the current step.
	placeholders   []*MessagePlaceholder
	completeAllNow bool // all payload conversions have to complete in this step
	connOverLimit  Conn // a receiver with so much held output that its senders have to pause; 0 if none
}

// heldEffect is an effect that waits behind a payload conversion. It owns its memory, and always
// lists its connections in Conns.
type heldEffect struct {
	Effect
	placeholder   *MessagePlaceholder
	sharedPayload *SharedPayload // the shared payload, stored here because Effect.Token is valid for only one step
}

// heldBytes is the size of the output that waits for one receiver.
type heldBytes struct {
	payloadBytes int // the bytes of payloads that have yet to be converted
	messageBytes int // the bytes of encoded messages that wait behind those payloads
}

// HeldOutputReceiverKey returns the key that identifies a pause of senders because too much of a
// session's output waits for payload conversions.
func HeldOutputReceiverKey(slot uint32) ReceiverKey { return 1<<30 | ReceiverKey(slot) }

// HasOutputFor reports whether any output is held for a connection.
func (h *HeldOutput) HasOutputFor(c Conn) bool {
	_, ok := h.bytesByConn[c]
	return ok
}

// add queues the conversion of a frame's payload to another serializer.
func (h *HeldOutput) add(f *wire.Frame, to wamp.Serializer, strictness codec.LossPolicy) *Conversion {
	c := &Conversion{Frame: f, targetSerializer: to, lossPolicy: strictness}
	h.conversions = append(h.conversions, c)
	return c
}

// Hurry makes all conversions complete in this step.
func (h *HeldOutput) Hurry() { h.completeAllNow = h.IsConverting() }

// IsConverting reports whether any output waits for a conversion.
func (h *HeldOutput) IsConverting() bool { return len(h.conversions) > 0 }

// exceedsBytes reports whether more than limit bytes wait behind the oldest payload conversion.
func (h *HeldOutput) exceedsBytes(limit int) bool {
	bytes := h.bytes
	for _, c := range h.conversions[1:] {
		bytes += len(c.Frame.Payload.Raw)
	}
	return bytes > limit
}

// EmitPlaceholder emits the effect that stands for a message until its payload is converted.
func (c *Core) EmitPlaceholder(conns []Conn, p *MessagePlaceholder) {
	h := &c.Transcoding.HeldOutput
	c.EmitEffect(Effect{Kind: fxPlaceholder, Conns: conns, N: int64(len(h.placeholders))})
	h.placeholders = append(h.placeholders, p)
	c.Transcoding.inspectArenaThreshold = -1
}

// heldOutputPauseThreshold returns how many bytes of unconverted payloads, or of messages behind
// them, may be held for a receiver before its senders are paused.
func (c *Core) heldOutputPauseThreshold() int {
	if c.Config.OutboxBytes > 0 {
		return min(heldBytesPauseThreshold, c.Config.OutboxBytes/8)
	}
	return heldBytesPauseThreshold
}

// IsHeldOutputOverLimit reports whether a session's held output exceeds heldOutputPauseThreshold.
func (c *Core) IsHeldOutputOverLimit(slot uint32) bool {
	b := c.Transcoding.HeldOutput.bytesByConn[c.Sessions.Receivers[slot].Conn]
	return max(b.payloadBytes, b.messageBytes) > c.heldOutputPauseThreshold()
}

// DropHeldOutput drops the output that waits for a connection that is closed or reset.
func (c *Core) DropHeldOutput(conn Conn) {
	if h := &c.Transcoding.HeldOutput; h.HasOutputFor(conn) {
		delete(h.bytesByConn, conn)
		if slot, ok := c.Sessions.ByConn.Get(uint64(conn)); ok {
			c.ResumeSenders(HeldOutputReceiverKey(slot))
		}
	}
}

// OnConverted records that the running conversion has finished.
func (c *Core) OnConverted() {
	if h := &c.Transcoding.HeldOutput; h.runningConversion != nil {
		h.runningConversion.isDone = true
		h.runningConversion = nil
	}
}

// ReceiverOverLimit returns a receiver with so much held output that its senders have to pause.
func (c *Core) ReceiverOverLimit() (ReceiverKey, bool) {
	h := &c.Transcoding.HeldOutput
	slot, ok := c.Sessions.ByConn.Get(uint64(h.connOverLimit))
	return HeldOutputReceiverKey(slot), ok && h.HasOutputFor(h.connOverLimit)
}

// IsConversionDue reports whether the oldest conversion has to complete in this step.
func (c *Core) IsConversionDue() bool {
	h := &c.Transcoding.HeldOutput
	if len(h.conversions) == 0 {
		return false
	}

	oldest := h.conversions[0]
	return oldest.isDone || oldest.hasNoReceivers || h.completeAllNow || h.exceedsBytes(c.Limits.HeldBytes)
}

// StartNextConversion requests the oldest conversion, unless one is running.
func (c *Core) StartNextConversion() {
	h := &c.Transcoding.HeldOutput
	if len(h.conversions) == 0 {
		*h = HeldOutput{runningConversion: h.runningConversion}
		return
	}

	h.connOverLimit = 0
	if h.runningConversion == nil {
		h.runningConversion = h.conversions[0]
		c.EmitEffect(Effect{Kind: FxConvertPayload})
	}
}

// NeedsPostprocessing reports whether the step may have output that must be held back or announced.
func (c *Core) NeedsPostprocessing() bool {
	return len(c.Arena) > c.Transcoding.inspectArenaThreshold
}

// FinishOutput announces the large messages among the effects that start at the index from, and
// then applies the gates of HeldResponses.
func (c *Core) FinishOutput(from int) {
	c.announceLargeMessages(from)
	if len(c.Near.Responses.byConn) > 0 {
		c.Near.Responses.filterOutput(from)
	}

	if !c.Transcoding.HeldOutput.IsConverting() && len(c.Near.Responses.byConn) == 0 {
		c.Transcoding.inspectArenaThreshold = minAnnouncedMessageBytes
	}
}

// HoldOutput moves the placeholders in Core.Effects[from:], and the effects that must not overtake
// them, to the held output.
func (c *Core) HoldOutput(from int) {
	h := &c.Transcoding.HeldOutput
	effects := append(c.Scratch.effectsCopy[:0], c.Effects[from:]...)
	c.Effects = c.Effects[:from]

	for _, e := range effects {
		switch e.Kind {
		case fxPlaceholder:
			c.holdEffect(heldEffect{
				Effect:      Effect{Kind: e.Kind, Conns: slices.Clone(e.Conns)},
				placeholder: h.placeholders[e.N],
			})
		case FxSend, FxFanout, FxClose, FxSetCompression, FxPauseCompression:
			c.emitOrHold(e, false)
		case FxResetConnection:
			c.EmitEffect(e)
			c.DropHeldOutput(e.Conn)
		default:
			c.EmitEffect(e)
		}
	}

	clear(effects)
	clear(h.placeholders)
	c.Scratch.effectsCopy = effects
	h.placeholders = h.placeholders[:0]
}

// emitOrHold emits an effect for those of its connections that have no output waiting for a payload
// conversion, and queues the effect for the others. bytesOutliveStep is true if the effect's bytes
// stay valid after this step, so that they need not be copied.
func (c *Core) emitOrHold(e Effect, bytesOutliveStep bool) {
	hasHeldOutput := c.Transcoding.HeldOutput.HasOutputFor
	held := e
	switch {
	case e.Kind != FxFanout && hasHeldOutput(e.Conn):
		held.Conns = []Conn{e.Conn}
	case e.Kind == FxFanout && slices.ContainsFunc(e.Conns, hasHeldOutput):
		held.Conns = nil
		at := len(c.FilteredConns)
		for _, conn := range e.Conns {
			if hasHeldOutput(conn) {
				held.Conns = append(held.Conns, conn)
			} else {
				c.FilteredConns = append(c.FilteredConns, conn)
			}
		}
		e.Conns = c.FilteredConns[at:]
		if len(e.Conns) > 0 {
			c.EmitEffect(e)
		}
	default:
		c.EmitEffect(e)
		return
	}

	if !bytesOutliveStep {
		held.Bytes = slices.Clone(e.Bytes)
		held.Text = strings.Clone(e.Text)
	}
	c.holdEffect(heldEffect{Effect: held, sharedPayload: c.sharedPayloadOf(&held)})
}

func (c *Core) holdEffect(e heldEffect) {
	h := &c.Transcoding.HeldOutput
	if h.bytesByConn == nil {
		h.bytesByConn = map[Conn]heldBytes{}
	}

	for _, conn := range e.Conns {
		b := h.bytesByConn[conn]
		// Unconverted payloads and encoded messages are counted separately. Otherwise one large
		// payload would pause the senders of small messages, and so delay those senders' other
		// receivers.
		bytes := &b.messageBytes
		size := len(e.Bytes) + e.sharedPayload.lenWithoutHead()
		if p := e.placeholder; p != nil {
			bytes = &b.payloadBytes
			size = len(p.Conversion.Frame.Payload.Raw)
			p.Conversion.hasNoReceivers = false
		}

		*bytes += size
		if h.connOverLimit == 0 && *bytes > c.heldOutputPauseThreshold() {
			h.connOverLimit = conn
		}
		h.bytesByConn[conn] = b
	}

	h.effects = append(h.effects, e)
	h.bytes += heldEffectOverheadBytes + len(e.Bytes) + e.sharedPayload.lenWithoutHead() + 8*len(e.Conns)
}

// PauseForHeldOutput pauses a session of this worker until less output is held for a receiver.
func (c *Core) PauseForHeldOutput(session uint64, receiver ReceiverKey) {
	if slot, ok := c.SessionByID(session); ok {
		if _, joined := c.Pauses.addPausedSender(receiver, pausedSender{session: session, isLocal: true}); joined {
			c.PauseSession(slot, crossing.Conversion)
		}
	}
}

// PauseRemoteForHeldOutput pauses a session of another worker until less output is held for a
// receiver.
func (c *Core) PauseRemoteForHeldOutput(id uint64, node route.NodeSlot, receiver ReceiverKey) {
	from := pausedSender{session: id, node: node}
	if _, joined := c.Pauses.addPausedSender(receiver, from); joined {
		c.sendBackpressureFrame(&from, PressureOn)
		c.sendBackpressureFrame(&from, pressureExtend)
	}
}

// ReleaseOutput replaces the placeholders of the oldest conversion with their messages, and passes
// all held effects through emitOrHold again.
func (c *Core) ReleaseOutput(mayPass func(*Effect) bool) (waitingConns []Conn, notifications []func()) {
	h := &c.Transcoding.HeldOutput
	oldest := h.conversions[0]
	h.conversions = slices.Delete(h.conversions, 0, 1)

	var result TranscodedEvent
	if oldest.isDone {
		result = oldest.result
	} else if !oldest.hasNoReceivers {
		result = oldest.convert()
	}

	connected := h.bytesByConn
	n := len(h.effects)
	h.bytesByConn = nil
	h.bytes = 0
	for _, other := range h.conversions {
		other.hasNoReceivers = true
	}

	// An effect that has to be held again is appended to h.effects, so that
	// HeldOutput.DiscardFailedCallMessages can find every unreleased effect during this loop.
	for i := range n {
		e := h.effects[i]
		h.effects[i] = heldEffect{}
		e.Conns = slices.DeleteFunc(e.Conns, func(conn Conn) bool {
			_, ok := connected[conn]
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
				e.Token = c.addSharedPayload(e.sharedPayload)
			}
			if mayPass(&e.Effect) {
				c.emitOrHold(e.Effect, true)
			}
		case e.placeholder.Conversion != oldest:
			c.holdEffect(e)
		default:
			from := len(c.Effects)
			if notify := e.placeholder.Send(e.Conns, &result); notify != nil {
				notifications = append(notifications, notify)
			}
			c.HoldOutput(from)
		}
	}

	h.effects = slices.Delete(h.effects, 0, n)

	return slices.Sorted(maps.Keys(connected)), notifications
}

// ExtendHeldOutputPause keeps the remote senders paused that wait for a session's held output.
func (c *Core) ExtendHeldOutputPause(slot uint32) {
	if e := c.Pauses.recordsByReceiver[HeldOutputReceiverKey(slot)]; e != nil {
		for i := range e.pausedSenders {
			if !e.pausedSenders[i].isLocal {
				c.sendBackpressureFrame(&e.pausedSenders[i], pressureExtend)
			}
		}
	}
}

// DiscardFailedCallMessages drops the held messages that continue a failed call, so that the
// receiver never gets a stream with a missing chunk. If the parameter interrupts is true, it also
// drops the call's held INTERRUPT messages.
func (h *HeldOutput) DiscardFailedCallMessages(r *Receiver, failed RequestKey, interrupts bool) {
	var parser codec.Parser
	var m codec.Message
	for i := range h.effects {
		e := &h.effects[i]
		if len(e.Conns) != 1 || e.Conns[0] != r.Conn {
			continue
		}

		var of RequestKey
		switch {
		case e.placeholder != nil:
			of = e.placeholder.request
		case e.Kind != FxSend || parser.Parse(r.Serializer, e.Bytes, &m) != nil:
		// The effect belongs to no request.
		case m.Type == wamp.Result, m.Type == wamp.Error && m.RequestType == wamp.Call:
			of = RequestKey{wamp.Call, m.Request}
		case m.Type == wamp.Invocation, m.Type == wamp.Interrupt && interrupts:
			of = RequestKey{wamp.Invocation, m.Request}
		}

		if of == failed {
			e.Conns = nil
		}
	}
}

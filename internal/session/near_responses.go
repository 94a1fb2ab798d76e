package session

import (
	"slices"
	"strings"
)

// SUBSCRIBED, REGISTERED, UNREGISTERED and the reply to GOODBYE wait in their connection's output.
// The worker handles such a request as if nothing waited, and puts a gate in front of the response.
// Later output for that connection queues behind the gate, as it would behind a slow network. So
// the wait loses no event or invocation, and changes the order of no two messages.

const (
	// maxHeldResponseBytes limits the output that waits behind all gates of a worker. One
	// connection may hold Core.heldOutputPauseThreshold. At either limit, a connection's gates
	// open early.
	maxHeldResponseBytes = 32 << 20
	// idBucketBits sets the size of the tables that are indexed by the hash of an id.
	idBucketBits = 10
)

func bucketOf(id uint64) uint64 { return id * 0x9e3779b97f4a7c15 >> (64 - idBucketBits) }

// HeldResponses holds the output of the connections that have a gate.
type HeldResponses struct {
	core  *Core
	peers *NearPeers

	// gates is ordered by age. They open in that order.
	gates []gate
	// cleanupGates also wait for the steps in which an ended session's registrations are removed.
	cleanupGates []gate

	byConn map[Conn]*gatedOutput
	// countByBucket counts the keys of byConn, which spares a large fan-out a lookup per receiver.
	countByBucket *[1 << idBucketBits]uint32
	totalBytes    int
	opened        []*gatedOutput // those of which a gate has opened in this step

	// newInterests holds, by the hash of a subscription id, the first table serial after the worker
	// got its first subscriber. A collision causes only a needless wait.
	newInterests *[1 << idBucketBits]uint64
}

// gate is a wait that holds back a connection's output.
type gate struct {
	wait   NearWait
	output *gatedOutput
	// isCleanedUp reports whether the registrations of an ended session have been removed. It is
	// nil once the wait covers them.
	isCleanedUp func() bool
}

// gatedOutput is the output of one connection, from its oldest gate on.
type gatedOutput struct {
	conn         Conn
	effects      []Effect // they own their memory
	messageBytes int
	// gateOffsets has, for each closed gate, the number of effects that precede it.
	gateOffsets []int
	lastWait    NearWait // of the newest gate
	hasEnded    bool
}

// Hold makes the output of this step, and all later output, of a connection wait until the near
// peers have applied the worker's table changes.
func (h *HeldResponses) Hold(conn Conn) { h.HoldFor(conn, h.peers.beginForTables()) }

// HoldFor is Hold with a given wait.
func (h *HeldResponses) HoldFor(conn Conn, wait NearWait) {
	if o := h.byConn[conn]; wait.IsPending() && (o == nil || o.lastWait != wait) {
		h.gates = append(h.gates, gate{wait: wait, output: h.addGate(conn, wait)})
	}
}

// HoldForSubscription calls hold unless the near peers have applied this worker's interest in a
// subscription.
func (h *HeldResponses) HoldForSubscription(conn Conn, id uint64) {
	if h.newInterests != nil && h.newInterests[bucketOf(id)] > h.peers.completeTableSerial {
		h.Hold(conn)
	}
}

// OnNewInterest records that the worker has its first subscriber of a subscription.
func (h *HeldResponses) OnNewInterest(id uint64) {
	if h.peers.All().Empty() {
		return
	}

	if h.newInterests == nil {
		h.newInterests = new([1 << idBucketBits]uint64)
	}
	h.newInterests[bucketOf(id)] = h.peers.sentTableSerial + 1
}

// HoldForCleanup is like hold, for a session whose registrations are still being removed.
func (h *HeldResponses) HoldForCleanup(conn Conn, isCleanedUp func() bool) {
	if wait := h.peers.BeginForAll(); wait.IsPending() {
		h.cleanupGates = append(h.cleanupGates,
			gate{wait: wait, output: h.addGate(conn, wait), isCleanedUp: isCleanedUp})
	}
}

func (h *HeldResponses) addGate(conn Conn, wait NearWait) *gatedOutput {
	if h.byConn == nil {
		h.byConn = map[Conn]*gatedOutput{}
		h.countByBucket = new([1 << idBucketBits]uint32)
	}

	o := h.byConn[conn]
	if o == nil {
		o = &gatedOutput{conn: conn}
		h.byConn[conn] = o
		h.countByBucket[bucketOf(uint64(conn))]++
	}

	o.gateOffsets = append(o.gateOffsets, len(o.effects))
	o.lastWait = wait
	h.core.Transcoding.inspectArenaThreshold = -1
	return o
}

// HasClosedGate reports whether a response of a connection still waits.
func (h *HeldResponses) HasClosedGate(conn Conn) bool {
	o := h.byConn[conn]
	return o != nil && len(o.gateOffsets) > 0
}

// isHalfFull reports whether a connection has a gate, and the rest of its limits must be left to
// the output that cannot wait.
func (h *HeldResponses) isHalfFull(conn Conn) bool {
	o := h.byConn[conn]
	return o != nil && (o.messageBytes > h.core.heldOutputPauseThreshold()/2 || h.totalBytes > h.maxBytes()/2)
}

func (h *HeldResponses) holdsOutputOf(conn Conn) bool {
	return h.countByBucket[bucketOf(uint64(conn))] != 0 && h.byConn[conn] != nil
}

// OpenGates opens the gates whose wait is over. Their output follows at the end of the step.
func (h *HeldResponses) OpenGates() {
	n := 0
	for n < len(h.gates) && h.peers.TryEnd(&h.gates[n].wait) {
		h.openOldestGate(h.gates[n].output)
		n++
	}
	clear(h.gates[:n])
	h.gates = h.gates[n:]

	remaining := h.cleanupGates[:0]
	for _, g := range h.cleanupGates {
		if h.tryEndCleanupGate(&g) {
			h.openOldestGate(g.output)
		} else {
			remaining = append(remaining, g)
		}
	}
	clear(h.cleanupGates[len(remaining):])
	h.cleanupGates = remaining
}

// tryEndCleanupGate repeats the wait of g, within its first limit, until one has begun after the
// last registration was removed.
func (h *HeldResponses) tryEndCleanupGate(g *gate) bool {
	deadline := g.wait.deadline
	if !h.peers.TryEnd(&g.wait) {
		return false
	}
	if g.isCleanedUp == nil {
		return true
	}

	// Near the limit, a round trip could fail and mark a peer that is not at fault.
	if c := h.core; deadline-c.Now < NearWaitLimit/4 {
		c.Stats.NearWaitTimeouts++
		return true
	}

	if g.isCleanedUp() {
		g.isCleanedUp = nil
	}
	g.wait = h.peers.BeginForAll()
	g.wait.deadline = min(g.wait.deadline, deadline)
	return !g.wait.IsPending()
}

func (h *HeldResponses) openOldestGate(o *gatedOutput) {
	if !o.hasEnded {
		o.gateOffsets = o.gateOffsets[1:]
		h.opened = append(h.opened, o)
		h.wakeRequests(o.conn)
	}
}

func (h *HeldResponses) wakeRequests(conn Conn) {
	if slot, ok := h.core.Sessions.ByConn.Get(uint64(conn)); ok {
		h.core.WakeInbox(slot)
	}
}

// filterOutput holds back the effects from Core.Effects[from] on that are behind a gate, and then
// emits those whose gate has opened.
func (h *HeldResponses) filterOutput(from int) {
	c := h.core
	for from < len(c.Effects) && !h.concerns(&c.Effects[from]) {
		from++
	}

	effects := append(c.Scratch.effectsCopy[:0], c.Effects[from:]...)
	c.Effects = c.Effects[:from]
	for i := range effects {
		h.emitOrHold(&effects[i])
	}
	clear(effects)
	c.Scratch.effectsCopy = effects

	for _, o := range h.opened {
		h.release(o)
	}
	clear(h.opened)
	h.opened = h.opened[:0]
}

// concerns reports whether an effect belongs to the output of a connection that has a gate.
func (h *HeldResponses) concerns(e *Effect) bool {
	switch e.Kind {
	case FxFanout:
		return slices.ContainsFunc(e.Conns, h.holdsOutputOf)
	case FxSend, FxClose, FxResetConnection, FxSetCompression, FxPauseCompression:
		return h.holdsOutputOf(e.Conn)
	}
	return false
}

func (h *HeldResponses) emitOrHold(e *Effect) {
	c := h.core
	switch {
	case !h.concerns(e):
		// The effect passes unchanged.
	case e.Kind == FxResetConnection:
		h.Drop(e.Conn)
	case e.Kind != FxFanout:
		if h.tryHold(h.byConn[e.Conn], e) {
			return
		}
	default:
		// A publish batch reuses the list of receivers, so it must not change.
		c.FilteredConns = append(c.FilteredConns, e.Conns...)
		passing := c.FilteredConns[len(c.FilteredConns)-len(e.Conns):]

		e.Conns = slices.DeleteFunc(passing, func(c Conn) bool {
			return h.holdsOutputOf(c) && h.tryHold(h.byConn[c], e)
		})
		if len(e.Conns) == 0 {
			return
		}
	}

	c.EmitEffect(*e)
}

// tryHold appends a copy of e to o. If that does not fit, it emits all of o and returns false.
func (h *HeldResponses) tryHold(o *gatedOutput, e *Effect) bool {
	c := h.core
	size := c.MessageBytes(e)
	if o.messageBytes+size > c.heldOutputPauseThreshold() || h.totalBytes+size > h.maxBytes() {
		if len(o.gateOffsets) > 0 {
			c.Stats.NearWaitTimeouts++
		}

		o.gateOffsets = nil
		h.release(o)
		h.wakeRequests(o.conn)
		return false
	}

	held := *e
	held.Conns = nil
	held.Bytes = slices.Clone(c.Message(e))
	held.Text = strings.Clone(e.Text)
	if e.Kind == FxFanout {
		held.Token = 0 // the copy includes a shared payload
	}

	o.effects = append(o.effects, held)
	o.messageBytes += size
	h.totalBytes += size + heldEffectOverheadBytes
	return true
}

// release emits the effects of o that precede its oldest closed gate.
func (h *HeldResponses) release(o *gatedOutput) {
	if o.hasEnded {
		return
	}

	c := h.core
	n := len(o.effects)
	if len(o.gateOffsets) > 0 {
		n = o.gateOffsets[0]
	}

	c.FilteredConns = append(c.FilteredConns, o.conn)
	receiver := slices.Clip(c.FilteredConns[len(c.FilteredConns)-1:])
	for _, e := range o.effects[:n] {
		if e.Kind == FxFanout {
			e.Conns = receiver
		}
		c.EmitEffect(e)
	}
	h.removeEffects(o, n)

	if slot, ok := c.Sessions.ByConn.Get(uint64(o.conn)); ok {
		c.host.OnOutputReleased(slot)
	}
	if len(o.gateOffsets) == 0 {
		h.Drop(o.conn)
	}
}

func (h *HeldResponses) removeEffects(o *gatedOutput, n int) {
	for i := range n {
		o.messageBytes -= len(o.effects[i].Bytes)
		h.totalBytes -= len(o.effects[i].Bytes) + heldEffectOverheadBytes
	}
	clear(o.effects[:n])
	o.effects = o.effects[n:]

	for i := range o.gateOffsets {
		o.gateOffsets[i] -= n
	}
}

// Drop discards the gates and the held output of a connection.
func (h *HeldResponses) Drop(conn Conn) {
	o := h.byConn[conn]
	if o == nil {
		return
	}

	h.removeEffects(o, len(o.effects))
	o.hasEnded = true
	delete(h.byConn, conn)
	h.countByBucket[bucketOf(uint64(conn))]--
}

func (h *HeldResponses) maxBytes() int { return h.core.Limits.QueueSize(maxHeldResponseBytes) }

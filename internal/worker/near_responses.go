package worker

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
	// connection may hold Worker.heldOutputPauseThreshold. At either limit, a connection's gates
	// open early.
	maxHeldResponseBytes = 32 << 20
	// idBucketBits sets the size of the tables that are indexed by the hash of an id.
	idBucketBits = 10
)

func bucketOf(id uint64) uint64 { return id * 0x9e3779b97f4a7c15 >> (64 - idBucketBits) }

// heldResponses holds the output of the connections that have a gate.
type heldResponses struct {
	worker *Worker
	peers  *nearPeers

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
	wait    nearWait
	output  *gatedOutput
	cleanup *sessionCleanup // the cleanup whose registrations the wait does not cover yet, or nil
}

// gatedOutput is the output of one connection, from its oldest gate on.
type gatedOutput struct {
	conn         Conn
	effects      []Effect // they own their memory
	messageBytes int
	// gateOffsets has, for each closed gate, the number of effects that precede it.
	gateOffsets []int
	lastWait    nearWait // of the newest gate
	hasEnded    bool
}

// hold makes the output of this step, and all later output, of a connection wait until the near
// peers have applied the worker's table changes.
func (h *heldResponses) hold(conn Conn) { h.holdFor(conn, h.peers.beginForTables()) }

func (h *heldResponses) holdFor(conn Conn, wait nearWait) {
	if o := h.byConn[conn]; wait.isPending() && (o == nil || o.lastWait != wait) {
		h.gates = append(h.gates, gate{wait: wait, output: h.addGate(conn, wait)})
	}
}

// holdForSubscription calls hold unless the near peers have applied this worker's interest in a
// subscription.
func (h *heldResponses) holdForSubscription(conn Conn, id uint64) {
	if h.newInterests != nil && h.newInterests[bucketOf(id)] > h.peers.completeTableSerial {
		h.hold(conn)
	}
}

// onNewInterest records that the worker has its first subscriber of a subscription.
func (h *heldResponses) onNewInterest(id uint64) {
	if h.peers.all().Empty() {
		return
	}

	if h.newInterests == nil {
		h.newInterests = new([1 << idBucketBits]uint64)
	}
	h.newInterests[bucketOf(id)] = h.peers.sentTableSerial + 1
}

// holdForCleanup is like hold, for a session whose registrations are still being removed.
func (h *heldResponses) holdForCleanup(conn Conn, c *sessionCleanup) {
	if wait := h.peers.beginForAll(); wait.isPending() {
		h.cleanupGates = append(h.cleanupGates, gate{wait: wait, output: h.addGate(conn, wait), cleanup: c})
	}
}

func (h *heldResponses) addGate(conn Conn, wait nearWait) *gatedOutput {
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
	h.worker.transcoding.inspectArenaThreshold = -1
	return o
}

// hasClosedGate reports whether a response of a connection still waits.
func (h *heldResponses) hasClosedGate(conn Conn) bool {
	o := h.byConn[conn]
	return o != nil && len(o.gateOffsets) > 0
}

// isHalfFull reports whether a connection has a gate, and the rest of its limits must be left to
// the output that cannot wait.
func (h *heldResponses) isHalfFull(conn Conn) bool {
	o := h.byConn[conn]
	return o != nil && (o.messageBytes > h.worker.heldOutputPauseThreshold()/2 || h.totalBytes > h.maxBytes()/2)
}

func (h *heldResponses) holdsOutputOf(conn Conn) bool {
	return h.countByBucket[bucketOf(uint64(conn))] != 0 && h.byConn[conn] != nil
}

// openGates opens the gates whose wait is over. Their output follows at the end of the step.
func (h *heldResponses) openGates() {
	n := 0
	for n < len(h.gates) && h.peers.tryEnd(&h.gates[n].wait) {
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
func (h *heldResponses) tryEndCleanupGate(g *gate) bool {
	deadline := g.wait.deadline
	if !h.peers.tryEnd(&g.wait) {
		return false
	}
	if g.cleanup == nil {
		return true
	}

	// Near the limit, a round trip could fail and mark a peer that is not at fault.
	if w := h.worker; deadline-w.now < NearWaitLimit/4 {
		w.stats.NearWaitTimeouts++
		return true
	}

	if len(g.cleanup.unregisterOps) == 0 {
		g.cleanup = nil
	}
	g.wait = h.peers.beginForAll()
	g.wait.deadline = min(g.wait.deadline, deadline)
	return !g.wait.isPending()
}

func (h *heldResponses) openOldestGate(o *gatedOutput) {
	if !o.hasEnded {
		o.gateOffsets = o.gateOffsets[1:]
		h.opened = append(h.opened, o)
		h.wakeRequests(o.conn)
	}
}

func (h *heldResponses) wakeRequests(conn Conn) {
	if slot, ok := h.worker.sessions.byConn.get(uint64(conn)); ok {
		h.worker.inboxes.wake(slot)
	}
}

// filterOutput holds back the effects from w.effects[from] on that are behind a gate, and then
// emits those whose gate has opened.
func (h *heldResponses) filterOutput(from int) {
	w := h.worker
	for from < len(w.effects) && !h.concerns(&w.effects[from]) {
		from++
	}

	effects := append(w.scratch.effectsCopy[:0], w.effects[from:]...)
	w.effects = w.effects[:from]
	for i := range effects {
		h.emitOrHold(&effects[i])
	}
	clear(effects)
	w.scratch.effectsCopy = effects

	for _, o := range h.opened {
		h.release(o)
	}
	clear(h.opened)
	h.opened = h.opened[:0]
}

// concerns reports whether an effect belongs to the output of a connection that has a gate.
func (h *heldResponses) concerns(e *Effect) bool {
	switch e.Kind {
	case FxFanout:
		return slices.ContainsFunc(e.Conns, h.holdsOutputOf)
	case FxSend, FxClose, FxResetConnection, FxSetCompression, FxPauseCompression:
		return h.holdsOutputOf(e.Conn)
	}
	return false
}

func (h *heldResponses) emitOrHold(e *Effect) {
	w := h.worker
	switch {
	case !h.concerns(e):
		// The effect passes unchanged.
	case e.Kind == FxResetConnection:
		h.drop(e.Conn)
	case e.Kind != FxFanout:
		if h.tryHold(h.byConn[e.Conn], e) {
			return
		}
	default:
		// A publish batch reuses the list of receivers, so it must not change.
		w.fanout.filteredConns = append(w.fanout.filteredConns, e.Conns...)
		passing := w.fanout.filteredConns[len(w.fanout.filteredConns)-len(e.Conns):]

		e.Conns = slices.DeleteFunc(passing, func(c Conn) bool {
			return h.holdsOutputOf(c) && h.tryHold(h.byConn[c], e)
		})
		if len(e.Conns) == 0 {
			return
		}
	}

	w.emitEffect(*e)
}

// tryHold appends a copy of e to o. If that does not fit, it emits all of o and returns false.
func (h *heldResponses) tryHold(o *gatedOutput, e *Effect) bool {
	w := h.worker
	size := w.messageBytes(e)
	if o.messageBytes+size > w.heldOutputPauseThreshold() || h.totalBytes+size > h.maxBytes() {
		if len(o.gateOffsets) > 0 {
			w.stats.NearWaitTimeouts++
		}

		o.gateOffsets = nil
		h.release(o)
		h.wakeRequests(o.conn)
		return false
	}

	held := *e
	held.Conns = nil
	held.Bytes = slices.Clone(w.Message(e))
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
func (h *heldResponses) release(o *gatedOutput) {
	if o.hasEnded {
		return
	}

	w := h.worker
	n := len(o.effects)
	if len(o.gateOffsets) > 0 {
		n = o.gateOffsets[0]
	}

	w.fanout.filteredConns = append(w.fanout.filteredConns, o.conn)
	receiver := slices.Clip(w.fanout.filteredConns[len(w.fanout.filteredConns)-1:])
	for _, e := range o.effects[:n] {
		if e.Kind == FxFanout {
			e.Conns = receiver
		}
		w.emitEffect(e)
	}
	h.removeEffects(o, n)

	if slot, ok := w.sessions.byConn.get(uint64(o.conn)); ok {
		if x := w.resumableSessionOf(slot); x != nil {
			x.lastEventSentAt = w.now // lets mustEndAfterOutboxDrop detect that this step has filled the outbox
		}
		w.onOutputReleased(slot)
	}
	if len(o.gateOffsets) == 0 {
		h.drop(o.conn)
	}
}

func (h *heldResponses) removeEffects(o *gatedOutput, n int) {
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

// drop discards the gates and the held output of a connection.
func (h *heldResponses) drop(conn Conn) {
	o := h.byConn[conn]
	if o == nil {
		return
	}

	h.removeEffects(o, len(o.effects))
	o.hasEnded = true
	delete(h.byConn, conn)
	h.countByBucket[bucketOf(uint64(conn))]--
}

func (h *heldResponses) maxBytes() int { return h.worker.limits.queueBytes(maxHeldResponseBytes) }

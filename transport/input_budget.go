package transport

import "errors"

// Buffered input takes memory: partial frames, the fragments of a message, and the messages of a
// paused connection. The message size limit bounds that memory for each connection, and the input
// budget bounds it for all connections together. When the budget is exhausted, the loops find the
// realm and user that hold the most, and close that user's largest connection after notifying its
// client.

// DefaultInputBytesMax is the default memory budget of a node for partially received messages.
const DefaultInputBytesMax = 128 << 20

// Gorged means that the connection's partial input was discarded because the node's input budget is
// exhausted. The handler should notify the client and close the connection.
const Gorged Level = NearlyFull + 1

// ErrInputFull closes a connection whose partially received message does not fit in the node's
// input budget.
var ErrInputFull = errors.New("transport: the node's memory budget for partially received messages is exhausted")

// inputPublishStepBytes is how much a loop's buffered input may grow before the loop adds it to the
// node's total.
const inputPublishStepBytes = 64 << 10

// minReadBytes is the smallest size to which a loop reduces its reads from clients.
const minReadBytes = 4 << 10

// BoundInput sets the memory budget for partially received messages. The budget is at least three
// times MessageBytesMax, so one valid message always fits while its buffer grows by doubling.
// BoundInput may be called from any goroutine.
func (s *Server) BoundInput(bytes int64) {
	s.maxInputBytes.Store(max(bytes, 3*int64(s.cfg.Limits.MessageBytesMax)))
}

func (l *loop) publishInputBytes() { l.bufferedInputBytes.publish(&l.server.inputBytes) }

// updateReadLimit reduces the size of reads once an eighth of the input budget is used. A client
// that is paused keeps the rest of its last read in memory, so full reads from thousands of paused
// publishers would exhaust the budget.
func (l *loop) updateReadLimit() {
	l.maxClientReadBytes = l.limits.ReadBytesPerIteration
	if used, budget := l.server.inputBytes.Load(), l.server.maxInputBytes.Load(); used > budget/8 {
		share := (budget - used) / 4 / int64(l.server.cfg.Loops*max(l.connTable.usedSlotCount, 1))
		l.maxClientReadBytes = int(min(max(share, minReadBytes), int64(l.maxClientReadBytes)))
	}
}

// accountInput updates the input budget with the memory of c's buffered input, and enforces the
// budget.
func (l *loop) accountInput(c *conn) {
	if c.pendingInput != nil || c.extraState != nil || c.chargedInputBytes != 0 {
		l.accountSavedInput(c)
	}
}

func (l *loop) accountSavedInput(c *conn) {
	n := cap(c.pendingInput)
	if c.extraState != nil {
		n += cap(c.extraState.fragmentedPayload) + cap(c.extraState.batchRest)
	}

	grown := n > int(c.chargedInputBytes)
	l.setInputBytes(c, n)
	if !grown {
		return
	}

	if l.bufferedInputBytes.bytes-l.bufferedInputBytes.publishedBytes >= inputPublishStepBytes {
		l.publishInputBytes()
		l.updateReadLimit()
	}

	if l.server.inputBytes.Load() > l.server.maxInputBytes.Load() {
		l.enforceInputBudget(c)
	}
}

// setInputBytes records that the buffered input of c takes n bytes. Small partial frames are very
// common, so to save work they are not charged to a realm and user while at most an eighth of the
// budget is used.
func (l *loop) setInputBytes(c *conn, n int) {
	deltaBytes := int64(n) - int64(c.chargedInputBytes)
	if deltaBytes == 0 {
		return
	}

	l.bufferedInputBytes.bytes += deltaBytes
	s := l.server
	switch {
	case n == 0:
		l.unchargeInput(c)
	case c.inputLedgerNode != nil:
		s.inputLedger.charge(c.inputLedgerNode, deltaBytes, deltaBytes)
		if l.hasLoggedInSince(c, c.inputLedgerNode) {
			c.inputLedgerNode = s.inputLedger.moveConn(l, c, c.inputLedgerNode, int64(n))
		}
	case c.framing != Link && (n > maxPartialFrameCopyBytes || s.inputBytes.Load() > s.maxInputBytes.Load()/8):
		c.inputLedgerNode = s.inputLedger.addConn(l, c)
		s.inputLedger.charge(c.inputLedgerNode, int64(n), int64(n))
	}

	c.chargedInputBytes = uint32(n)
}

func (l *loop) unchargeInput(c *conn) {
	if c.inputLedgerNode != nil {
		l.server.inputLedger.charge(c.inputLedgerNode, -int64(c.chargedInputBytes), -int64(c.chargedInputBytes))
		l.server.inputLedger.removeConn(c.inputLedgerNode)
		c.inputLedgerNode = nil
	}
}

// enforceInputBudget closes connections while the input budget is exceeded. The parameter growing
// is the connection whose input has just grown, or nil.
func (l *loop) enforceInputBudget(growing *conn) {
	l.publishInputBytes()
	for l.server.inputBytes.Load() > l.server.maxInputBytes.Load() {
		var h *ledgerNode
		if growing != nil {
			h = growing.inputLedgerNode
		}

		on, id := l.server.inputLedger.connToEvict(h)
		if on != l {
			if on != nil {
				on.requestBudgetCheck()
			}
			return
		}

		l.evictInput(l.connTable.find(id))
	}
}

// evictInput frees the buffered input of c immediately, and queues the notification that closes c.
// Further input is discarded.
func (l *loop) evictInput(c *conn) {
	l.server.countRefusal(RefusedInput)
	const summary = "a client was disconnected: limits.input_total is reached"
	l.server.warnSampled(summary, l.clientAddrOf(c), "", func() string {
		return "a client was disconnected: the memory budget for partially received messages is exhausted, and " +
			"this client's realm and user were using the most (limits.input_total)"
	})

	l.freeInput(c)
	if c.extraState != nil {
		c.extraState.fragmentedPayload = nil
		c.extraState.batchRest = nil
	}
	l.setInputBytes(c, 0)
	l.publishInputBytes()

	switch c.state {
	case stateOpen:
		// The handler is notified below.
	case stateHandshake:
		l.closeNow(c, ErrInputFull)
		return
	default: // the connection is already closing
		return
	}

	c.flags = c.flags&^(flagPaused|flagReadDisarmed) | flagInputDropped
	l.updatePolledEvents(c)
	l.notifications = append(l.notifications, notification{kind: notifyInputDropped, id: c.id()})
}

// notifyInputEvicted reports to the handler that the connection's input was discarded (the level
// Gorged), so that the handler can send the client a reason. It then closes the connection.
func (l *loop) notifyInputEvicted(id ConnID) {
	if l.connTable.findOpen(id) != nil {
		l.handler.Pressure(id, Gorged)
	}
	if c := l.connTable.findOpen(id); c != nil {
		l.closeWithError(c, ErrInputFull)
	}
}

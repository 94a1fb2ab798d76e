package transport

// onReadable reads from c once and delivers the complete messages.
func (l *loop) onReadable(c *conn) {
	switch {
	case c.state == stateClosing || c.state == stateLingering || c.hasFlag(flagInputDropped):
		l.discardInput(c)
		return
	case c.hasFlag(flagPaused):
		c.flags |= flagReadDisarmed
		l.updatePolledEvents(c)
		return
	case c.hasFlag(flagInputDeferred): // the buffered messages must be delivered first
		return
	}

	if c.tlsAdapter() != nil {
		l.readTLS(c)
	} else if len(c.pendingInput) <= maxPartialFrameCopyBytes {
		l.readIntoSharedBuffer(c)
	} else {
		l.readIntoConnBuffer(c)
	}

	l.accountInput(c)
}

// readIntoSharedBuffer copies the partial frame in c.pendingInput to the loop's shared buffer,
// reads more input behind it, and delivers the complete messages.
func (l *loop) readIntoSharedBuffer(c *conn) {
	saved := copy(l.readBuffer, c.pendingInput)
	n, again, err := readFD(int(c.fd), l.readBuffer[saved:saved+l.readLimit(c)])
	if n <= 0 {
		l.handleEmptyRead(c, again, err)
		return
	}

	l.recordRead(c, n)
	p := l.readBuffer[:saved+n]
	used := l.consumeInput(c, p)
	l.saveInput(c, p[used:])
}

// readLimit returns the most that the next read may take from c.
func (l *loop) readLimit(c *conn) int {
	switch {
	case c.framing == Link:
		return l.limits.ReadBytesPerIteration
	case l.fair.turn.conn == c:
		return l.fair.turn.maxReadBytes
	}
	return l.maxClientReadBytes
}

// readIntoConnBuffer reads directly into c.pendingInput, which avoids copying the large partial
// frame that c.pendingInput holds.
func (l *loop) readIntoConnBuffer(c *conn) {
	saved := len(c.pendingInput)
	c.pendingInput = l.bufferPool.grow(c.pendingInput, minBufferBytes)
	space := c.pendingInput[saved:cap(c.pendingInput)]
	if len(space) > l.limits.ReadBytesPerIteration {
		space = space[:l.limits.ReadBytesPerIteration]
	}

	n, again, err := readFD(int(c.fd), space)
	if n <= 0 {
		l.handleEmptyRead(c, again, err)
		return
	}

	l.recordRead(c, n)
	c.pendingInput = c.pendingInput[:saved+n]
	l.consumeBufferedInput(c)
}

func (l *loop) handleEmptyRead(c *conn, again bool, err error) {
	switch {
	case again:
		return
	case err != nil:
		l.closeNow(c, err)
	default:
		l.onInputEnded(c)
	}
}

func (l *loop) recordRead(c *conn, n int) {
	l.UpdateNow()
	c.lastReadTick = tickOf(l.now)
	c.flags &^= flagPingOutstanding
	l.counters.bytesIn += uint64(n)
	if w := c.window(); w != nil {
		w.onInput(n)
	}
	if c.framing == Link && c.state == stateOpen && l.optionalHandlers.linkActivity != nil {
		l.optionalHandlers.linkActivity.LinkReceiving(c.id())
	}
}

// feedInput delivers the messages in p, and saves an incomplete last frame in c.pendingInput. It
// may modify p, but does not refer to it afterwards.
func (l *loop) feedInput(c *conn, p []byte) {
	if len(c.pendingInput) > 0 {
		c.pendingInput = append(l.bufferPool.grow(c.pendingInput, len(p)), p...)
		l.consumeBufferedInput(c)
		return
	}

	used := l.consumeInput(c, p)
	l.saveInput(c, p[used:])
}

// saveInput copies unconsumed input to c.pendingInput. rest must not alias c.pendingInput.
func (l *loop) saveInput(c *conn, rest []byte) {
	if c.extraState != nil && c.extraState.batchRest != nil {
		l.saveBatchRest(c, rest)
		return
	}
	if len(rest) == 0 || !l.isReading(c) {
		l.freeInput(c)
		return
	}

	if cap(c.pendingInput) < len(rest) || cap(c.pendingInput) > 4*len(rest)+minBufferBytes {
		l.freeInput(c)
		c.pendingInput = l.bufferPool.get(len(rest))
	}
	c.pendingInput = append(c.pendingInput[:0], rest...)
}

// consumeBufferedInput delivers the messages in c.pendingInput, and leaves the rest there.
func (l *loop) consumeBufferedInput(c *conn) {
	used := l.consumeInput(c, c.pendingInput)
	if c.extraState != nil && c.extraState.batchRest != nil {
		l.saveBatchRest(c, c.pendingInput[used:])
		return
	}

	rest := len(c.pendingInput) - used
	if rest == 0 || !l.isReading(c) {
		l.freeInput(c)
		return
	}
	if used == 0 {
		return
	}

	if cap(c.pendingInput) > 4*rest+minBufferBytes {
		small := append(l.bufferPool.get(rest), c.pendingInput[used:]...)
		l.freeInput(c)
		c.pendingInput = small
		return
	}
	c.pendingInput = c.pendingInput[:copy(c.pendingInput, c.pendingInput[used:])]
}

// isReading reports whether the loop will still process the input of c.
func (l *loop) isReading(c *conn) bool {
	return (c.state == stateOpen || c.state == stateHandshake) && !c.hasFlag(flagInputDropped)
}

func (l *loop) freeInput(c *conn) {
	if c.pendingInput != nil {
		l.bufferPool.put(c.pendingInput)
		c.pendingInput = nil
	}
}

// consumeInput delivers the messages in p and returns the number of bytes consumed. It stops early
// if the connection is paused or closed. If the iteration's time is used up, it defers the
// connection to the next iteration.
func (l *loop) consumeInput(c *conn, p []byte) int {
	used := 0
	for used < len(p) && c.acceptsInput() {
		var n int
		// A link over TLS opens with its first data, because only then is the peer's certificate
		// known.
		if c.state == stateHandshake && c.listener.forLinks {
			l.open(c, Link, 0, &Info{})
			continue
		}

		if c.state == stateHandshake {
			n = l.consumeHandshake(c, p[used:])
		} else {
			switch c.framing {
			case WebSocket, WebSocketBatched:
				n = l.consumeWebSocket(c, p[used:])
			case RawSocket:
				n = l.consumeRawFrames(c, p[used:])
			case Link:
				n = l.consumeLinkFrames(c, p[used:])
			}
		}

		if n == 0 {
			break
		}
		used += n
	}

	return used
}

// slowMessageBytes is the message size above which the loop checks its iteration deadline after
// each message. A large message can take long to handle: a link frame may hold a thousand routing
// table changes.
const slowMessageBytes = 4 << 10

// deliverMessage delivers one message and reports whether c accepts another one in this iteration.
func (l *loop) deliverMessage(c *conn, msg []byte) bool {
	l.handler.Received(c.id(), msg)
	if l.countMessage(len(msg)) {
		l.deferInputIfLate(c)
	}
	return c.acceptsInput()
}

// deferInputIfLate defers the remaining input of c if the time of the iteration or of its turn is
// used up.
func (l *loop) deferInputIfLate(c *conn) {
	l.nextClockCheck = l.counters.messagesIn + messagesPerClockCheck

	now := Nanotime()
	if l.fair.turn.conn == c {
		l.endTurnIfLate(now)
	} else if now > l.iterationDeadline && c.acceptsInput() {
		l.deferInput(c)
	}
}

// deferInput schedules the buffered input of c for the start of the next iteration.
func (l *loop) deferInput(c *conn) {
	if !c.hasFlag(flagInputDeferred) {
		c.flags |= flagInputDeferred
		l.deferredSlots = append(l.deferredSlots, c.slot)
	}
}

// resumeDeferredInput delivers the buffered input of the connections that the last iteration
// deferred, or that have been resumed since. Those that do not fit in the iteration's time come
// first in the next one.
func (l *loop) resumeDeferredInput() {
	n := len(l.deferredSlots)
	for i := 0; i < n; {
		if c := l.connTable.connAt(l.deferredSlots[i]); !l.fair.schedules(c) {
			l.resumeInput(c)
		} else if c.hasFlag(flagInputDeferred) {
			l.readOrQueue(c)
			l.deliverNotifications()
		}

		i++
		if i%eventsPerClockCheck == 0 && Nanotime() > l.iterationDeadline {
			n = i
		}
	}

	l.deferredSlots = l.deferredSlots[:copy(l.deferredSlots, l.deferredSlots[n:])]
}

// resumeInput delivers the buffered input of c if it has been deferred.
func (l *loop) resumeInput(c *conn) {
	if c.hasFlag(flagInputDeferred) {
		l.deliverDeferredInput(c)
		l.rearmIfReading(c)
		l.deliverNotifications()
	}
}

func (l *loop) deliverDeferredInput(c *conn) {
	c.flags &^= flagInputDeferred
	if c.acceptsInput() && len(c.pendingInput) > 0 {
		l.consumeBufferedInput(c)
	}

	if st := c.stream(); st != nil && c.acceptsInput() {
		l.deliverStreamInput(c, st)
	}

	l.finishTLSInput(c)
	l.accountInput(c)
}

// Pause implements Loop.
func (l *loop) Pause(id ConnID) {
	if c := l.connTable.findOpen(id); c != nil {
		c.flags |= flagPaused
	}
}

// Resume implements Loop.
func (l *loop) Resume(id ConnID) {
	c := l.connTable.findOpen(id)
	if c == nil || !c.hasFlag(flagPaused) {
		return
	}

	c.flags &^= flagPaused
	c.lastReadTick = tickOf(l.now) // the pause does not count as idle time

	if s := c.tlsAdapter(); len(c.pendingInput) > 0 || c.fd < 0 || (s != nil && s.inputErr != nil) {
		l.deferInput(c)
	}
	l.rearmIfReading(c)
}

// rearmIfReading returns c to the poller, unless it is paused or still has buffered messages. Those
// often pause a publisher again, and thousands of such sockets in the poller would delay the other
// clients.
func (l *loop) rearmIfReading(c *conn) {
	if c.state == stateOpen && c.flags&(flagReadDisarmed|flagPaused|flagInputDeferred) == flagReadDisarmed {
		c.flags &^= flagReadDisarmed
		l.updatePolledEvents(c)
	}
}

// SetLimit implements Loop.
func (l *loop) SetLimit(id ConnID, bytes int) {
	if c := l.connTable.findOpen(id); c != nil {
		l.unchargeInput(c) // a login may have changed the owner that the input is charged to
		c.maxReceiveBytes = min(max(bytes, 0), l.limits.MessageBytesMax)
		if c.framing == Link {
			c.maxReceiveBytes = min(max(bytes, 0), l.limits.LinkFrameBytesMax)
		}
	}
}

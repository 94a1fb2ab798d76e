package transport

import "time"

// A page sees no WebSocket pings, so only messages tell it that its node is alive. If each page
// asks for one, each request wakes the loop. A heartbeat is an empty message that the loop sends
// unasked, together with all others that are due in the same tick of the timer wheel.
//
// While a connection has heartbeats, its timer marks the next one instead of the next ping.

const (
	// heartbeatInterval plus two ticks is less than the 4 s after which a client may ping.
	heartbeatInterval = 3700 * time.Millisecond
	// heartbeatLease is how long heartbeats continue without input. They must not keep the radio of
	// a phone awake whose page is frozen.
	heartbeatLease = 26 * time.Second
)

// SetHeartbeats starts or stops sending an empty message whenever a client has received nothing for
// 3.7 s. Heartbeats also stop when the client has sent nothing for 26 s, or for
// Limits.PingInterval. SetHeartbeats does nothing unless the connection is a WebSocket,
// or if the Loop is implemented outside this package.
func SetHeartbeats(on Loop, id ConnID, wanted bool) {
	l, ok := on.(*loop)
	if !ok {
		return
	}

	c := l.connTable.findOpen(id)
	if c == nil || (c.framing != WebSocket && c.framing != WebSocketBatched) {
		return
	}
	if c.hasFlag(flagAwaitingClose) || c.wantsHeartbeats == wanted {
		return
	}

	if !wanted {
		l.stopHeartbeats(c)
		return
	}
	c.wantsHeartbeats = true
	c.flags &^= flagPingOutstanding // the timer no longer marks the deadline of the pong
	l.setConnTimer(c, l.now+int64(min(heartbeatInterval, l.heartbeatLeaseLeft(c))))
}

// stopHeartbeats returns the timer of c to pings.
func (l *loop) stopHeartbeats(c *conn) {
	c.wantsHeartbeats = false
	l.cancelConnTimer(c)
	if l.limits.PingInterval > 0 {
		l.setConnTimer(c, l.now+int64(l.limits.PingInterval-l.sinceLastRead(c)))
	}
}

// onHeartbeatTimer sends a heartbeat if one is due, and sets the timer for the next one.
func (l *loop) onHeartbeatTimer(c *conn) {
	leaseLeft := l.heartbeatLeaseLeft(c)
	if leaseLeft <= 0 {
		l.stopHeartbeats(c)
		return
	}

	quiet := time.Duration(uint16(tickOf(l.now))-c.lastFlushTick) << tickNanosLog2
	if quiet >= heartbeatInterval {
		quiet = 0
		l.queueHeartbeat(c)
	}
	l.setConnTimer(c, l.now+int64(min(heartbeatInterval-quiet, leaseLeft)))
}

// queueHeartbeat queues an empty message. It is never compressed, which RFC 7692 allows.
func (l *loop) queueHeartbeat(c *conn) {
	// A client whose requests are not being read has to notice that, and queued output needs no
	// help.
	if !c.acceptsInput() || c.queuedBytes > 0 {
		return
	}

	start := uint32(len(l.arena.buf))
	l.arena.buf = appendHeader(l.arena.buf, c.opcode, 0)
	l.arena.pushWholeFrame(c, start)
}

// heartbeatLeaseLeft returns how much longer c gets heartbeats if it stays silent. They end in time
// for its next ping, so they do not delay the detection of a dead client.
func (l *loop) heartbeatLeaseLeft(c *conn) time.Duration {
	lease := heartbeatLease
	if l.limits.PingInterval > 0 {
		lease = min(lease, l.limits.PingInterval)
	}
	return lease - l.sinceLastRead(c)
}

func (l *loop) sinceLastRead(c *conn) time.Duration {
	return time.Duration(tickOf(l.now)-c.lastReadTick) << tickNanosLog2
}

package transport

import (
	"net"
	"time"
)

// A client whose machine has lost power is silent, but so is a client that has nothing to send. A
// WebSocket client gets a ping (conn_close.go). Common RawSocket clients cannot read a PING, so the
// loop checks the age of their last TCP acknowledgement instead. The kernel provokes an
// acknowledgement in three ways, and a running machine responds to all of them, however slowly its
// program reads:
//
//	data is in flight          the kernel retransmits it
//	the client's window is 0   the kernel probes it, at growing intervals
//	all is acknowledged        the kernel sends a keep-alive after Limits.PingInterval
//
// Both kinds of client therefore time out after PingInterval plus PongTimeout.

// tcpStatus is the state of a TCP connection, as reported by TCP_INFO.
type tcpStatus struct {
	sinceLastAck  time.Duration
	sinceLastSend time.Duration // probes of a closed window do not count
	ackedBytes    uint64        // bytes that were acknowledged since the connection began
	receivedBytes uint64        // bytes that have arrived since the connection began
	zeroWindow    bool          // the client's window is 0, and it has acknowledged the last probe

	unsentBytes             int64 // bytes that the kernel has accepted but not sent
	hasUnackedData          bool  // data is unacknowledged
	unsentDespiteOpenWindow bool  // data is unsent although the client's window could hold it
	retransmitTimeouts      uint8 // retransmission timeouts since the last acknowledgement
}

// clientKeepAlive returns the TCP keep-alive settings that match PingInterval and PongTimeout, in
// whole seconds.
func clientKeepAlive(l *Limits) net.KeepAliveConfig {
	if l.PingInterval < 0 {
		return net.KeepAliveConfig{
			Enable:   true,
			Idle:     keepAliveIdleTime,
			Interval: keepAliveIdleTime / keepAliveProbes,
			Count:    keepAliveProbes,
		}
	}

	pong := max(l.PongTimeout/time.Second, 1)
	count := min(pong, keepAliveProbes)
	return net.KeepAliveConfig{
		Enable:   true,
		Idle:     wholeSeconds(l.PingInterval),
		Interval: pong / count * time.Second,
		Count:    int(count),
	}
}

func wholeSeconds(d time.Duration) time.Duration {
	return max((d + time.Second - 1).Truncate(time.Second), time.Second)
}

// onTimer is called when the timer of c fires.
func (l *loop) onTimer(c *conn) {
	switch {
	case c.state != stateOpen || c.hasFlag(flagAwaitingClose):
		l.pingOrExpireConn(c)
	case c.wantsHeartbeats:
		l.onHeartbeatTimer(c)
	case c.framing == RawSocket:
		l.checkRawLiveness(c)
	case c.hasFlag(flagPingOutstanding) && l.sinceLastWrite(c) < l.limits.PongTimeout:
		// The ping is queued behind other output, which the client is still reading.
		l.setConnTimer(c, l.now+int64(l.limits.PongTimeout))
	default:
		l.pingOrExpireConn(c)
	}
}

// sinceLastWrite returns the time since the socket of c last accepted data from the backlog (the
// output that it could not accept at first).
func (l *loop) sinceLastWrite(c *conn) time.Duration {
	return time.Duration(int64(tickOf(l.now)-c.lastWriteTick) << tickNanosLog2)
}

// checkRawLiveness closes a RawSocket connection whose client has acknowledged nothing for
// PingInterval plus PongTimeout. Otherwise it schedules the next check.
func (l *loop) checkRawLiveness(c *conn) {
	ping := int64(wholeSeconds(l.limits.PingInterval))
	pong := int64(max(l.limits.PongTimeout, time.Second))
	if idleTime := int64(tickOf(l.now)-c.lastReadTick) << tickNanosLog2; idleTime < ping {
		l.setConnTimer(c, l.now+ping-idleTime)
		return
	}

	status, ok := l.queryTCPStatus(c)
	if !ok { // a Unix socket, QUIC (which has its own keep-alive), or a system without TCP_INFO
		return
	}

	wasSuspect := c.hasFlag(flagPingOutstanding)
	recheckIn, suspect, lost := status.checkLiveness(time.Duration(ping), time.Duration(pong), wasSuspect)
	switch {
	case !lost:
		c.flags &^= flagPingOutstanding
		if suspect {
			c.flags |= flagPingOutstanding
		}
		l.setConnTimer(c, l.now+int64(recheckIn))
	case l.poller.hasUnhandledEvents():
		// The client's response may be among the events that this iteration has not handled.
		l.setConnTimer(c, l.now)
	default:
		l.closeNow(c, ErrNoPong)
	}
}

// checkLiveness evaluates the TCP status, and returns the time until the next check. suspect is
// true if the client's acknowledgement is overdue. lost is true if it was already overdue at the
// previous check (wasSuspect), and the client has acknowledged nothing for ping plus pong.
func (s *tcpStatus) checkLiveness(
	ping, pong time.Duration,
	wasSuspect bool,
) (recheckIn time.Duration, suspect, lost bool) {
	switch {
	case s.sinceLastAck < ping:
		return ping - s.sinceLastAck, false, false
	case s.zeroWindow:
		return ping, false, false
	case !wasSuspect || s.sinceLastAck < ping+pong:
		return pong, true, false
	}
	return 0, true, true
}

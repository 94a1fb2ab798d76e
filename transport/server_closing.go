package transport

import "time"

// When the process exits, a client's next packet resets its connection, which discards the output
// that it has not read. A node must therefore wait for slow readers, but not for clients that are
// asleep. Only their progress tells them apart.

// These are the times without progress after which a client counts as asleep.
const (
	// replyPatience applies to a client whose output has been sent.
	replyPatience = 300 * time.Millisecond
	// outputPatience applies while output may be unread.
	outputPatience = 600 * time.Millisecond
	// readerPatience applies once a client has shown that it reads, because a slow reader's TCP
	// window opens in large steps.
	readerPatience = 3 * time.Second
)

// ClosingWatch finds out whether a server that is about to stop still has clients that read or
// respond. It is not safe for concurrent use.
type ClosingWatch struct {
	server      *Server
	clients     map[any]*watchedClient // by *conn or *detachedConn
	activeUntil int64
}

// clientProgress changes whenever a client reads or sends something.
type clientProgress struct {
	waitingBytes              int64 // output that has not been sent
	ackedBytes, receivedBytes uint64
	streamProgressAt          int64
	// The client has been sent much, and has not replied to GOODBYE, so its own kernel may hold a
	// backlog.
	mayBeBehind bool
}

type watchedClient struct {
	first, last clientProgress
	changedAt   int64
}

// WatchClosing returns a watch of the server's clients. From then on, each HTTP response closes its
// connection, so that a proxy does not send a request on it just when the server stops.
func (s *Server) WatchClosing() *ClosingWatch {
	s.httpServer.closesConns.Store(true)
	return &ClosingWatch{server: s, clients: map[any]*watchedClient{}}
}

// HasActiveClients reports whether a client has made progress recently. The caller has to poll it.
// runOnLoop must run f on the loop with the given index, and wait for it.
func (w *ClosingWatch) HasActiveClients(runOnLoop func(index int, f func())) bool {
	w.activeUntil = 0
	now := Nanotime()
	for i, l := range w.server.loops {
		runOnLoop(i, func() { w.observeLoop(l, now) })
	}

	for key := range w.server.httpServer.openConns.Range {
		var status tcpStatus
		if socket, isTCP := tcpSocketOf(key.(*detachedConn).Conn); isTCP {
			status, _ = tcpStatusOfSocket(socket)
		}
		w.observe(key, progressOf(status), status.mayBeReading(), now)
	}
	return now < w.activeUntil
}

func progressOf(s tcpStatus) clientProgress {
	return clientProgress{waitingBytes: s.unsentBytes, ackedBytes: s.ackedBytes, receivedBytes: s.receivedBytes}
}

func (w *ClosingWatch) observeLoop(l *loop, now int64) {
	for _, page := range l.connTable.pages {
		for i := range page {
			c := &page[i]
			if c.state == stateFree || c.state == stateDead || c.framing == Link {
				continue
			}

			status, _ := l.queryTCPStatus(c)
			p := progressOf(status)
			p.waitingBytes += int64(c.queuedBytes)
			p.mayBeBehind = c.state == stateOpen && !c.hasFlag(flagPaused) && p.ackedBytes >= readProgressStepBytes
			if s := c.stream(); s != nil {
				p.streamProgressAt = s.lastProgressAt.Load()
			}

			// A paused connection still has its session, so its pings and requests prove nothing.
			if known := w.clients[c]; known != nil && c.hasFlag(flagPaused) {
				known.last.ackedBytes = p.ackedBytes
				known.last.receivedBytes = p.receivedBytes
			}

			w.observe(c, p, status.mayBeReading() || l.isReadingBacklog(c), now)
		}
	}
}

// mayBeReading reports whether output waits behind a TCP window that has closed recently. A slow
// reader and a client that has just fallen asleep then look the same, and the reader must not lose
// its events. A phone that has left the network causes retransmissions instead.
func (s tcpStatus) mayBeReading() bool {
	return s.unsentBytes > 0 && s.retransmitTimeouts == 0 && s.sinceLastSend < readerPatience
}

// isReadingBacklog reports whether the client on c has recently read a part of its backlog.
func (l *loop) isReadingBacklog(c *conn) bool {
	if c.outputBacklog == nil || l.sinceLastWrite(c) >= readerPatience {
		return false
	}

	// Fewer bytes at the start of a backlog may only have filled the kernels' buffers.
	m := &c.outputBacklog.readMeter
	return m.socketAcceptedBytes > 4*maxKernelUnsentBytes || m.pace.IsReadingSlowly()
}

func (w *ClosingWatch) observe(key any, p clientProgress, isReading bool, now int64) {
	c := w.clients[key]
	if c == nil {
		c = &watchedClient{first: p, last: p, changedAt: now}
		w.clients[key] = c
	}
	if p != c.last {
		c.last = p
		c.changedAt = now
	}
	w.activeUntil = max(w.activeUntil, c.changedAt+int64(c.patience(isReading)))
}

func (c *watchedClient) patience(isReading bool) time.Duration {
	hasRead := c.first.waitingBytes-c.last.waitingBytes >= readProgressStepBytes ||
		c.last.ackedBytes >= c.first.ackedBytes+maxKernelUnsentBytes
	hasResponded := c.last.receivedBytes != c.first.receivedBytes
	hadBacklog := c.first.waitingBytes >= readProgressStepBytes || c.last.mayBeBehind

	switch {
	case isReading || hasRead || (hasResponded && hadBacklog):
		return readerPatience
	case c.last.waitingBytes > 0 || hadBacklog:
		return outputPatience
	}
	return replyPatience
}

package transport

import "slices"

// LinkActivity is an optional interface of a [Handler] that needs to know about input on a link
// before its frame is complete. On a slow path, one frame can take seconds to arrive.
type LinkActivity interface {
	// LinkReceiving is called for each read from a link connection, before the frames of that read
	// are delivered. It must not call any method of the Loop except Now.
	LinkReceiving(c ConnID)
}

// maxLinkReadsPerIteration is how often readLinks reads from one link. With the default limits,
// that completes the largest frame that a node writes.
const maxLinkReadsPerIteration = 5

// readLinks serves the links ahead of the ready clients. The loop calls it in each iteration that
// cannot handle all ready sockets. Otherwise a link would wait behind thousands of clients, and its
// peer would take this node for dead.
func (l *loop) readLinks() {
	t := &l.connTable
	l.fair.linksAreBehind = false
	if len(t.links) == 0 {
		return
	}

	t.removeClosedLinks()
	if n := len(t.links); n > 1 { // the first link may use up the time, so the links take turns at being first
		first := t.links[0]
		copy(t.links, t.links[1:])
		t.links[n-1] = first
	}

	for _, id := range t.links {
		if c := t.findOpen(id); c != nil && c.fd >= 0 && l.serveLink(c) {
			l.fair.linksAreBehind = true
		}
	}

	l.iterationDeadline = Nanotime() + int64(l.limits.IterationTime) // busy links must not use up the clients' time
}

// serveLink writes the backlog of a link and reads its input, without waiting for the poller to
// report them. It reports whether it has run out of time before the end of the input.
func (l *loop) serveLink(c *conn) (isBehind bool) {
	if c.hasFlag(flagHasBacklog) {
		l.onWritable(c)
	}
	l.resumeInput(c)

	for range maxLinkReadsPerIteration {
		if c.state != stateOpen || !c.acceptsInput() {
			break
		}

		before := l.counters.bytesIn
		l.onReadable(c)
		isBehind = l.counters.bytesIn-before >= uint64(l.limits.ReadBytesPerIteration)/2
		if l.counters.bytesIn == before || Nanotime() > l.iterationDeadline {
			break
		}
	}

	isBehind = isBehind || c.hasFlag(flagInputDeferred)
	l.deliverNotifications()
	return isBehind
}

func (t *connTable) addLink(c *conn) {
	if len(t.links) == cap(t.links) {
		t.links = slices.Clone(t.links) // readLinks may be iterating over the old slice
		t.removeClosedLinks()
	}
	t.links = append(t.links, c.id())
}

func (t *connTable) removeClosedLinks() {
	t.links = slices.DeleteFunc(t.links, func(id ConnID) bool { return t.findOpen(id) == nil })
}

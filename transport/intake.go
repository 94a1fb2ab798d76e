package transport

import (
	"errors"
	"sync/atomic"
)

// Messages that clients have begun and not ended take memory: partial frames, the fragments of a message, and
// what waits while a connection is paused. The largest message bounds each connection, and one budget bounds
// all of them together. When the budget is used up, the connection that takes the most of it ends, and its
// client is told.

// DefaultInputBytesMax is the default memory budget of a node for partially received messages.
const DefaultInputBytesMax = 128 << 20

// Gorged means that the connection's partial input was discarded because the node's input budget is
// exhausted. The handler should notify the client and close the connection.
const Gorged Level = NearlyFull + 1

// ErrInputFull closes a connection whose partially received message does not fit in the node's
// input budget.
var ErrInputFull = errors.New("transport: the node's memory budget for partially received messages is exhausted")

// inputStepBytes is how far a loop's own count may be ahead of what the others know of it.
const inputStepBytes = 64 << 10

// BoundInput sets the memory budget for partially received messages. The budget is at least three
// times MessageBytesMax, so one valid message always fits while its buffer grows by doubling.
// BoundInput may be called from any goroutine.
func (s *Server) BoundInput(bytes int64) {
	s.inputMax.Store(max(bytes, 3*int64(s.cfg.Limits.MessageBytesMax)))
}

// inputUsage accounts for one loop's partially received messages. Other loops use only its atomic fields.
type inputUsage struct {
	sharedCounter              // the sum of conn.kept, published to Server.input
	heaviest      atomic.Int64 // at least the largest conn.kept of a client
	relieving     atomic.Bool  // a mailRelieve is in the mailbox
}

func (l *loop) shareInput() { l.input.publish(&l.server.input) }

// weigh counts what c keeps of its input.
func (l *loop) weigh(c *conn) {
	if c.in != nil || c.x != nil || c.kept != 0 {
		l.weighKept(c)
	}
}

func (l *loop) weighKept(c *conn) {
	n := cap(c.in)
	if c.x != nil {
		n += cap(c.x.fragments) + cap(c.x.replay)
	}
	more := n - int(c.kept)
	if more == 0 {
		return
	}
	c.kept = uint32(n)
	l.input.bytes += int64(more)
	if more < 0 {
		return
	}
	if int64(n) > l.input.heaviest.Load() {
		l.input.heaviest.Store(int64(n))
	}
	if l.input.bytes-l.input.published >= inputStepBytes {
		l.shareInput()
	}
	if l.server.input.Load() > l.server.inputMax.Load() {
		l.relieve()
	}
}

// relieve ends the connections with the most unfinished input, until a sixteenth of the budget is free. So
// the next search is some time away. If another loop has heavier connections, relieve tells that loop to end
// them.
func (l *loop) relieve() {
	l.shareInput()
	enough := l.server.inputMax.Load() / 16 * 15
	for l.server.input.Load() > l.server.inputMax.Load() {
		most := l.weighAll()
		for _, o := range l.server.loops {
			if o != l && o.input.heaviest.Load() > most {
				if !o.input.relieving.Swap(true) {
					o.post(mail{kind: mailRelieve})
				}
				return
			}
		}
		if most == 0 {
			return
		}
		for _, p := range l.table.pages {
			for i := range p {
				if c := &p[i]; int64(c.kept) > most/2 && l.server.input.Load() > enough && c.framing != Link {
					l.gorged(c)
				}
			}
		}
	}
}

// weighAll finds the most that one client of this loop keeps.
func (l *loop) weighAll() int64 {
	most := uint32(0)
	for _, p := range l.table.pages {
		for i := range p {
			if c := &p[i]; c.framing != Link {
				most = max(most, c.kept)
			}
		}
	}
	l.input.heaviest.Store(int64(most))
	return int64(most)
}

// gorged drops at once what c keeps, and lets the handler tell the client why it ends. Further input is read
// and dropped.
func (l *loop) gorged(c *conn) {
	l.server.refuse(RefusedInput)
	l.server.notice("a client was disconnected: limits.input_total is reached", l.speakerOf(c), "", func() string {
		return "a client was disconnected: the memory budget for partially received messages is exhausted, and " +
			"this client was using the most (limits.input_total)"
	})
	l.dropIn(c)
	if c.x != nil {
		c.x.fragments, c.x.replay = nil, nil
	}
	l.input.bytes -= int64(c.kept)
	c.kept = 0
	l.shareInput()
	switch c.state {
	case stateOpen:
	case stateGreeting:
		l.finish(c, ErrInputFull)
		return
	default: // it is ending already
		return
	}
	c.flags = c.flags&^(flagPaused|flagParked) | flagGorged
	l.interest(c)
	l.notes = append(l.notes, note{kind: noteGorged, id: c.id()})
}

// tellGorged lets the handler say why, and sees to it that c ends.
func (l *loop) tellGorged(id ConnID) {
	if l.table.opened(id) != nil {
		l.h.Pressure(id, Gorged)
	}
	if c := l.table.opened(id); c != nil {
		l.fail(c, ErrInputFull)
	}
}

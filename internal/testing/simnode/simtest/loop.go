package simtest

import (
	"errors"
	"slices"
	"syscall"
	"time"

	"kleeblatt/internal/worker"
	"kleeblatt/transport"
)

var errUnreachable = errors.New("simtest: the node is unreachable")

// Loop is the transport.Loop of one executor.
type Loop struct {
	Node     *Node
	Handler  transport.Handler
	Due      bool  // the loop has input, so the next World.Run runs it
	Deadline int64 // when the handler wants its next iteration; 0 if it has no deadline
	Conns    []*Conn
	Paused   map[transport.ConnID]bool

	// The number of messages that the loop has sent to its clients, the last of them, and a
	// callback for each.
	Sent   int
	Last   []byte
	OnSend func(to transport.ConnID, body []byte) // may be nil

	world     *World
	name      string // the name of the loop's node
	index     int
	woken     bool
	in, spare inbox
}

// Conn is a connection of a Loop.
type Conn struct {
	ID     transport.ConnID
	Remote *Conn // the other end of a link; nil for a client
	Closed bool
	Silent bool // data sent on this connection never arrives
	loop   *Loop
}

// inbox is the input of a loop's next iteration, in order.
type inbox struct {
	bytes []byte
	list  []input
}

// input is a function to call, or a range of the inbox's bytes that a connection has received.
type input struct {
	do       func()
	conn     *Conn
	from, to int
}

func newLoop(n *Node, name string, index int) *Loop {
	return &Loop{Node: n, Due: true, Paused: map[transport.ConnID]bool{}, world: n.world, name: name, index: index}
}

// Worker returns the loop's worker.
func (l *Loop) Worker() *worker.Worker { return l.Node.Worker(l.index) }

// RunIteration runs one loop iteration.
func (l *Loop) RunIteration() {
	l.Due = false
	if l.woken {
		l.woken = false
		l.Handler.Woken()
	}
	l.in, l.spare = l.spare, l.in
	for _, in := range l.spare.list {
		switch {
		case in.do != nil:
			in.do()
		case !in.conn.Closed && !l.world.Isolated[l.name]:
			l.Handler.Received(in.conn.ID, l.spare.bytes[in.from:in.to:in.to])
		}
	}
	clear(l.spare.list)
	l.spare.list = l.spare.list[:0]
	l.spare.bytes = l.spare.bytes[:0]
	next, again := l.Handler.EndIteration(l.world.Now)
	l.Deadline = next
	l.Due = l.Due || again
}

// Later calls f in the next iteration, behind the input that has arrived so far.
func (l *Loop) Later(f func()) {
	l.in.list = append(l.in.list, input{do: f})
	l.Due = true
}

// Open adds a connection without notifying the handler.
func (l *Loop) Open() *Conn {
	c := &Conn{ID: transport.ConnID(1<<32 | uint64(len(l.Conns))), loop: l}
	l.Conns = append(l.Conns, c)
	return c
}

// conn returns the connection with an id, or nil if it is closed.
func (l *Loop) conn(id transport.ConnID) *Conn {
	if c := l.Conns[id.Slot()]; !c.Closed {
		return c
	}
	return nil
}

func (c *Conn) arrive(body []byte) {
	to := c.loop
	at := len(to.in.bytes)
	to.in.bytes = append(to.in.bytes, body...)
	to.in.list = append(to.in.list, input{conn: c, from: at, to: len(to.in.bytes)})
	to.Due = true
}

// Now implements transport.Loop.
func (l *Loop) Now() int64 { return l.world.Now }

// Wake implements transport.Loop.
func (l *Loop) Wake() { l.woken = true }

// Send implements transport.Loop.
func (l *Loop) Send(id transport.ConnID, body []byte, _ bool) bool {
	c := l.conn(id)
	w := l.world
	if c == nil {
		return false
	}
	if c.Remote == nil {
		l.Sent++
		if l.OnSend != nil {
			l.OnSend(id, body)
		}
		l.Last = append(l.Last[:0], body...)
		return true
	}
	if w.Isolated[l.name] || c.Silent {
		return true
	}
	direction := [2]string{l.name, c.Remote.loop.name}
	if queued, held := w.held[direction]; held {
		w.held[direction] = append(queued, Packet{Bytes: slices.Clone(body), to: c.Remote})
		return true
	}
	if w.Latency > 0 {
		w.InFlight = append(w.InFlight, Packet{Bytes: slices.Clone(body), at: w.Now + int64(w.Latency), to: c.Remote})
		return true
	}
	c.Remote.arrive(body)
	return true
}

// Fanout implements transport.Loop.
func (l *Loop) Fanout(ids []transport.ConnID, body []byte) {
	for _, id := range ids {
		l.Send(id, body, false)
	}
}

// Pause implements transport.Loop. It only records the call.
func (l *Loop) Pause(id transport.ConnID) { l.Paused[id] = true }

// Resume implements transport.Loop.
func (l *Loop) Resume(id transport.ConnID) { delete(l.Paused, id) }

// SetLimit implements transport.Loop. Messages have no size limit.
func (l *Loop) SetLimit(transport.ConnID, int) {}

// Queued implements transport.Loop. Connections have no outbox.
func (l *Loop) Queued(transport.ConnID) int { return 0 }

// Close implements transport.Loop.
func (l *Loop) Close(id transport.ConnID, _ time.Duration) { l.Reset(id) }

// Part implements transport.Loop.
func (l *Loop) Part(id transport.ConnID, _ time.Duration) { l.Reset(id) }

// Refuse implements transport.Loop.
func (l *Loop) Refuse(id transport.ConnID, _ time.Duration, _ []byte, _ string) { l.Reset(id) }

// Describe implements transport.Loop.
func (l *Loop) Describe(id transport.ConnID) (transport.Info, bool) {
	return transport.Info{}, l.conn(id) != nil
}

// Reset implements transport.Loop.
func (l *Loop) Reset(id transport.ConnID) {
	c := l.conn(id)
	if c == nil {
		return
	}
	c.Closed = true
	l.Later(func() { l.Handler.Closed(id, nil) })
	if remote := c.Remote; remote != nil && !remote.Closed {
		remote.loop.Later(func() {
			if !remote.Closed {
				remote.Closed = true
				remote.loop.Handler.Closed(remote.ID, nil)
			}
		})
	}
}

// Move implements transport.Mover.
func (l *Loop) Move(id transport.ConnID, to transport.Loop, tag uint64) bool {
	c := l.conn(id)
	target := to.(*Loop)
	if c == nil || c.Remote.Closed {
		return false
	}
	moved := target.Open()
	c.Closed, moved.Remote, c.Remote.Remote = true, c.Remote, moved
	target.Later(func() { target.Handler.Opened(moved.ID, &transport.Info{Framing: transport.Link, Tag: tag}) })
	return true
}

// Dial implements transport.Loop.
func (l *Loop) Dial(_, address string, tag uint64, _ time.Duration) {
	w := l.world
	to := w.Ports[address]
	if to == nil || w.Isolated[address] || w.Isolated[l.name] {
		err := errUnreachable
		if w.Refusing[address] || w.Refusing[l.name] {
			err = syscall.ECONNREFUSED
		}
		l.Later(func() { l.Handler.DialFailed(tag, err) })
		return
	}
	ours := l.Open()
	theirs := to.Open()
	ours.Remote, theirs.Remote = theirs, ours
	l.Later(func() { l.Handler.Opened(ours.ID, &transport.Info{Framing: transport.Link, Tag: tag}) })
	to.Later(func() { to.Handler.Opened(theirs.ID, &transport.Info{Framing: transport.Link}) })
}

// UpdateNow does nothing, because Now follows the virtual clock.
func (l *Loop) UpdateNow() {}

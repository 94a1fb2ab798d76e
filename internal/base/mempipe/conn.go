package mempipe

import (
	"net"
	"time"
)

// Conn is one end of a connection. It is safe for concurrent use.
type Conn struct{ in, out *queue }

// New returns both ends of a connection.
func New() (*Conn, *Conn) {
	a := newQueue()
	b := newQueue()
	return &Conn{a, b}, &Conn{b, a}
}

// Read implements net.Conn.
func (c *Conn) Read(p []byte) (int, error) { return c.in.read(p) }

// TryRead is Read, but returns 0 and no error instead of blocking.
func (c *Conn) TryRead(p []byte) (int, error) { return c.in.tryRead(p) }

// IsReadable reports whether Read would return without blocking.
func (c *Conn) IsReadable() bool {
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	return c.in.isReadable()
}

// NotifyWhenReadable calls f once, as soon as there is data to read or either end is closed. f runs
// in the goroutine that causes this, and must neither block nor use the connection.
func (c *Conn) NotifyWhenReadable(f func()) { c.in.notifyWhenReadable(f) }

// Write implements net.Conn. If p does not fit in the buffer, it blocks until the other end has
// read p.
func (c *Conn) Write(p []byte) (int, error) { return c.out.write(p) }

// TryWrite writes all of p without blocking, or nothing, and reports whether it has written. It
// ignores the deadline.
func (c *Conn) TryWrite(p []byte) bool { return c.out.tryWrite(p) }

// Close implements net.Conn. The other end can still read the data of completed writes.
func (c *Conn) Close() error {
	c.in.close(&c.in.reader)
	c.out.close(&c.out.writer)
	return nil
}

// SetDeadline implements net.Conn.
func (c *Conn) SetDeadline(t time.Time) error {
	c.SetReadDeadline(t)
	return c.SetWriteDeadline(t)
}

// SetReadDeadline implements net.Conn.
func (c *Conn) SetReadDeadline(t time.Time) error {
	c.in.reader.setDeadline(t)
	return nil
}

// SetWriteDeadline implements net.Conn.
func (c *Conn) SetWriteDeadline(t time.Time) error {
	c.out.writer.setDeadline(t)
	return nil
}

// LocalAddr implements net.Conn.
func (*Conn) LocalAddr() net.Addr { return address{} }

// RemoteAddr implements net.Conn.
func (*Conn) RemoteAddr() net.Addr { return address{} }

type address struct{}

func (address) Network() string { return "pipe" }
func (address) String() string  { return "pipe" }

package client

import (
	"crypto/tls"
	"net"
	"sync"
)

// eagerWriter splits a write into a part that cannot block, which the sender runs itself, and the
// rest. Most writes have no rest, which saves the switch to another goroutine.
type eagerWriter interface {
	// start reports whether it has written all data. If not, finish must be called next.
	start(data []byte) bool
	finish() error
}

func newEagerWriter(conn net.Conn) eagerWriter {
	switch typed := conn.(type) {
	case *tls.Conn:
		if records, ok := typed.NetConn().(*recordConn); ok {
			return &tlsWriter{conn: typed, records: records}
		}
	case interface{ TryWrite(data []byte) bool }: // a pipe to an embedded node
		return &plainWriter{conn: conn, tryWrite: func(data []byte) int {
			if typed.TryWrite(data) {
				return len(data)
			}
			return 0
		}}
	}
	return &plainWriter{conn: conn, tryWrite: newSocketWriter(conn).tryWrite}
}

type plainWriter struct {
	conn     net.Conn
	tryWrite func(data []byte) (written int)
	rest     []byte
}

func (w *plainWriter) start(data []byte) bool {
	if written := w.tryWrite(data); written < len(data) {
		w.rest = data[written:]
	}
	return w.rest == nil
}

func (w *plainWriter) finish() error {
	_, err := w.conn.Write(w.rest)
	w.rest = nil
	return err
}

// tlsWriter encrypts all data at once, because crypto/tls cannot continue an interrupted write.
type tlsWriter struct {
	conn    *tls.Conn
	records *recordConn
	err     error
}

func (w *tlsWriter) start(data []byte) bool {
	w.records.hold()
	_, w.err = w.conn.Write(data)
	return w.err == nil && w.records.releaseIfEmpty()
}

func (w *tlsWriter) finish() error {
	for w.err == nil && !w.records.releaseIfEmpty() {
		_, w.err = w.records.Conn.Write(w.records.takeUnsent())
	}
	return w.err
}

// recordConn is the connection below TLS. Between hold and releaseIfEmpty, it keeps the records
// that the socket does not take at once.
type recordConn struct {
	net.Conn
	socket *socketWriter

	mu        sync.Mutex // Read and Close of a tls.Conn write records too
	isHolding bool
	isBehind  bool // a record has been kept, so the later ones must follow it
	unsent    []byte
}

func newRecordConn(conn net.Conn) *recordConn {
	return &recordConn{Conn: conn, socket: newSocketWriter(conn)}
}

func (c *recordConn) Write(record []byte) (int, error) {
	c.mu.Lock()
	if !c.isHolding {
		c.mu.Unlock()
		return c.Conn.Write(record)
	}
	defer c.mu.Unlock()

	written := 0
	if !c.isBehind {
		written = c.socket.tryWrite(record)
		c.isBehind = written < len(record)
	}
	c.unsent = append(c.unsent, record[written:]...)
	return len(record), nil
}

func (c *recordConn) hold() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isHolding = true
	c.isBehind = false
}

func (c *recordConn) releaseIfEmpty() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isHolding = len(c.unsent) > 0
	return !c.isHolding
}

func (c *recordConn) takeUnsent() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()

	unsent := c.unsent
	c.unsent = nil
	return unsent
}

//go:build unix

package client

import (
	"net"
	"syscall"
)

// socketWriter writes to a plain TCP or Unix connection without blocking.
type socketWriter struct {
	socket  syscall.RawConn
	write   func(fd uintptr) bool // created once, so that a write allocates nothing
	data    []byte
	written int
}

// newSocketWriter returns nil for any other connection, because its Write must not be bypassed.
func newSocketWriter(conn net.Conn) *socketWriter {
	w := &socketWriter{}
	switch conn := conn.(type) {
	case *net.TCPConn:
		w.socket, _ = conn.SyscallConn()
	case *net.UnixConn:
		w.socket, _ = conn.SyscallConn()
	}
	if w.socket == nil {
		return nil
	}

	w.write = func(fd uintptr) bool {
		w.written, _ = syscall.Write(int(fd), w.data)
		return true
	}
	return w
}

// tryWrite returns the number of bytes that the socket has taken. It leaves errors to the blocking
// write of the rest. w may be nil.
func (w *socketWriter) tryWrite(data []byte) int {
	if w == nil {
		return 0
	}

	w.data = data
	w.written = 0
	w.socket.Write(w.write)
	w.data = nil
	return max(w.written, 0)
}

package transport

import (
	"net"
	"time"
)

// Client describes the client on whose behalf a pipe is opened.
type Client struct {
	Address string // an IP address without a port, "" for a Unix socket, or Untold
	Secure  bool   // the client connected over TLS
	// Quiet is set if the client tries several authentication methods in turn, and the code that
	// opened the pipe reports the final outcome.
	Quiet bool
}

// Untold is the Client.Address of a pipe that several clients share.
const Untold = "several clients"

// PipeFor opens an in-process RawSocket connection to the server. It lets transports without a
// socket use the loops under the same limits as other clients, including the connection limit. The
// caller must start the handshake.
func (s *Server) PipeFor(client Client) (net.Conn, error) {
	s.mu.Lock()
	deaf := s.deaf || !s.started
	s.mu.Unlock()
	if deaf {
		return nil, ErrStopped
	}
	mine, theirs := net.Pipe()
	s.adoptStream(&listener{fd: -1, raw: true, pipe: true, addr: theirs.LocalAddr()}, pipe{theirs, client})
	return mine, nil
}

// pipe ends a write that the other side does not read. Unlike a socket, a net.Pipe has no buffer that takes
// the last bytes.
type pipe struct {
	net.Conn
	client Client
}

// RemoteAddr is where the client is whom the other end speaks for.
func (p pipe) RemoteAddr() net.Addr { return pipeAddr(p.client.Address) }

// pipeAddr is an address without a port, or "".
type pipeAddr string

func (pipeAddr) Network() string  { return "pipe" }
func (a pipeAddr) String() string { return string(a) }

func (p pipe) Write(b []byte) (int, error) {
	p.SetWriteDeadline(time.Now().Add(pipeWriteTimeout))
	return p.Conn.Write(b)
}

// CloseWrite closes both ways, since there is no other: what was written has been read by then.
func (p pipe) CloseWrite() error { return p.Close() }

// pipeWriteTimeout is how long the other end may leave a message unread; it lives in the same process.
const pipeWriteTimeout = 10 * time.Second

package baseline

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// The first byte of a connection selects its protocol.
const (
	forLog       byte = 'R' // the Raft library's messages
	forProposals byte = 'P' // forwarded entries, each with a 4-byte length prefix; no replies
	forQueries   byte = 'Q' // see query.go
)

const (
	dialTimeout = time.Second
	// firstByteTimeout is how long an accepted connection may take to send its
	// protocol byte.
	firstByteTimeout = 5 * time.Second
	// readAhead is the read buffer size of a proposal connection.
	readAhead = 16 << 10
	// maxAccepted bounds the connections that wait for the library's Accept.
	maxAccepted = 64
)

// stream multiplexes Raft messages, proposals and queries on one TCP port. It
// implements raft.StreamLayer.
type stream struct {
	net.Listener
	advertisedAddr address // the advertised address
	logs           chan net.Conn
	propose        func(b []byte) error
	asked          func(c net.Conn)
	closed         chan struct{}
	once           sync.Once
	group          sync.WaitGroup
	mu             sync.Mutex
	open           map[net.Conn]struct{} // all connections except the library's
	sent           atomic.Uint64         // bytes written, on both accepted and dialed connections
}

// counted is a connection that adds the bytes it writes to stream.sent.
type counted struct {
	net.Conn
	sent *atomic.Uint64
}

// Write implements io.Writer.
func (c counted) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.sent.Add(uint64(n))
	return n, err
}

// address is an advertised address, which may differ from the bound one.
type address string

// Network implements net.Addr.
func (address) Network() string { return "tcp" }

// String implements net.Addr.
func (a address) String() string { return string(a) }

// listen binds the address at. Peers are given advertised, or the bound address
// if advertised is empty.
func listen(at, advertised string, propose func([]byte) error, asked func(net.Conn)) (*stream, error) {
	ln, err := net.Listen("tcp", at)
	if err != nil {
		return nil, fmt.Errorf("opening the Raft port: %w", err)
	}
	if advertised == "" {
		advertised = ln.Addr().String()
	}
	s := &stream{
		Listener: ln, advertisedAddr: address(advertised), logs: make(chan net.Conn, maxAccepted), propose: propose,
		asked:  asked,
		closed: make(chan struct{}), open: map[net.Conn]struct{}{},
	}
	return s, nil
}

// serve starts accepting connections in the background.
func (s *stream) serve() { s.group.Go(s.acceptAll) }

func (s *stream) acceptAll() {
	for {
		c, err := s.Listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			continue
		}
		if c := (counted{c, &s.sent}); s.keep(c) {
			s.group.Go(func() { s.greet(c) })
		}
	}
}

// greet reads the protocol byte and dispatches the connection.
func (s *stream) greet(c net.Conn) {
	defer s.forget(c)
	c.SetDeadline(time.Now().Add(firstByteTimeout))
	var first [1]byte
	if _, err := io.ReadFull(c, first[:]); err != nil {
		c.Close()
		return
	}
	c.SetDeadline(time.Time{})
	switch first[0] {
	case forLog:
		select {
		case s.logs <- c:
		case <-s.closed:
			c.Close()
		}
	case forProposals:
		s.proposals(c)
		c.Close()
	case forQueries:
		s.asked(c)
		c.Close()
	default:
		c.Close()
	}
}

// proposals passes forwarded entries to the log until the connection ends or an
// entry is rejected.
func (s *stream) proposals(c net.Conn) {
	r := bufio.NewReaderSize(c, readAhead)
	for {
		if b, err := readFrame(r); err != nil || s.propose(b) != nil {
			return
		}
	}
}

// readFrame reads what appendFrame wrote.
func readFrame(r io.Reader) ([]byte, error) {
	var size [4]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > maxEntryBytes {
		return nil, errEntry
	}
	b := make([]byte, n)
	_, err := io.ReadFull(r, b)
	return b, err
}

func appendFrame(dst, b []byte) []byte {
	return append(binary.BigEndian.AppendUint32(dst, uint32(len(b))), b...)
}

// keep tracks c so that Close can close it, until forget is called. If the
// stream is already closed, keep closes c and returns false.
func (s *stream) keep(c net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		c.Close()
		return false
	}
	s.open[c] = struct{}{}
	return true
}

func (s *stream) forget(c net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, c)
}

// disconnect closes the proposal connections, so that both ends learn that
// entries may have been lost. It also closes incoming query connections, whose
// queries are then retried.
func (s *stream) disconnect() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.open {
		c.Close()
	}
}

// Accept implements net.Listener for the library.
func (s *stream) Accept() (net.Conn, error) {
	select {
	case c := <-s.logs:
		return c, nil
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

// Addr implements net.Listener. The library advertises the result to its peers.
func (s *stream) Addr() net.Addr { return s.advertisedAddr }

// Dial implements raft.StreamLayer.
func (s *stream) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	return s.dial(string(to), timeout, forLog)
}

func (s *stream) dial(addr string, timeout time.Duration, use byte) (net.Conn, error) {
	c, err := dial(addr, timeout, use)
	if err != nil {
		return nil, err
	}
	return counted{c, &s.sent}, nil
}

// Close implements net.Listener.
func (s *stream) Close() (err error) {
	s.once.Do(func() {
		close(s.closed)
		err = s.Listener.Close()
		s.mu.Lock()
		for c := range s.open {
			c.Close()
		}
		s.open = nil
		s.mu.Unlock()
	})
	return err
}

// wait blocks until the goroutines started by serve have returned. It must be
// called after Close.
func (s *stream) wait() {
	s.group.Wait()
	for {
		select {
		case c := <-s.logs:
			c.Close()
		default:
			return
		}
	}
}

func dial(addr string, timeout time.Duration, use byte) (net.Conn, error) {
	c, err := net.DialTimeout("tcp", addr, timeout)
	if err != nil {
		return nil, err
	}
	if _, err := c.Write([]byte{use}); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

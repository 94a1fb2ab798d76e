package swim

import (
	"bytes"
	"context"
	"errors"
	"log"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"kleeblatt/internal/base/tcpdial"
)

const (
	// udpBufferBytes is the receive buffer that is requested from the kernel. It holds the gossip
	// that arrives during a stall.
	udpBufferBytes = 2 << 20
	// maxBindAttempts is how many free TCP ports are tried in order to find one that is also free
	// for UDP.
	maxBindAttempts = 10
	// socketRetryDelay is the pause after a failed accept or read, for example for lack of file
	// descriptors.
	socketRetryDelay = 100 * time.Millisecond
)

// socketTransport implements memberlist.Transport. memberlist's own implementation allocates 64 KiB
// per packet, which, including garbage collection, took a tenth of a large cluster's CPU time
// during a restart.
type socketTransport struct {
	tcpListener      *net.TCPListener
	udpConn          *net.UDPConn
	log              *log.Logger
	packets          chan *memberlist.Packet
	streams          chan net.Conn
	ctx              context.Context // ends with Shutdown
	cancel           context.CancelFunc
	readerGoroutines sync.WaitGroup
}

// listen opens a TCP and a UDP socket on the same address. Port 0 selects a free port.
func listen(bind netip.AddrPort, logger *log.Logger) (*socketTransport, error) {
	s := &socketTransport{
		log:     logger,
		packets: make(chan *memberlist.Packet),
		streams: make(chan net.Conn),
	}
	err := s.bind(bind)
	for try := 1; err != nil && bind.Port() == 0 && try < maxBindAttempts; try++ {
		err = s.bind(bind)
	}
	if err != nil {
		return nil, err
	}

	for size := udpBufferBytes; size > 0 && s.udpConn.SetReadBuffer(size) != nil; {
		size /= 2 // some systems refuse a large buffer instead of capping it
	}

	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.readerGoroutines.Go(s.acceptLoop)
	s.readerGoroutines.Go(s.readPacketsLoop)
	return s, nil
}

func (s *socketTransport) bind(addr netip.AddrPort) (err error) {
	s.tcpListener, err = net.ListenTCP("tcp", net.TCPAddrFromAddrPort(addr))
	if err != nil {
		return err
	}

	s.udpConn, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(addr.Addr(), s.port())))
	if err != nil {
		s.tcpListener.Close()
	}
	return err
}

func (s *socketTransport) port() uint16 { return s.tcpListener.Addr().(*net.TCPAddr).AddrPort().Port() }

func (s *socketTransport) acceptLoop() {
	for {
		conn, err := s.tcpListener.Accept()
		if err != nil {
			if !s.pauseAfterError(err) {
				return
			}
			continue
		}

		select {
		case s.streams <- s.closeAtShutdown(conn):
		case <-s.ctx.Done():
			conn.Close()
		}
	}
}

func (s *socketTransport) readPacketsLoop() {
	buffer := make([]byte, 64<<10)
	for {
		n, from, err := s.udpConn.ReadFrom(buffer)
		if err != nil && !s.pauseAfterError(err) {
			return
		}
		if err != nil || n == 0 {
			continue
		}

		select {
		case s.packets <- &memberlist.Packet{Buf: bytes.Clone(buffer[:n]), From: from, Timestamp: time.Now()}:
		case <-s.ctx.Done():
		}
	}
}

// pauseAfterError logs an error of a socket and pauses. It returns false if the socket is closed.
func (s *socketTransport) pauseAfterError(err error) bool {
	if errors.Is(err, net.ErrClosed) {
		return false
	}
	s.log.Printf("[ERR] swim: %v", err)
	return sleep(socketRetryDelay, s.ctx.Done())
}

// FinalAdvertiseAddr returns the address that Config.bindAndAdvertiseAddrs has chosen.
func (s *socketTransport) FinalAdvertiseAddr(ip string, port int) (net.IP, int, error) {
	addr, err := netip.ParseAddr(ip)
	return addr.AsSlice(), port, err
}

func (s *socketTransport) WriteTo(b []byte, addr string) (time.Time, error) {
	to, err := net.ResolveUDPAddr("udp", addr)
	if err == nil {
		_, err = s.udpConn.WriteTo(b, to)
	}
	return time.Now(), err
}

func (s *socketTransport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	conn, err := tcpdial.Dial(s.ctx, net.Dialer{Timeout: timeout}, addr)
	if err != nil {
		return nil, err
	}
	return s.closeAtShutdown(conn), nil
}

// closeAtShutdown makes Shutdown close conn, so that no goroutine keeps waiting for a silent peer.
func (s *socketTransport) closeAtShutdown(conn net.Conn) net.Conn {
	return streamConn{conn, context.AfterFunc(s.ctx, func() { conn.Close() })}
}

// streamConn is a connection that its transport closes at Shutdown.
type streamConn struct {
	net.Conn
	unregister func() bool
}

func (c streamConn) Close() error {
	c.unregister()
	return c.Conn.Close()
}

func (s *socketTransport) PacketCh() <-chan *memberlist.Packet { return s.packets }

func (s *socketTransport) StreamCh() <-chan net.Conn { return s.streams }

func (s *socketTransport) Shutdown() error {
	s.cancel()
	s.tcpListener.Close()
	s.udpConn.Close()
	s.readerGoroutines.Wait()
	return nil
}

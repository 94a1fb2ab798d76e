package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync/atomic"
	"syscall"
	"time"

	"kleeblatt/internal/base/tcpdial"
)

// dialState is the state of an outgoing link connection that is being established.
type dialState struct {
	linkTag          uint64
	remainingAddrs   []string // the addresses that remain to be tried, each as IP address and port
	deadline         int64
	err              error       // the error of the last attempt
	maxSegmentBytes  int         // 0 leaves the size of TCP segments to the kernel
	isInTLSHandshake atomic.Bool // set by the goroutine that dials
}

// explainFailure adds ErrTLSStalled to the error of a dial whose TLS handshake has timed out.
func (d *dialState) explainFailure(err error) error {
	hasTimedOut := errors.Is(err, ErrTimeout) || errors.Is(err, context.DeadlineExceeded)
	if hasTimedOut && d.isInTLSHandshake.Load() {
		return fmt.Errorf("%w: %w", ErrTLSStalled, err)
	}
	return err
}

// linkDialer is a QUIC link port, whose socket is also used for outgoing links.
type linkDialer interface {
	dial(ctx context.Context, address string, conf *tls.Config) (net.Conn, error)
}

// Dial implements Loop. The networks are tcp, unix, tls (which needs Config.LinkTLS) and quic
// (which also needs a port from ListenLink).
func (l *loop) Dial(network, address string, tag uint64, timeout time.Duration) {
	l.DialWithSegmentLimit(network, address, tag, timeout, 0)
}

// DialWithSegmentLimit implements SegmentDialer.
func (l *loop) DialWithSegmentLimit(network, address string, tag uint64, timeout time.Duration, maxSegmentBytes int) {
	c := l.newConn(stateDialing)
	l.server.openConns.Add(1)
	l.connCount.Add(1)

	state := &dialState{linkTag: tag, deadline: l.now + int64(timeout), maxSegmentBytes: maxSegmentBytes}
	c.ensureExtraState().dial = state
	l.setConnTimer(c, state.deadline)

	id := c.id()
	secured := network == "tls" || network == "quic"
	switch {
	case l.isStopping:
		l.closeNow(c, ErrStopped)
	case network != "tcp" && network != "unix" && !secured:
		l.closeNow(c, fmt.Errorf("transport: cannot dial network %q", network))
	case secured && l.server.cfg.LinkTLS == nil:
		l.closeNow(c, fmt.Errorf("transport: network %s needs Config.LinkTLS", network))
	case secured || !dialsOnLoop || l.server.cfg.forceGoroutines:
		l.server.goroutines.Go(func() { l.dialStream(network, address, id, timeout, state) })
	case network == "unix":
		l.connect(c, network, address)
	default:
		if _, err := netip.ParseAddrPort(address); err == nil {
			l.connect(c, network, address)
			return
		}
		l.server.goroutines.Go(func() { l.resolveHost(address, id, timeout) })
	}
}

// resolveHost looks up a host name and posts the addresses to the loop. It runs on its own
// goroutine.
func (l *loop) resolveHost(address string, id ConnID, timeout time.Duration) {
	m := loopCommand{kind: cmdDialResult, connID: id}
	host, port, err := net.SplitHostPort(address)
	if err == nil {
		ctx, cancel := context.WithTimeout(l.server.dialContext, timeout)
		defer cancel()
		var ips []netip.Addr
		ips, err = net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		if err == nil {
			for _, ip := range ips {
				m.resolvedDialAddrs = append(m.resolvedDialAddrs, net.JoinHostPort(ip.Unmap().String(), port))
			}
		}
	}

	m.err = err
	l.postCommand(m)
}

// dialStream dials on its own goroutine, for connections that are served by goroutines.
func (l *loop) dialStream(network, address string, id ConnID, timeout time.Duration, state *dialState) {
	m := loopCommand{kind: cmdDialResult, connID: id}
	var nc net.Conn
	d := net.Dialer{Timeout: timeout, KeepAliveConfig: linkKeepAlive}
	if network != "unix" {
		d.Control = func(_, _ string, socket syscall.RawConn) error {
			return socket.Control(func(fd uintptr) { limitSegments(fd, state.maxSegmentBytes) })
		}
	}

	switch network {
	case "quic":
		nc, m.err = l.server.dialQUIC(address, timeout)
	case "tls":
		nc, m.err = l.server.dialTLS(&d, address, state)
	case "tcp":
		nc, m.err = tcpdial.Dial(l.server.dialContext, d, address)
	default:
		nc, m.err = d.DialContext(l.server.dialContext, network, address)
	}

	if m.err == nil {
		m.stream = newStream(nc)
		m.stream.loop = l
	}
	if !l.postCommand(m) && m.err == nil {
		m.stream.rawConn.Close()
	}
}

// dialTLS opens a TLS connection and completes its handshake. The connection uses a tlsAdapter, so
// that the loop can later serve it without goroutines.
func (s *Server) dialTLS(d *net.Dialer, address string, state *dialState) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.dialContext, d.Timeout)
	defer cancel()
	nc, err := tcpdial.Dial(ctx, *d, address)
	if err != nil {
		return nil, err
	}
	state.isInTLSHandshake.Store(true)

	config := s.cfg.LinkTLS
	if config.ServerName == "" { // default to the dialed host name, as tls.Dialer does
		config = config.Clone()
		config.ServerName, _, _ = net.SplitHostPort(address)
	}

	secured := tls.Client(&tlsAdapter{Conn: nc}, config)
	if err := secured.HandshakeContext(ctx); err != nil {
		nc.Close()
		return nil, err
	}
	return secured, nil
}

func (s *Server) dialQUIC(address string, timeout time.Duration) (net.Conn, error) {
	var port linkDialer
	s.mu.Lock()
	for _, n := range s.listeners {
		if d, ok := n.netListener.(linkDialer); ok && n.forLinks {
			port = d
		}
	}
	s.mu.Unlock()

	if port == nil {
		return nil, errors.New("transport: no QUIC link port is bound")
	}

	ctx, cancel := context.WithTimeout(s.dialContext, timeout)
	defer cancel()
	return port.dial(ctx, address, s.cfg.LinkTLS)
}

// onDialResult continues a dial with the result of resolve or dialStream.
func (l *loop) onDialResult(m *loopCommand) {
	c := l.connTable.find(m.connID)
	switch {
	case c == nil || c.state != stateDialing:
		if m.stream != nil {
			m.stream.rawConn.Close()
		}
	case m.err != nil:
		l.closeNow(c, m.err)
	case m.stream != nil:
		l.attachStream(c, m.stream)
		if connSourceOf(nil, m.stream.netConn.RemoteAddr()).isLocal {
			c.flags |= flagLocal
		}
		l.open(c, Link, 0, &Info{Tag: c.extraState.dial.linkTag})
		m.stream.start()
	default:
		c.extraState.dial.remainingAddrs = m.resolvedDialAddrs
		l.connectToNextAddress(c)
	}
}

// connectToNextAddress connects to the next address that the host name resolved to, and fails the
// dial if none is left.
func (l *loop) connectToNextAddress(c *conn) {
	d := c.extraState.dial
	if len(d.remainingAddrs) == 0 {
		l.closeNow(c, d.err)
		return
	}

	next := d.remainingAddrs[0]
	d.remainingAddrs = d.remainingAddrs[1:]
	l.connect(c, "tcp", next)
}

// onDialAttemptEnded handles the outcome of one connection attempt. It opens the link if err is
// nil, and otherwise tries the next address.
func (l *loop) onDialAttemptEnded(c *conn, err error) {
	if err != nil {
		c.extraState.dial.err = err
		if c.fd >= 0 {
			closeFD(int(c.fd))
			c.fd = -1
		}
		l.connectToNextAddress(c)
		return
	}

	// Queue the call of Handler.Opened, because the handler may still be inside its call of Dial
	// and must not be reentered.
	l.notifications = append(l.notifications,
		notification{kind: notifyOpened, id: c.id(), tag: c.extraState.dial.linkTag})
	l.cancelConnTimer(c)
	l.updatePolledEvents(c)
}

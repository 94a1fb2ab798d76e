//go:build !portable

package transport

import (
	"math"
	"net"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// setTCPOptions disables Nagle's algorithm and enables the TCP keep-alive.
func setTCPOptions(fd int, k net.KeepAliveConfig) {
	unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1)
	unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1)
	unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, int(k.Idle/time.Second))
	unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPINTVL, int(k.Interval/time.Second))
	unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPCNT, k.Count)
}

// limitSegments sets the largest segment of a socket that has not connected yet, unless bytes is 0.
// The kernel announces that size in its SYN, so the other end applies it too.
func limitSegments(fd uintptr, bytes int) {
	if bytes > 0 {
		unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG, bytes)
	}
}

// listenerControl returns a net.ListenConfig.Control function that sets the options which accepted
// sockets inherit.
func listenerControl(l *Limits, link bool) func(network, _ string, port syscall.RawConn) error {
	return func(network, _ string, port syscall.RawConn) error {
		if !strings.HasPrefix(network, "tcp") {
			return nil
		}
		return port.Control(func(fd uintptr) {
			if link {
				setTCPOptions(int(fd), linkKeepAlive)
				return
			}

			setTCPOptions(int(fd), clientKeepAlive(l))
			unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxKernelUnsentBytes)
			if l.PingInterval > 0 {
				// Limit the interval between zero-window probes. Before Linux 6.15 the option does
				// not exist and the limit is 120 s, so a client that stops reading and then
				// vanishes is detected that much later.
				ms := min(wholeSeconds(l.PingInterval), 120*time.Second).Milliseconds()
				unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_RTO_MAX_MS, int(ms))
			}
		})
	}
}

// selectCongestionControl requests BBR for a distant link, because CUBIC takes every lost packet
// for congestion and then recovers slowly. The kernel has measured the round trip during the
// handshake. It refuses if it lacks BBR or does not allow it to this user, and the connection then
// works as before.
func (l *loop) selectCongestionControl(c *conn) {
	from := l.server.cfg.LinkBBRFrom
	if from == 0 {
		return
	}

	request := func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil && time.Duration(min(info.Rtt, info.Min_rtt))*time.Microsecond >= from {
			unix.SetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION, "bbr")
		}
	}
	if c.fd >= 0 {
		request(uintptr(c.fd))
	} else {
		c.controlStream(request)
	}
}

// liftUnsentLimit lets the socket accept as much output as fits in its send buffer. The kernel
// delivers that even after the process has exited, unless the client sends something first.
func (c *conn) liftUnsentLimit() {
	lift := func(fd uintptr) { unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, math.MaxInt32) }
	if c.fd >= 0 {
		lift(uintptr(c.fd))
	} else {
		c.controlStream(lift)
	}
}

// controlStream calls f with the descriptor of a connection that goroutines serve, if it has one.
func (c *conn) controlStream(f func(fd uintptr)) {
	s := c.stream()
	if s == nil {
		return
	}
	if socket, ok := s.rawConn.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			raw.Control(f)
		}
	}
}

const hasTCPStatus = true

// queryTCPStatus returns the kernel's TCP statistics for c, or false if c is not a TCP connection.
func (l *loop) queryTCPStatus(c *conn) (tcpStatus, bool) {
	if c.fd >= 0 {
		return l.tcpStatusOfFD(uintptr(c.fd))
	}

	var status tcpStatus
	var ok bool
	c.controlStream(func(fd uintptr) { status, ok = l.tcpStatusOfFD(fd) })
	return status, ok
}

func (l *loop) tcpStatusOfFD(fd uintptr) (tcpStatus, bool) {
	return readTCPStatus(fd, &l.poller.tcpInfoScratch)
}

// tcpStatusOfSocket is queryTCPStatus for a connection that no loop serves.
func tcpStatusOfSocket(socket *net.TCPConn) (status tcpStatus, ok bool) {
	if raw, err := socket.SyscallConn(); err == nil {
		raw.Control(func(fd uintptr) { status, ok = readTCPStatus(fd, new(unix.TCPInfo)) })
	}
	return status, ok
}

// readTCPStatus queries the kernel, and uses i as scratch space.
func readTCPStatus(fd uintptr, i *unix.TCPInfo) (tcpStatus, bool) {
	*i = unix.TCPInfo{}
	size := uint32(unsafe.Sizeof(*i))
	_, _, errno := syscall.RawSyscall6(unix.SYS_GETSOCKOPT, fd, unix.IPPROTO_TCP, unix.TCP_INFO,
		uintptr(unsafe.Pointer(i)), uintptr(unsafe.Pointer(&size)), 0)

	return tcpStatus{
		sinceLastAck:  time.Duration(i.Last_ack_recv) * time.Millisecond,
		sinceLastSend: time.Duration(i.Last_data_sent) * time.Millisecond,
		ackedBytes:    i.Bytes_acked,
		receivedBytes: i.Bytes_received,
		zeroWindow:    i.Unacked == 0 && i.Notsent_bytes > 0 && i.Probes == 0,

		unsentBytes:             int64(i.Notsent_bytes),
		hasUnackedData:          i.Unacked > 0,
		unsentDespiteOpenWindow: i.Notsent_bytes > 0 && i.Snd_wnd >= (i.Unacked+2)*i.Snd_mss,
		retransmitTimeouts:      i.Retransmits,
	}, errno == 0
}

// descriptorLimit returns the process's limit on file descriptors, which Go has already raised to
// the hard limit.
func descriptorLimit() int {
	var r unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &r) != nil {
		return 0
	}
	return int(min(r.Cur, 1<<30))
}

// descriptorOf returns the descriptor of a connection, or -1 if it has none of its own.
func descriptorOf(nc net.Conn) int {
	n := -1
	if c, ok := nc.(syscall.Conn); ok {
		if raw, err := c.SyscallConn(); err == nil {
			raw.Control(func(fd uintptr) { n = int(fd) })
		}
	}
	return n
}

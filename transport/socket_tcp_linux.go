//go:build !portable

package transport

import (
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

// listenerControl returns a net.ListenConfig.Control function that sets the options which accepted sockets inherit.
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
				// Limit the interval between zero-window probes. Before Linux 6.15 the option does not exist and the
				// limit is 120 s, so a client that stops reading and then vanishes is detected that much later.
				ms := min(wholeSeconds(l.PingInterval), 120*time.Second).Milliseconds()
				unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_RTO_MAX_MS, int(ms))
			}
		})
	}
}

const hasTCPStatus = true

// queryTCPStatus returns the kernel's TCP statistics for c, or false if c is not a TCP connection.
func (l *loop) queryTCPStatus(c *conn) (tcpStatus, bool) {
	if c.fd >= 0 {
		return l.tcpStatusOfFD(uintptr(c.fd))
	}
	s := c.stream()
	if s == nil {
		return tcpStatus{}, false
	}
	t, ok := s.rawConn.(syscall.Conn)
	if !ok {
		return tcpStatus{}, false
	}
	raw, err := t.SyscallConn()
	if err != nil {
		return tcpStatus{}, false
	}
	var status tcpStatus
	ok = false
	err = raw.Control(func(fd uintptr) { status, ok = l.tcpStatusOfFD(fd) })
	return status, ok && err == nil
}

func (l *loop) tcpStatusOfFD(fd uintptr) (tcpStatus, bool) {
	i := &l.poller.tcpInfoScratch
	*i = unix.TCPInfo{}
	size := uint32(unsafe.Sizeof(*i))
	_, _, errno := syscall.RawSyscall6(unix.SYS_GETSOCKOPT, fd, unix.IPPROTO_TCP, unix.TCP_INFO, uintptr(unsafe.Pointer(i)), uintptr(unsafe.Pointer(&size)), 0)
	return tcpStatus{
		sinceLastAck: time.Duration(i.Last_ack_recv) * time.Millisecond,
		ackedBytes:   i.Bytes_acked,
		zeroWindow:   i.Unacked == 0 && i.Notsent_bytes > 0 && i.Probes == 0,

		unsentBytes:             int64(i.Notsent_bytes),
		hasUnackedData:          i.Unacked > 0,
		unsentDespiteOpenWindow: i.Notsent_bytes > 0 && i.Snd_wnd >= (i.Unacked+2)*i.Snd_mss,
		retransmitTimeouts:      i.Retransmits,
	}, errno == 0
}

// descriptorLimit returns the process's limit on file descriptors, which Go has already raised to the hard limit.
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

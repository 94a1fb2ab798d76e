//go:build !portable

package transport

import (
	"encoding/binary"
	"net"
	"net/netip"
	"strconv"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"kleeblatt/internal/base/tcpdial"
)

// System calls on non-blocking descriptors return at once, so this file uses RawSyscall, which
// saves two calls into the Go scheduler. With an ordinary Syscall, the runtime's monitor thread
// could also hand the goroutine's processor (P) to another thread, and would then wake up every 20
// µs.

// Sockets are read and written with recv and send, which skip the kernel's file layer. With one
// small message per system call, that saves about 5 % of a node's CPU time over read and write.

// maxIovecs is the most buffers that one writev accepts (UIO_MAXIOV).
const maxIovecs = 1024

type iovec = syscall.Iovec

func iovecOf(p []byte) iovec {
	v := iovec{Base: unsafe.SliceData(p)}
	v.SetLen(len(p))
	return v
}

// readFD makes one read system call. At the end of the input, n is 0. wouldBlock is true if no data
// is available.
func readFD(fd int, p []byte) (n int, wouldBlock bool, err error) {
	for {
		r, _, errno := syscall.RawSyscall6(unix.SYS_RECVFROM, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(p))),
			uintptr(len(p)), 0, 0, 0)
		switch errno {
		case 0:
			return int(r), false, nil
		case syscall.EINTR:
			continue
		case syscall.EAGAIN:
			return 0, true, nil
		default:
			return 0, false, errno
		}
	}
}

// writeFD writes once. It returns 0 and no error if the socket is full.
func writeFD(fd int, p []byte) (n int, err error) {
	n, err = writeSyscall(unix.SYS_SENDTO, fd, unsafe.Pointer(unsafe.SliceData(p)), len(p), unix.MSG_NOSIGNAL)
	if err == syscall.ENOTSOCK {
		return writeSyscall(unix.SYS_WRITE, fd, unsafe.Pointer(unsafe.SliceData(p)), len(p), 0)
	}
	return n, err
}

// writeLastFD is writeFD for a socket that is closed next, so that the data shares a segment with
// the FIN.
func writeLastFD(fd int, p []byte) (n int, err error) {
	const flags = unix.MSG_NOSIGNAL | unix.MSG_MORE
	return writeSyscall(unix.SYS_SENDTO, fd, unsafe.Pointer(unsafe.SliceData(p)), len(p), flags)
}

// writevFD is writeFD for several buffers.
func writevFD(fd int, v []iovec) (n int, err error) {
	message := unix.Msghdr{Iov: (*unix.Iovec)(unsafe.SliceData(v))}
	message.SetIovlen(len(v))
	n, err = writeSyscall(unix.SYS_SENDMSG, fd, unsafe.Pointer(&message), unix.MSG_NOSIGNAL, 0)
	if err == syscall.ENOTSOCK {
		return writeSyscall(unix.SYS_WRITEV, fd, unsafe.Pointer(unsafe.SliceData(v)), len(v), 0)
	}
	return n, err
}

// writeSyscall makes a system call that writes to fd. p, arg3 and arg4 are its further arguments.
func writeSyscall(call uintptr, fd int, p unsafe.Pointer, arg3, arg4 int) (int, error) {
	for {
		r, _, errno := syscall.RawSyscall6(call, uintptr(fd), uintptr(p), uintptr(arg3), uintptr(arg4), 0, 0)
		switch errno {
		case 0:
			return int(r), nil
		case syscall.EINTR:
			continue
		case syscall.EAGAIN:
			return 0, nil
		default:
			return 0, errno
		}
	}
}

// dupDescriptor duplicates the descriptor of nc, so that an event loop can poll it. ok is false if
// that is not possible.
func (s *Server) dupDescriptor(nc net.Conn) (fd int, ok bool) {
	c, ok := nc.(syscall.Conn)
	if !ok || s.cfg.forceGoroutines {
		return 0, false
	}

	raw, err := c.SyscallConn()
	if err == nil {
		if err2 := raw.Control(func(of uintptr) { fd, err = unix.FcntlInt(of, unix.F_DUPFD_CLOEXEC, 0) }); err2 != nil {
			err = err2
		}
	}
	return fd, err == nil
}

// closeFD closes a descriptor. It never blocks, because no socket has SO_LINGER.
func closeFD(fd int) { syscall.RawSyscall(syscall.SYS_CLOSE, uintptr(fd), 0, 0) }

func shutWrite(fd int) error {
	if _, _, errno := syscall.RawSyscall(unix.SYS_SHUTDOWN, uintptr(fd), unix.SHUT_WR, 0); errno != 0 {
		return errno
	}
	return nil
}

// acceptFD accepts one pending connection.
func acceptFD(listenerFD int) (fd int, from netip.AddrPort, err error) {
	return addrSyscall(unix.SYS_ACCEPT4, listenerFD, unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC)
}

// addrSyscall makes a system call that returns a remote address, which is the zero value for Unix
// sockets. The functions of package unix would allocate the address, and also query the kernel for
// the protocol.
func addrSyscall(call uintptr, fd int, flags uintptr) (result int, a netip.AddrPort, err error) {
	var raw unix.RawSockaddrInet6 // the kernel truncates a longer address
	size := uint32(unix.SizeofSockaddrInet6)
	r, _, errno := syscall.RawSyscall6(call, uintptr(fd), uintptr(unsafe.Pointer(&raw)), uintptr(unsafe.Pointer(&size)),
		flags, 0, 0)
	if errno != 0 {
		return -1, a, errno
	}

	port := binary.BigEndian.Uint16((*[2]byte)(unsafe.Pointer(&raw.Port))[:])
	switch raw.Family {
	case unix.AF_INET:
		a = netip.AddrPortFrom(netip.AddrFrom4((*unix.RawSockaddrInet4)(unsafe.Pointer(&raw)).Addr), port)
	case unix.AF_INET6:
		a = netip.AddrPortFrom(netip.AddrFrom16(raw.Addr).Unmap(), port)
	}
	return int(r), a, nil
}

// socketError returns the error of a socket that epoll reports as failed.
func socketError(fd int) error {
	if n, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ERROR); err == nil && n != 0 {
		return syscall.Errno(n)
	}
	return syscall.ECONNRESET
}

// addrPortOf converts a socket address. It returns the zero value for Unix sockets.
func addrPortOf(sa unix.Sockaddr) netip.AddrPort {
	switch a := sa.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(a.Addr), uint16(a.Port))
	case *unix.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(a.Addr).Unmap(), uint16(a.Port))
	}
	return netip.AddrPort{}
}

// peerOfFD returns the remote address of a socket, or the zero value for Unix sockets.
func peerOfFD(fd int) netip.AddrPort {
	_, a, _ := addrSyscall(unix.SYS_GETPEERNAME, fd, 0)
	return a
}

const dialsOnLoop = true

// connect starts a non-blocking connect.
func (l *loop) connect(c *conn, network, address string) {
	family, sa, err := sockaddr(network, address)
	if err != nil {
		l.closeNow(c, err)
		return
	}

	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		l.closeNow(c, err)
		return
	}

	if family != unix.AF_UNIX {
		setTCPOptions(fd, linkKeepAlive)
		limitSegments(uintptr(fd), c.extraState.dial.maxSegmentBytes)
		tcpdial.Begin(fd)
	}

	c.fd = int32(fd)
	if a := addrPortOf(sa); !a.IsValid() || a.Addr().IsLoopback() {
		c.flags |= flagLocal
	}

	err = unix.Connect(fd, sa)
	if err != unix.EINPROGRESS {
		err = tcpdial.End(fd, err)
	}

	switch err {
	case unix.EINPROGRESS:
		c.polledEvents = pollWritable
		if err = l.poller.add(fd, unix.EPOLLOUT, c.slot, c.generation); err != nil {
			l.closeNow(c, err)
		}
	case nil:
		c.polledEvents = 0
		if err = l.poller.add(fd, 0, c.slot, c.generation); err == nil {
			l.onDialAttemptEnded(c, nil)
			return
		}
		fallthrough
	default:
		l.onDialAttemptEnded(c, err)
	}
}

// onConnectResult is called when a connect has succeeded or failed.
func (l *loop) onConnectResult(c *conn) {
	n, err := unix.GetsockoptInt(int(c.fd), unix.SOL_SOCKET, unix.SO_ERROR)
	if err == nil && n != 0 {
		err = syscall.Errno(n)
	}
	l.onDialAttemptEnded(c, tcpdial.End(int(c.fd), err))
}

func sockaddr(network, address string) (int, unix.Sockaddr, error) {
	if network == "unix" {
		return unix.AF_UNIX, &unix.SockaddrUnix{Name: address}, nil
	}

	a, err := netip.ParseAddrPort(address)
	if err != nil {
		return 0, nil, err
	}

	ip := a.Addr().Unmap()
	if ip.Is4() {
		return unix.AF_INET, &unix.SockaddrInet4{Port: int(a.Port()), Addr: ip.As4()}, nil
	}
	return unix.AF_INET6, &unix.SockaddrInet6{Port: int(a.Port()), Addr: ip.As16(), ZoneId: zoneID(ip.Zone())}, nil
}

func zoneID(zone string) uint32 {
	if n, err := strconv.ParseUint(zone, 10, 32); err == nil {
		return uint32(n)
	}
	if i, err := net.InterfaceByName(zone); err == nil {
		return uint32(i.Index)
	}
	return 0
}

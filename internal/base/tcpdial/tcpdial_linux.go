package tcpdial

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// Begin prepares a TCP socket that is about to connect. End must follow.
func Begin(fd int) { queueICMPErrors(fd, 1) }

// End takes the result of the socket's connect, and returns it or ErrRejected.
func End(fd int, err error) error {
	if errors.Is(err, unix.ECONNREFUSED) && hasICMPError(fd) {
		err = ErrRejected
	}

	queueICMPErrors(fd, 0) // with the option, an open connection would fail at its first ICMP error
	return err
}

// queueICMPErrors sets or clears IP_RECVERR. The option of the other address family fails, or has
// no effect.
func queueICMPErrors(fd, on int) {
	unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_RECVERR, on)
	unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_RECVERR, on)
}

func hasICMPError(fd int) bool {
	var data [1]byte
	_, _, _, _, err := unix.Recvmsg(fd, data[:], nil, unix.MSG_ERRQUEUE|unix.MSG_DONTWAIT)
	return err == nil
}

// Dial is d.DialContext for TCP, with Begin and End around it.
func Dial(ctx context.Context, d net.Dialer, address string) (net.Conn, error) {
	// Package net closes a socket that fails, so End needs a duplicate of its descriptor. For a
	// host name, it may connect several sockets at once, and begin one even after it has returned.
	var mu sync.Mutex
	var duplicates []int
	hasEnded := false
	begin := func(fd uintptr) {
		mu.Lock()
		defer mu.Unlock()
		if hasEnded {
			return
		}

		if duplicate, err := unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0); err == nil {
			Begin(duplicate)
			duplicates = append(duplicates, duplicate)
		}
	}

	control := d.Control
	d.Control = func(network, address string, socket syscall.RawConn) error {
		if err := socket.Control(begin); err != nil || control == nil {
			return err
		}
		return control(network, address, socket)
	}
	conn, err := d.DialContext(ctx, "tcp", address)

	mu.Lock()
	defer mu.Unlock()
	hasEnded = true
	for _, fd := range duplicates {
		if End(fd, err) == ErrRejected {
			err = fmt.Errorf("dial tcp %s: %w", address, ErrRejected)
		}
		unix.Close(fd)
	}
	return conn, err
}

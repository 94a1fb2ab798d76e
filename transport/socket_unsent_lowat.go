//go:build darwin || (linux && portable)

package transport

import "golang.org/x/sys/unix"

// limitUnsentBytes applies maxKernelUnsentBytes to a socket.
func limitUnsentBytes(fd uintptr) {
	unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxKernelUnsentBytes)
}

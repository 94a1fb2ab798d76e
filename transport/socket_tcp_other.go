//go:build !linux || portable

package transport

import (
	"net"
	"strings"
	"syscall"
)

// listenerControl returns a net.ListenConfig.Control function that sets the options which accepted
// sockets inherit. On systems other than Linux, Go itself sets the TCP keep-alive.
func listenerControl(_ *Limits, link bool) func(network, _ string, port syscall.RawConn) error {
	return func(network, _ string, port syscall.RawConn) error {
		if link || !strings.HasPrefix(network, "tcp") {
			return nil
		}
		return port.Control(limitUnsentBytes)
	}
}

// limitSegments is supported only on Linux.
func limitSegments(uintptr, int) {}

const hasTCPStatus = false

// queryTCPStatus is supported only on Linux. Elsewhere, a client that vanishes with data in flight
// is detected when the kernel stops retransmitting.
func (l *loop) queryTCPStatus(*conn) (tcpStatus, bool) { return tcpStatus{}, false }

func tcpStatusOfSocket(*net.TCPConn) (tcpStatus, bool) { return tcpStatus{}, false }

// descriptorLimit returns 0 (unknown) on systems other than Linux, so no descriptors are reserved.
func descriptorLimit() int { return 0 }

func descriptorOf(net.Conn) int { return -1 }

func (l *loop) selectCongestionControl(*conn) {}

func (c *conn) liftUnsentLimit() {}

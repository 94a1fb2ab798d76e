//go:build !linux || portable

package transport

import (
	"net"
	"syscall"
)

// listenerControl returns nil on systems other than Linux, where Go itself sets the TCP keep-alive.
func listenerControl(*Limits, bool) func(string, string, syscall.RawConn) error { return nil }

// queryTCPStatus is supported only on Linux. Elsewhere, a client that vanishes with data in flight is detected when the
// kernel stops retransmitting.
func (l *loop) queryTCPStatus(*conn) (tcpStatus, bool) { return tcpStatus{}, false }

// descriptorLimit returns 0 (unknown) on systems other than Linux, so no descriptors are reserved.
func descriptorLimit() int { return 0 }

func descriptorOf(net.Conn) int { return -1 }

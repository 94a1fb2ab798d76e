//go:build !portable

package admin

import (
	"net"
	"strconv"
	"syscall"
)

// peerUID returns the user ID of the process that has connected, or "" if it is unknown.
func peerUID(c *net.UnixConn) (uid string) {
	if raw, err := c.SyscallConn(); err == nil {
		raw.Control(func(fd uintptr) {
			if peer, err := syscall.GetsockoptUcred(int(fd), syscall.SOL_SOCKET, syscall.SO_PEERCRED); err == nil {
				uid = strconv.FormatUint(uint64(peer.Uid), 10)
			}
		})
	}
	return uid
}

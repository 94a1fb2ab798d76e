//go:build !linux || portable

package admin

import "net"

func peerUID(*net.UnixConn) string { return "" }

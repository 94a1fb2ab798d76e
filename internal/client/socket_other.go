//go:build !unix

package client

import "net"

// socketWriter writes nothing on this system, so a goroutine makes every write.
type socketWriter struct{}

func newSocketWriter(net.Conn) *socketWriter { return nil }

func (*socketWriter) tryWrite([]byte) int { return 0 }

//go:build !linux

package tcpdial

import (
	"context"
	"net"
)

// Dial is d.DialContext for TCP.
func Dial(ctx context.Context, d net.Dialer, address string) (net.Conn, error) {
	return d.DialContext(ctx, "tcp", address)
}

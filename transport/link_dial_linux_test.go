//go:build !portable

package transport

import (
	"crypto/tls"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// The accepting end must use small segments too, although it has not asked for them.
func TestSegmentLimitReachesTheOtherEnd(t *testing.T) {
	parallel(t)
	const limit = 1200
	for _, network := range []string{"tcp", "tls"} {
		t.Run(network, func(t *testing.T) {
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer ln.Close()

			h := &hooks{}
			q := &commands{}
			failed := make(chan error, 1)
			h.failed = func(_ uint64, err error) { failed <- err }
			h.woken = q.run
			serve(t, Config{LinkTLS: &tls.Config{ServerName: "nobody"}}, h)
			q.l = h.l
			q.do(func() {
				h.l.(SegmentDialer).DialWithSegmentLimit(network, ln.Addr().String(), 1, 2*time.Second, limit)
			})

			c, err := ln.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()

			size, err := unix.GetsockoptInt(descriptorOf(c), unix.IPPROTO_TCP, unix.TCP_MAXSEG)
			if err != nil {
				t.Fatalf("read the accepting end's segment size: %v", err)
			}
			if size > limit {
				t.Errorf("the accepting end sends segments of %d bytes, want at most %d", size, limit)
			}

			if network == "tls" { // the listener never responds
				wantError(t, recv(t, failed), ErrTLSStalled)
			}
		})
	}
}

package transport

import (
	"crypto/tls"
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"kleeblatt/internal/testing/certs"
)

// Connections that send nothing neither pile up at the link port, nor keep a peer out.
func TestSilentLinkConnectionsAreLimited(t *testing.T) {
	own := certs.Loopback()
	conf := &tls.Config{Certificates: []tls.Certificate{own.TLS()}, RootCAs: own.Pool()}
	s := serve(t, Config{LinkTLS: conf, Limits: Limits{HandshakeTimeout: time.Hour}}, &hooks{})
	addr, err := s.ListenLink("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	var silent []net.Conn
	for range maxLinkHandshakes {
		c, err := net.Dial("tcp", addr.String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		silent = append(silent, c)
	}

	peer, err := tls.Dial("tcp", addr.String(), conf)
	if err != nil {
		t.Fatalf("a peer cannot connect beside the silent connections: %v", err)
	}
	defer peer.Close()

	silent[0].SetReadDeadline(time.Now().Add(patience))
	if _, err := silent[0].Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the oldest silent connection is still open, want it closed")
	}
}

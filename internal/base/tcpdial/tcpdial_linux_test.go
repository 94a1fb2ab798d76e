package tcpdial

import (
	"errors"
	"net"
	"syscall"
	"testing"
)

func TestOpenAndClosedPort(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := listener.Addr().String()

	conn, err := Dial(t.Context(), net.Dialer{}, address)
	if err != nil {
		t.Fatalf("dial an open port: %v", err)
	}
	conn.Close()

	// The other end gets EOF only if no duplicate of the descriptor remains.
	accepted, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()
	if n, err := accepted.Read(make([]byte, 1)); err == nil {
		t.Errorf("read %d bytes from the closed connection, want EOF", n)
	}

	listener.Close()
	if _, err := Dial(t.Context(), net.Dialer{}, address); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("dial a closed port: got %v, want ECONNREFUSED", err)
	}
}

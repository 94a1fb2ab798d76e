package main

import (
	"io"
	"net"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/wamp"
)

// serveWithoutDisks plays a node that lacks disks, for one RawSocket connection with JSON. Like a
// real node, it sends only a subscriber of the drain notice elsewhere.
func serveWithoutDisks(listener net.Listener) {
	conn, err := listener.Accept()
	if err != nil {
		return
	}
	defer conn.Close()
	send := func(message string) { conn.Write(append([]byte{0, 0, 0, byte(len(message))}, message...)) }
	header := make([]byte, 4)
	io.ReadFull(conn, header)
	conn.Write([]byte{0x7F, 0xF1, 0, 0})
	var received string
	for !strings.Contains(received, "kleeblatt.node.on_drain") || !strings.Contains(received, "[16,") {
		if _, err := io.ReadFull(conn, header); err != nil {
			return
		}
		message := make([]byte, int(header[2])<<8|int(header[3]))
		io.ReadFull(conn, message)
		if received == "" {
			send(`[2,1,{"roles":{"broker":{"features":{"x_resume":true}},"dealer":{}}}]`)
		}
		received += string(message)
	}
	send(`[6,{},"` + wamp.CloseDisksUnavailable + `"]`)
	io.Copy(io.Discard, conn)
}

func TestPubLeavesNodeWithoutDisks(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go serveWithoutDisks(listener)
	healthy := startNode(t, "ws://127.0.0.1:0/ws").URLs()[0]

	status, out, stderr := ask(t.Context(), "pub", "--ack", "--url", "rs://"+listener.Addr().String(), "--url", healthy,
		"com.x", "1")
	if status != exitOK || !strings.Contains(out, `"publication"`) ||
		!strings.Contains(stderr, wamp.CloseDisksUnavailable) {
		t.Errorf("status %d, output %q, errors %q", status, out, stderr)
	}
}

func TestPubReportsRefusal(t *testing.T) {
	usual := pubRefusalTimeout
	pubRefusalTimeout = e2e.Patience
	t.Cleanup(func() { pubRefusalTimeout = usual })
	url := startNode(t, "ws://127.0.0.1:0/ws").URLs()[0]

	status, _, stderr := ask(t.Context(), "pub", "--url", url, "app.room 1", "hello")

	if status == exitOK {
		t.Error("pub succeeded with an invalid topic")
	}
	if !strings.Contains(stderr, wamp.ErrInvalidURI) {
		t.Errorf("pub printed %q, want the node's error", stderr)
	}
}

func TestPubSucceedsWithoutResponse(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go serveWithoutDisks(listener)

	status, out, stderr := ask(t.Context(), "pub", "--url", "rs://"+listener.Addr().String(), "com.x", "1")

	if status != exitOK {
		t.Errorf("pub exited with %d, want success", status)
	}
	if out+stderr != "" {
		t.Errorf("pub printed %q, want nothing", out+stderr)
	}
}

package main

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"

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
	sub := startTool(t, "sub", "--url", healthy, "com.x")
	sub.expectDiagnostic("subscribed com.x")

	status, out, stderr := ask(t.Context(), "pub", "--url", "rs://"+listener.Addr().String(), "--url", healthy,
		"com.x", "1")

	if status != exitOK || out != "" {
		t.Errorf("pub exited with %d and printed %q, want success without output", status, out)
	}
	if !strings.Contains(stderr, wamp.CloseDisksUnavailable) {
		t.Errorf("pub reported %q, want the reason for leaving the first node", stderr)
	}
	if got := sub.prints(); !strings.HasPrefix(got, `{"topic":"com.x","args":[1],`) {
		t.Errorf("the subscriber printed %s, want the event [1] on com.x", got)
	}
}

func TestPubReportsRefusal(t *testing.T) {
	url := startNode(t, "ws://127.0.0.1:0/ws").URLs()[0]

	status, _, stderr := ask(t.Context(), "pub", "--url", url, "app.room 1", "hello")

	if status == exitOK {
		t.Error("pub succeeded with an invalid topic")
	}
	if !strings.Contains(stderr, wamp.ErrInvalidURI) {
		t.Errorf("pub printed %q, want the node's error", stderr)
	}
}

func TestInterruptedPubFails(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	// The only node takes the event, and never acknowledges it.
	ctx, interrupt := context.WithCancel(t.Context())
	go func() {
		serveWithoutDisks(listener)
		interrupt()
	}()

	if status, _, _ := ask(ctx, "pub", "--url", "rs://"+listener.Addr().String(), "com.x"); status != exitFailed {
		t.Errorf("pub exited with %d without an acknowledgement, want %d", status, exitFailed)
	}
}

//go:build !slim

package main

import (
	"io"
	"net"
	"net/url"
	"testing"

	"kleeblatt/internal/testing/task"
)

// When a connection breaks without the router noticing, the old session keeps its registration.
// With --force, the reconnected command takes it over without waiting for the old session to time
// out.
func TestForcedRegistrationComesBackAtOnce(t *testing.T) {
	direct := startNode(t, "ws://127.0.0.1:0/ws").URLs()[0]
	u, err := url.Parse(direct)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	router := u.Host
	clients := make(chan net.Conn, 10)
	go task.Serve(l, func(near net.Conn) { // a proxy that can drop the client's side
		far, err := net.Dial("tcp", router)
		if err != nil {
			near.Close()
			return
		}
		t.Cleanup(func() {
			near.Close()
			far.Close()
		})
		go io.Copy(far, near) // does not forward the close to the router
		go io.Copy(near, far)
		clients <- near
	})
	u.Host = l.Addr().String()
	callee := startTool(t, "register", "--url", u.String(), "--force", "p.echo", "--echo")
	callee.expectDiagnostic("registered p.echo")
	(<-clients).Close()
	callee.expectDiagnostic("lost ")
	callee.expectDiagnostic("registered p.echo")
	if status, _, complaints := ask(t.Context(), "call", "--url", direct, "p.echo", "1"); status != exitOK {
		t.Errorf("the call after the callee reconnected exited with %d, want success: %s", status, complaints)
	}

	another := startTool(t, "register", "--url", direct, "--force", "p.echo", "--echo")
	another.expectDiagnostic("registered p.echo")
	callee.expectDiagnostic("kleeblatt register: revoked by the router")
	if status := <-callee.status; status != exitFailed {
		t.Errorf("the displaced command exited with %d", status)
	}
}

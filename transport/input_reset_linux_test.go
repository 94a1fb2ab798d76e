//go:build !portable

package transport

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"net"
	"testing"

	"github.com/gobwas/ws"
)

type unreadHooks struct {
	hooks
	unread chan [][]byte
}

func (h *unreadHooks) ReceivedBeforeReset(_ ConnID, messages [][]byte, _ bool) { h.unread <- messages }

func TestPausedConnectionIsReadAfterAReset(t *testing.T) {
	for _, test := range []struct{ overTLS, writeFails bool }{
		{false, false}, {false, true}, {true, false}, {true, true},
	} {
		t.Run(fmt.Sprintf("%+v", test), func(t *testing.T) {
			h := &unreadHooks{unread: make(chan [][]byte, 1)}
			paused := make(chan bool, 1)
			wasReset := make(chan bool, 1)
			closed := make(chan error, 1)
			h.closed = func(_ ConnID, err error) { closed <- err }
			h.received = func(c ConnID, msg []byte) {
				h.l.Pause(c)
				paused <- true
				<-wasReset
				if test.writeFails {
					h.l.Send(c, msg, false)
				}
			}

			listener := Listener{URL: "ws://127.0.0.1:0/ws"}
			if test.overTLS {
				listener = secured(listener)
			}
			s := serve(t, Config{Loops: 1, Listeners: []Listener{listener}, NewHandler: func(_ int, l Loop) Handler {
				h.l = l
				return h
			}}, nil)
			defer close(wasReset)

			socket, err := dialTimeout(s.Addrs()[0])
			if err != nil {
				t.Fatal(err)
			}
			nc := socket
			if test.overTLS {
				nc = tls.Client(socket, &tls.Config{RootCAs: ofClient.RootCAs, ServerName: "127.0.0.1"})
			}
			c := newClient(t, nc)
			c.upgrade("wamp.2.json")

			// The first message pauses the connection, and the last ones arrive during the pause.
			var frames []byte
			for _, letter := range []byte("abcde") {
				frames = append(frames, clientFrame(ws.OpText, true, []byte{letter})...)
				frames = append(frames, clientFrame(ws.OpPing, true, nil)...)
			}
			c.put(frames[:len(frames)/2]...)
			recv(t, paused)
			c.put(frames[len(frames)/2:]...)

			// Without a linger time, Close sends a reset.
			socket.(*net.TCPConn).SetLinger(0)
			socket.Close()
			wasReset <- true

			if got := string(bytes.Join(recv(t, h.unread), nil)); got != "bcde" {
				t.Errorf("the handler got the unread messages %q, want bcde", got)
			}
			if recv(t, closed) == nil {
				t.Error("the reset was reported as an orderly close, want an error")
			}
		})
	}
}

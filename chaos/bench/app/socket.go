package app

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"kleeblatt/chaos/bench/browser"
	"kleeblatt/chaos/bench/websocket"
)

// browserKeepAlive is the period of Chromium's TCP keepalives.
const browserKeepAlive = 45 * time.Second

// dialed counts the sockets, to spread them over source addresses.
var dialed atomic.Int32

// socket is the WebSocket of a page, for any server.
type socket struct {
	conn      *websocket.Conn
	replies   chan struct{} // gets a value for each response
	isLeaving atomic.Bool
	ended     chan struct{}
	err       error // owned by read until ended is closed
}

// dial opens a socket that may have a number of requests in flight.
func dial(ctx context.Context, address, subprotocol string, opcode byte, requests int) (*socket, error) {
	conn, err := websocket.Dial(ctx, address, subprotocol, opcode, int(dialed.Add(1)))
	if err != nil {
		return nil, err
	}

	conn.Socket.SetDeadline(time.Time{})
	conn.Socket.SetKeepAlivePeriod(browserKeepAlive)
	return &socket{conn: conn, replies: make(chan struct{}, requests), ended: make(chan struct{})}, nil
}

// read handles messages until the connection ends. That is a failure, unless the generator has
// ended it.
func (s *socket) read(u user, l *ledger, handle func(message []byte) error) {
	defer close(s.ended)
	defer s.Close()

	buffer := make([]byte, 32<<10)
	for s.err == nil {
		s.err = s.conn.Receive(buffer, handle)
	}

	if !errors.Is(s.err, net.ErrClosed) && !s.isLeaving.Load() {
		l.fail(fmt.Errorf("%s: %w", u.name, s.err))
	}
}

// ask sends messages in one write, and waits for a number of responses. It closes the connection if
// that fails.
func (s *socket) ask(ctx context.Context, responses int, messages ...[]byte) error {
	defer context.AfterFunc(ctx, func() { s.Close() })()
	if err := s.conn.SendAll(messages); err != nil {
		s.Close()
		return err
	}

	for range responses {
		select {
		case <-s.replies:
		case <-s.ended:
			return s.err
		}
	}
	return nil
}

// everyTick runs the timer of kleeblatt.js until the connection ends.
func (s *socket) everyTick(tick func()) {
	ticks := time.NewTicker(browser.Tick)
	defer ticks.Stop()

	for {
		select {
		case <-ticks.C:
			tick()
		case <-s.ended:
			return
		}
	}
}

// leave closes the connection as a browser does when its tab closes.
func (s *socket) leave(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { s.Close() })()
	s.isLeaving.Store(true)
	if err := s.conn.GoAway(); err != nil {
		return err
	}

	<-s.ended
	return ctx.Err()
}

func (s *socket) Close() error { return s.conn.Socket.Close() }

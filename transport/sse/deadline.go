package sse

import (
	"context"
	"sync"
	"time"
)

// checksPerTimeout is how often a ProgressWatch checks the connection within one timeout.
const checksPerTimeout = 4

// Conn is the connection of a request.
type Conn interface {
	// AcknowledgedBytes returns how much output the client has received, or 0 if that is unknown.
	AcknowledgedBytes() uint64
	SetWriteDeadline(time.Time) error
}

type connKey struct{}

// WithConn adds a connection to the context of its requests.
func WithConn(ctx context.Context, c Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// ProgressWatch postpones a connection's write deadline while the client receives data. The kernel
// wakes a blocked writer only when much of its buffer is free, which takes minutes on a slow line.
// The duration of a write therefore does not distinguish a slow client from a stuck one.
type ProgressWatch struct {
	conn    Conn
	timeout time.Duration

	mu                sync.Mutex
	timer             *time.Timer // nil after Stop
	acknowledgedBytes uint64
}

// WatchProgress watches the connection of a request's context, and returns nil if that has none. A
// blocked write fails when the client has received nothing for the timeout.
func WatchProgress(ctx context.Context, timeout time.Duration) *ProgressWatch {
	conn, ok := ctx.Value(connKey{}).(Conn)
	if !ok {
		return nil
	}

	w := &ProgressWatch{conn: conn, timeout: timeout}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer = time.AfterFunc(timeout/checksPerTimeout, w.check)
	return w
}

func (w *ProgressWatch) check() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer == nil {
		return
	}

	if n := w.conn.AcknowledgedBytes(); n > w.acknowledgedBytes {
		w.acknowledgedBytes = n
		w.conn.SetWriteDeadline(time.Now().Add(w.timeout))
	}
	w.timer.Reset(w.timeout / checksPerTimeout)
}

// Stop ends the watch, which may be nil. It must be called once, before the handler returns.
func (w *ProgressWatch) Stop() {
	if w == nil {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer.Stop()
	w.timer = nil
}

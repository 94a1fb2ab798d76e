package client

import (
	"container/list"
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// This file limits the bulk work of a session, which is its streams and outboxes, so that other
// requests still get through.

const (
	// A window holds the bytes that the line transfers in windowTime, within these bounds.
	minWindowBytes = 16 << 10
	MaxWindowBytes = 4 << 20
	windowTime     = 3 * time.Second
	// windowGrowth limits a window to this multiple of the bytes that were measured, because a
	// short burst can be faster than the line.
	windowGrowth = 8
	// maxSegments limits the pings that measure a connection at the same time.
	maxSegments = 1024
	// fallbackCallLimit is the number of calls in flight that a router is assumed to allow if it
	// announces no limit.
	fallbackCallLimit = 1 << 14
)

// NextWindow returns the window of a line that has transferred the given bytes in the given time.
func NextWindow(bytes int, elapsed time.Duration) int {
	factor := float64(windowTime) / float64(max(elapsed, windowTime/windowGrowth))
	return max(int(min(float64(bytes)*factor, MaxWindowBytes)), minWindowBytes)
}

// sendWindow measures how fast a connection's bytes reach the router, and makes bulk work wait
// while a window of them is on the way. The buffers of the operating system and of proxies hide
// that progress, so a ping follows each segment of the bytes.
type sendWindow struct {
	limitBytes   atomic.Int64
	backlogBytes atomic.Int64 // the bytes of segments, and those of the responses that wait to be written

	open segment // the bytes since the last segment; guarded by sharedConn.mu

	mu        sync.Mutex
	segments  []segment // those without a pong, oldest first
	busySince time.Time // when the line began to transfer the oldest segment
	waiters   list.List // the functions that wait for capacity, oldest first
}

// segment is a sequence of writes that a ping follows.
type segment struct {
	bytes, largestWriteBytes int
	startedAt                time.Time // when the line began to transfer unconfirmedBytes
	pingCounter              uint64    // the value of sharedConn.pingCounter after the last write
	unconfirmedBytes         int       // the bytes that were on their way then, including the segment
}

func newSendWindow() *sendWindow {
	w := &sendWindow{}
	w.limitBytes.Store(minWindowBytes)
	return w
}

// onWrite records a write, and reports whether a ping must follow it. sharedConn.mu is held.
func (w *sendWindow) onWrite(bytes int, pingCounter uint64) (needsPing bool) {
	// A fast line needs fewer pings.
	segmentBytes := max(int(w.limitBytes.Load())/windowGrowth, minWindowBytes)
	if w.open.bytes == 0 || bytes >= segmentBytes {
		w.open.startedAt = time.Now()
	}
	w.open.bytes += bytes
	w.open.largestWriteBytes = max(w.open.largestWriteBytes, bytes)
	if w.open.bytes < segmentBytes {
		return false
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.segments) == maxSegments {
		return false
	}

	w.open.pingCounter = pingCounter
	w.open.unconfirmedBytes = w.open.bytes
	if len(w.segments) > 0 {
		oldest := &w.segments[0]
		w.open.unconfirmedBytes = oldest.bytes + int(pingCounter-oldest.pingCounter)
		w.open.startedAt = w.busySince
	} else {
		w.busySince = w.open.startedAt
	}

	w.backlogBytes.Add(int64(w.open.bytes))
	w.segments = append(w.segments, w.open)
	w.open = segment{}
	return true
}

// onPong confirms the segments that precede a ping.
func (w *sendWindow) onPong(pingCounter uint64) {
	confirmedBytes := 0
	w.mu.Lock()
	for len(w.segments) > 0 && w.segments[0].pingCounter < pingCounter {
		s := &w.segments[0]
		confirmedBytes += s.bytes
		w.busySince = time.Now()
		w.limitBytes.Store(int64(NextWindow(s.unconfirmedBytes, w.busySince.Sub(s.startedAt))))
		w.segments = w.segments[1:]
	}
	w.mu.Unlock()

	w.release(confirmedBytes)
}

// timeToNextPong returns the time that a slow line needs for the oldest segment, beyond that for a
// segment of small messages.
func (w *sendWindow) timeToNextPong() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.segments) == 0 {
		return 0
	}
	return SlowTransferTime(max(w.segments[0].largestWriteBytes-minWindowBytes, 0))
}

func (w *sendWindow) hasCapacity() bool { return w.backlogBytes.Load() < w.limitBytes.Load() }

// release removes bytes from the backlog, and calls the waiters for which there is capacity. The
// caller holds no lock.
func (w *sendWindow) release(bytes int) {
	w.backlogBytes.Add(-int64(bytes))
	for wake := w.takeWaiter(); wake != nil; wake = w.takeWaiter() {
		wake()
	}
}

func (w *sendWindow) takeWaiter() func() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.waiters.Len() == 0 || !w.hasCapacity() {
		return nil
	}
	return w.waiters.Remove(w.waiters.Front()).(func())
}

// enqueue returns nil if there is capacity. Otherwise wake is called once there is, unless stop is
// called first.
func (w *sendWindow) enqueue(wake func()) (stop func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.hasCapacity() {
		return nil
	}

	waiter := w.waiters.PushBack(wake)
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.waiters.Remove(waiter)
	}
}

// HasSendCapacity reports whether the invocation's session has less than a window of bytes on their
// way.
func (inv *Invocation) HasSendCapacity() bool { return inv.session.sendWindow.hasCapacity() }

// SendWindowBytes returns the size of that window.
func (inv *Invocation) SendWindowBytes() int { return int(inv.session.sendWindow.limitBytes.Load()) }

// OnSendCapacity returns nil if HasSendCapacity is true. Otherwise wake is called after the earlier
// waiters, unless stop is called first. wake must not block.
func (inv *Invocation) OnSendCapacity(wake func()) (stop func()) {
	return inv.session.sendWindow.enqueue(wake)
}

// AwaitSendCapacity waits until the session has less than a window of bytes on their way. It fails
// like TakeTurn.
func (c Connection) AwaitSendCapacity(ctx context.Context) error {
	s := c.session
	if s.sendWindow.hasCapacity() {
		return nil
	}

	ready := make(chan struct{})
	stop := s.sendWindow.enqueue(func() { close(ready) })
	if stop == nil {
		return nil
	}
	defer stop()

	return s.awaitSignal(ctx, ready)
}

// sendBulkRequest is like sendRequest, and calls onQueued, which may be nil, after a success. That
// precedes the write of a small batch, so that the next request can join it. It follows the write
// of a large one, which the window must count first.
func (s *session) sendBulkRequest(
	ctx context.Context,
	a responseHandler,
	build requestBuilder,
	onQueued func(),
) (uint64, error) {
	if err := s.lockWriterWithCapacity(ctx); err != nil {
		return 0, context.Cause(ctx)
	}

	requestID, err := s.addRequest(a, build)
	if err == nil && onQueued != nil {
		if s.writer.waitingBytes() < minWindowBytes {
			onQueued()
		} else {
			defer onQueued()
		}
	}

	// The caller learns of a failure from the response or from ctx.
	s.writer.unlockAfterWrite(ctx, s.expectsMoreRequests())
	return requestID, err
}

func (s *session) awaitSignal(ctx context.Context, signal <-chan struct{}) error {
	stuck := s.client.backlog.beginResponseWait()
	defer s.client.backlog.endResponseWait()

	select {
	case <-signal:
		return nil
	case <-stuck:
		return ErrHandlerStuck
	case <-s.endedSignal:
		return ErrNotSent
	case <-s.replacedSignal:
		return ErrNotSent
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

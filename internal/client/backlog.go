package client

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// This file decides when a session stops reading because the application is slow. The reader checks
// before each message for a queue, while it holds no lock:
//
//   - If it expects only events, it waits at a small backlog, so that the router slows the
//     publishers down.
//   - If a response or a call may arrive, it reads up to Config.MaxQueuedBytes, because the slow
//     handler may be waiting for that response.
//   - At that limit, the reader is stalled, and publications stop waiting for their responses. If
//     the handlers still do not advance, the other requests fail with ErrHandlerStuck, which lets
//     such a handler continue. No message is dropped for that.

const (
	// A backlog is small while it is below both of these limits.
	smallBacklogMessages = 1024
	smallBacklogBytes    = 16 << 20

	defaultMaxQueuedBytes = 128 << 20

	// A handler that advances within releaseTime after requests have failed was probably waiting
	// for one. Its next response is behind the same flood, so the timeout shrinks by
	// stuckTimeoutDivisor. Otherwise each message of the flood would take the full timeout.
	releaseTime         = time.Second
	stuckTimeoutDivisor = 4

	// writerCheckInterval is how often a waiting reader checks whether its session can still write.
	writerCheckInterval = 100 * time.Millisecond
)

// ErrBlockedBothWays ends a session that can neither read nor write, usually because the node has
// disconnected it as a slow client.
var ErrBlockedBothWays = errors.New(
	"the node accepts no messages, and the client's queue is full because of a slow handler: events may be lost",
)

// QueueShare is a client's part of a memory budget for the queues of several clients. While it is
// exceeded, the backlog counts as full. Its methods must not block.
type QueueShare interface {
	Add(bytes int) // bytes is negative when a message leaves the queue
	IsExceeded() bool
}

// backlog counts the messages in all queues of a client, and the goroutines that wait for
// responses.
type backlog struct {
	maxBytes     int64
	stuckTimeout time.Duration
	share        QueueShare // nil unless the client shares a budget with others

	bytes, messages atomic.Int64
	responseWaiters atomic.Int32
	waitingReaders  atomic.Int32
	stuckSignal     atomic.Pointer[chan struct{}] // closed while isStuck is set
	stalledSignal   atomic.Pointer[chan struct{}] // closed while a reader waits at maxBytes; changed under mu

	mu             sync.Mutex
	readers        map[chan struct{}]bool // the channels that wake the waiting readers
	idleSince      time.Time              // since when a reader has waited without a message being taken
	isStuck        bool
	stuckAt        time.Time     // when isStuck was last set
	currentTimeout time.Duration // stuckTimeout, or less soon after stuckAt
}

func newBacklog(maxBytes int) *backlog {
	b := &backlog{maxBytes: int64(maxBytes), readers: map[chan struct{}]bool{}}
	b.stuckSignal.Store(new(make(chan struct{})))
	b.stalledSignal.Store(new(make(chan struct{})))
	return b
}

// stalled returns a channel that is closed when a reader waits because the backlog is full. No
// response can arrive then.
func (b *backlog) stalled() <-chan struct{} { return *b.stalledSignal.Load() }

// updateStalled keeps the channel of stalled up to date. b.mu is held.
func (b *backlog) updateStalled() {
	signal := *b.stalledSignal.Load()
	isStalled := b.waitingReaders.Load() > 0 && b.isFull()
	switch {
	case isStalled == isClosed(signal):
	case isStalled:
		close(signal)
	default:
		b.stalledSignal.Store(new(make(chan struct{})))
	}
}

func (b *backlog) isFull() bool { return b.bytes.Load() >= b.maxBytes || b.exceedsShare() }

func (b *backlog) exceedsShare() bool { return b.share != nil && b.share.IsExceeded() }

func (b *backlog) isSmall() bool {
	return b.messages.Load() < smallBacklogMessages && b.bytes.Load() < min(smallBacklogBytes, b.maxBytes) &&
		!b.exceedsShare()
}

func (b *backlog) add(bytes int) {
	b.bytes.Add(int64(bytes))
	b.messages.Add(1)
	if b.share != nil {
		b.share.Add(bytes)
	}
}

// remove records that the application has taken a message.
func (b *backlog) remove(bytes int) {
	b.bytes.Add(-int64(bytes))
	b.messages.Add(-1)
	if b.share != nil {
		b.share.Add(-bytes)
	}
	if b.waitingReaders.Load() == 0 {
		return
	}

	b.mu.Lock()
	b.restartTimeout()
	b.updateStalled()
	b.mu.Unlock()
	b.wakeReaders()
}

// beginResponseWait records that a goroutine waits for the router, until endResponseWait. When the
// returned channel is closed, the goroutine must give up with ErrHandlerStuck.
func (b *backlog) beginResponseWait() (stuck <-chan struct{}) {
	stuck = *b.stuckSignal.Load()
	b.responseWaiters.Add(1)
	b.wakeReaders()
	return stuck
}

func (b *backlog) endResponseWait() { b.responseWaiters.Add(-1) }

// wakeReaders makes the waiting readers check again whether they may read.
func (b *backlog) wakeReaders() {
	if b.waitingReaders.Load() == 0 {
		return
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	for reader := range b.readers {
		wake(reader)
	}
}

func (b *backlog) addReader(reader chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.readers[reader] = true
	if b.waitingReaders.Add(1) == 1 {
		b.restartTimeout()
	}
}

func (b *backlog) removeReader(reader chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()

	delete(b.readers, reader)
	if b.waitingReaders.Add(-1) == 0 && b.isStuck {
		b.restartTimeout()
	}
	b.updateStalled()
}

// restartTimeout gives the handlers a new period in which to advance. b.mu is held.
func (b *backlog) restartTimeout() {
	b.idleSince = time.Now()
	switch sinceStuck := b.idleSince.Sub(b.stuckAt); {
	case b.isStuck && sinceStuck < releaseTime:
		b.currentTimeout /= stuckTimeoutDivisor
	case b.isStuck || sinceStuck >= b.stuckTimeout:
		b.currentTimeout = b.stuckTimeout
	}

	if b.isStuck {
		b.isStuck = false
		b.stuckSignal.Store(new(make(chan struct{})))
	}
}

// stall is called by a reader that waits at a full backlog. If the timeout has expired, it fails
// the waiting requests, and later ones until a handler advances. It returns the rest of the timeout.
func (b *backlog) stall() (remaining time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.updateStalled()

	remaining = b.currentTimeout - time.Since(b.idleSince)
	if remaining <= 0 && !b.isStuck && b.responseWaiters.Load() > 0 && b.isFull() {
		b.isStuck = true
		b.stuckAt = time.Now()
		close(*b.stuckSignal.Load())
	}
	return remaining
}

// readerPause is the state of a session's waits in awaitQueueCapacity.
type readerPause struct {
	wakeSignal chan struct{}
	timer      *time.Timer
	waitCount  atomic.Uint64 // grows while the reader waits for the application
}

// awaitQueueCapacity waits until the reader may queue another message. An error ends the session.
func (s *session) awaitQueueCapacity() error {
	b := s.client.backlog
	if s.mayQueue() {
		return nil
	}

	pause := &s.readerPause
	if pause.timer == nil {
		pause.wakeSignal = make(chan struct{}, 1)
		pause.timer = time.NewTimer(writerCheckInterval)
	}
	b.addReader(pause.wakeSignal)
	defer b.removeReader(pause.wakeSignal)

	for !s.mayQueue() {
		delay := writerCheckInterval
		if b.isFull() {
			if remaining := b.stall(); remaining > 0 {
				delay = min(delay, remaining)
			} else if s.writer.blockedFor() >= defaultStuckHandler {
				return ErrBlockedBothWays
			}
		}

		pause.waitCount.Add(1)
		pause.timer.Reset(delay)
		select {
		case <-pause.wakeSignal:
		case <-pause.timer.C:
		case <-s.client.ctx.Done():
			return s.client.Err()
		}
	}
	return nil
}

func (s *session) mayQueue() bool {
	b := s.client.backlog
	return b.isSmall() || (!b.isFull() && s.expectsMoreThanEvents())
}

func (s *session) expectsMoreThanEvents() bool {
	// A router that has paused this client may be waiting for it to read its own events.
	if s.client.backlog.responseWaiters.Load() > 0 || s.writer.blockedFor() >= writerCheckInterval {
		return true
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.pendingRequests)+len(s.registrationsByID)+len(s.invocations) > 0
}

package client

import (
	"context"
	"errors"
	"time"

	"kleeblatt/internal/base/contain"
)

// A publication is sent even if its caller cannot wait. Web handlers publish after a commit with
// the context of a request that may have ended, and hooks run on the event loop that has to read.

const (
	// maxUnwrittenBytes limits the publications that are queued for such callers.
	maxUnwrittenBytes = 16 << 20
	// lateWriteTimeout is how long a publication whose context has ended waits for its own write,
	// so that the program can exit afterwards.
	lateWriteTimeout = 50 * time.Millisecond
)

var errSendQueueFull = errors.New("the node has yet to read 16 MiB of messages, and a hook must not wait")

// publish sends a PUBLISH. Without a handler, it waits for the write and returns ErrLost if that
// fails.
func (s *session) publish(ctx context.Context, a responseHandler, m *publishMessage) error {
	isHook := contain.InRunner()
	if err := s.lockWriterForPublication(ctx, isHook); err != nil {
		return withdrawn(err)
	}
	s.addQueuedRequests()

	err := ErrNotSent
	if !s.publishingStopped {
		if _, isRaw := s.messageConn.(*rawSocketWire); isRaw && !s.hasPublished {
			// A node that pauses the session sends signs of life only after it has seen a PING.
			s.writer.addRawSocketPing()
		}
		s.hasPublished = true
		onResponse := a
		if a == nil {
			onResponse = m.onUnawaitedResponse
		}
		_, err = s.addRequest(onResponse, m.appendTo)
	}

	switch {
	case a != nil || err != nil:
		s.unlockAfterRequest()
		return err
	case isHook:
		s.writer.unlock(false)
		return nil
	case ctx.Err() != nil:
		return s.unlockAfterLatePublication()
	}

	err = s.writer.unlockAfterWrite(ctx, false)
	if err != nil && err != ErrLost {
		return abandoned(ctx)
	}
	return err
}

func (s *session) lockWriterForPublication(ctx context.Context, isHook bool) error {
	if !isHook && ctx.Err() == nil {
		err := s.writer.lockWithCapacity(ctx)
		if err == nil || errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return err
		}
	}

	if s.writer.lockIfBelow(maxUnwrittenBytes) {
		return nil
	}
	if isHook {
		return errSendQueueFull
	}

	// Only a deadline makes the client drop a publication.
	uncanceled := context.WithoutCancel(ctx)
	if deadline, ok := ctx.Deadline(); ok {
		var cancel func()
		uncanceled, cancel = context.WithDeadline(uncanceled, deadline)
		defer cancel()
	}
	return s.writer.lockWithCapacity(uncanceled)
}

func (s *session) unlockAfterLatePublication() error {
	timeout := lateWriteTimeout
	if since := s.writer.blockedSince; !since.IsZero() {
		timeout -= time.Since(since)
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	if err := s.writer.unlockAfterWrite(ctx, false); err == ErrLost {
		return err
	}
	return nil
}

// latePublication is a publication whose context has ended before a session could take it.
type latePublication struct {
	publishMessage
	userEpoch UserEpoch
}

// publishLater queues a publication until a session can take it. It returns false if the queue is
// full.
func (c *Client) publishLater(m publishMessage, epoch UserEpoch) bool {
	options := *m.options
	options.Acknowledge = true // a session expects a response to each request in its queue
	m.options = &options
	if m.onUnawaitedResponse == nil {
		m.onUnawaitedResponse = ignoreResponse
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	bytes := eventOverheadBytes + len(m.topic) + len(m.payload.Raw) + len(options.ExtraOptions.Raw)
	if len(c.latePublications) > 0 && c.latePublicationBytes+bytes > maxUnwrittenBytes {
		return false
	}

	c.latePublications = append(c.latePublications, latePublication{m, epoch})
	c.latePublicationBytes += bytes
	c.sendLatePublications()
	return true
}

// sendLatePublications passes the queue of publishLater to the current session, unless publishing
// is paused. They then precede all later publications. The caller holds c.mu.
func (c *Client) sendLatePublications() {
	s := c.activeSession
	if s == nil || s.hasEnded() || c.publishingResumed != nil {
		return
	}

	for _, p := range c.latePublications {
		if p.userEpoch != s.userEpoch {
			continue
		}
		s.enqueueRequest(p.onUnawaitedResponse, func(dst []byte, request uint64) []byte {
			s.hasPublished = true
			return p.appendTo(dst, request)
		})
	}
	c.latePublications = nil
	c.latePublicationBytes = 0
}

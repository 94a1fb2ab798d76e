package client

import (
	"context"
	"errors"
	"time"

	"kleeblatt/internal/base/contain"
	"kleeblatt/internal/wamp/codec"
)

// Volatile publications, and those that request no response, bypass the queue. The latter are sent
// even if their callers cannot wait. Web handlers publish after a commit with the context of a
// request that may have ended, and hooks run on the event loop that has to read.

const (
	// maxUnwrittenBytes limits the messages that wait for the connection on behalf of such callers.
	maxUnwrittenBytes = 16 << 20
	// briefWriteTimeout is how long a caller whose context has ended waits for its own write, so
	// that the program can exit afterwards.
	briefWriteTimeout = 50 * time.Millisecond
)

var errSendQueueFull = errors.New("the node has yet to read 16 MiB of messages, and a hook must not wait")

// publishDirectly writes a PUBLISH if a session can take it now. Otherwise it drops a volatile one,
// and returns ErrNotSent for any other.
func (c *Client) publishDirectly(ctx context.Context, m *publishMessage, isVolatile bool) error {
	c.mu.Lock()
	s := c.activeSession
	wouldOvertake := !isVolatile && c.publications.IsCheckingReceipt()
	canSend := s != nil && c.publishingResumed == nil && !wouldOvertake
	c.wantsToPublish = true
	c.mu.Unlock()

	if err := c.checkOpen(); err != nil {
		return err
	}

	err := ErrNotSent
	if canSend {
		if isVolatile { // other routers would pass the option on to subscribers
			m.options.Volatile = s.routerSupportsVolatile
		}
		err = s.publish(ctx, m)
	}

	if isVolatile && (err == ErrNotSent || err == ErrLost) {
		return c.Err()
	}
	return err
}

// publish sends a PUBLISH and waits for the write. It returns ErrLost if that fails.
func (s *session) publish(ctx context.Context, m *publishMessage) error {
	isHook := contain.InRunner()
	if err := s.lockWriterForPublication(ctx, isHook); err != nil {
		return withdrawn(err)
	}
	s.addQueuedRequests()

	err := ErrNotSent
	if !s.publishingStopped {
		s.beginPublishing(m.options)
		_, err = s.addRequest(s.client.refusalHandler(m), m.appendTo)
	}

	switch {
	case err != nil || isHook:
		s.writer.unlock(false)
		return err
	case ctx.Err() != nil:
		return s.unlockAfterBriefWait()
	}

	err = s.writer.unlockAfterWrite(ctx, false)
	if err != nil && err != ErrLost {
		return abandoned(ctx)
	}
	return err
}

// refusalHandler returns a handler that reports only the router's ERROR, or nil if m requests no
// response.
func (c *Client) refusalHandler(m *publishMessage) responseHandler {
	if !m.options.Acknowledge {
		return nil
	}

	topic := m.topic
	return func(_ *codec.Message, err error) bool {
		if _, isRefusal := errors.AsType[*Error](err); isRefusal {
			c.reportUnawaited(topic, Published{}, err)
		}
		return true
	}
}

// beginPublishing is called before each PUBLISH is added. s.writer is locked.
func (s *session) beginPublishing(options *codec.PublishOptions) {
	if !options.Acknowledge && !options.Volatile {
		s.hasUnconfirmedPublications.Store(true)
	}
	if s.hasPublished {
		return
	}
	s.hasPublished = true

	// A node that pauses the session sends signs of life only after it has seen a PING.
	if _, isRaw := s.messageConn.(*rawSocketWire); isRaw {
		s.writer.addRawSocketPing()
	}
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

func (s *session) unlockAfterBriefWait() error {
	timeout := briefWriteTimeout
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

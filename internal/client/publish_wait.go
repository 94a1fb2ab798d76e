package client

import (
	"context"
	"errors"
	"time"

	"kleeblatt/internal/base/contain"
)

// This file has the waits of the callers whose publications enter the queue. While the client has
// stopped reading, no acknowledgement can arrive, and the caller may be the handler that has to
// advance first. So each of these waits ends then, and the publication is reported as sent.

// Go has no exit hook, so maxWrittenAtOnce publications with NoWait, and one more per lingerTime,
// are written before their callers return. The others linger: they share a write after maxLingering
// of them, or after lingerTime.
const (
	maxWrittenAtOnce = 1024
	maxLingering     = 256
	lingerTime       = time.Millisecond
)

// publishCall is the state of one call of Publish.
type publishCall struct {
	client    *Client
	pub       *publication
	epoch     UserEpoch
	isHook    bool
	waits     bool // the caller waits for the response
	withdraws bool // a deadline withdraws the publication unless it has been sent

	// tryToQueue sets the following fields.
	sender  *session // the session whose queued requests the caller must send, or nil
	isSent  bool     // a session has taken the publication
	lingers bool
}

// publishThroughQueue queues a publication, and waits for the response or only for the write.
func (c *Client) publishThroughQueue(ctx context.Context, pub *publication, waits bool) (Published, error) {
	call := publishCall{
		client:    c,
		pub:       pub,
		epoch:     c.UserEpoch(),
		isHook:    contain.InRunner(),
		waits:     waits,
		withdraws: !pub.retries && ctx.Err() == nil,
	}
	if waits && call.isHook && c.hasEmbeddedNode.Load() {
		return Published{}, withdrawn(errHookAwaitsResponse)
	}

	if err := call.queue(ctx); err != nil {
		return Published{}, err
	}
	if call.sender != nil { // this saves the switch to another goroutine
		call.sender.sendQueuedRequests()
	}

	if !waits {
		return Published{}, call.awaitWrite(ctx)
	}

	isAnswered, err := call.awaitResponse(ctx)
	if isAnswered {
		return pub.published, pub.err
	}
	return call.stopWaiting(ctx, err)
}

// queue adds the publication to the queue. One without retries first waits until the node reads,
// and until the queue has room.
func (call *publishCall) queue(ctx context.Context) error {
	c := call.client
	mayWait := call.withdraws && !call.isHook
	if mayWait {
		if err := c.awaitWriterCapacity(ctx); errors.Is(err, context.DeadlineExceeded) {
			return withdrawn(err)
		}
	}

	c.mu.Lock()
	err := call.tryToQueue(isClosed(c.backlog.stalled()))
	c.mu.Unlock()
	if err != ErrQueueFull || call.pub.retries {
		return err
	}
	if !mayWait {
		return withdrawn(err)
	}

	waitErr := c.awaitQueue(ctx, true, func(isStalled bool) bool {
		err = call.tryToQueue(isStalled)
		return err != ErrQueueFull
	})
	if waitErr != nil {
		return withdrawn(waitErr)
	}
	return err
}

func (c *Client) awaitWriterCapacity(ctx context.Context) error {
	s := c.currentSession()
	if s == nil {
		return nil
	}

	err := s.writer.lockWithCapacity(ctx)
	if err == nil {
		s.writer.unlock(false)
	}
	return err
}

// tryToQueue adds the publication to the queue, and decides who writes it. The caller holds
// client.mu.
func (call *publishCall) tryToQueue(isStalled bool) error {
	c, pub := call.client, call.pub
	q := &c.publications
	if err := c.checkOpen(); err != nil {
		return err
	}
	if c.UserEpoch() != call.epoch {
		return ErrUserChanged
	}
	if err := c.enqueuePublication(pub, isStalled); err != nil {
		return err
	}

	// While many publications are unacknowledged, a loop waits for responses too.
	isPaced := q.IsBusy() && !call.isHook
	if call.waits || isPaced {
		pub.done = c.newDoneChannel()
	}
	if !call.waits && call.isHook {
		q.setCaller(pub, reportedAsSent)
	} else if !call.waits {
		pub.caller = awaitsSending
	}

	mayLinger := pub.done == nil && pub.options.Acknowledge && c.isInBurst()
	mustWrite := !mayLinger || pub.serial%maxLingering == 0
	if s := c.activeSession; s != nil && mustWrite && !call.isHook && s.becomeQueueSender() {
		call.sender = s
	}

	c.sendDuePublications(mayLinger)
	call.isSent = pub.firstSession != 0
	call.lingers = mayLinger && call.isSent
	return nil
}

// isInBurst reports whether the next publication with NoWait may linger. The caller holds c.mu.
func (c *Client) isInBurst() bool {
	q := &c.publications
	now := c.now()
	if q.burstEnd-now >= maxWrittenAtOnce*lingerTime {
		return true
	}

	q.burstEnd = max(q.burstEnd, now) + lingerTime
	return false
}

func (c *Client) newDoneChannel() chan struct{} {
	if done, ok := c.idleDoneChannels.Get().(chan struct{}); ok {
		return done
	}
	return make(chan struct{}, 1)
}

// awaitWrite is the wait of a caller that does not get the response.
func (call *publishCall) awaitWrite(ctx context.Context) error {
	c, pub := call.client, call.pub
	if call.lingers || call.isHook {
		return nil
	}

	if call.isSent {
		c.writeQueuedRequests(ctx)
	} else {
		err := c.awaitQueue(ctx, false, func(isStalled bool) bool {
			return pub.caller != awaitsSending || pub.hasEnded || isStalled
		})
		if _, err := call.stopWaiting(ctx, err); err != nil {
			return err
		}
	}

	if pub.done == nil {
		return nil
	}
	if isAnswered, err := call.awaitResponse(ctx); !isAnswered && err == nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.publications.Exempt(pub)
	}
	return nil
}

// awaitResponse waits for pub.done. It returns neither true nor an error if the client has stopped
// reading.
func (call *publishCall) awaitResponse(ctx context.Context) (isAnswered bool, err error) {
	c := call.client
	c.backlog.beginResponseWait()
	defer c.backlog.endResponseWait()

	select {
	case <-call.pub.done:
		c.idleDoneChannels.Put(call.pub.done)
		return true, nil
	case <-c.backlog.stalled():
		return false, nil
	case <-ctx.Done():
		return false, c.unanswered(ctx)
	case <-c.ctx.Done():
		return false, c.Err()
	}
}

// stopWaiting returns the result of Publish after a wait that has ended with cause, which may be
// nil. The publication may have been sent or answered since then.
func (call *publishCall) stopWaiting(ctx context.Context, cause error) (Published, error) {
	c, pub := call.client, call.pub
	q := &c.publications
	c.mu.Lock()

	switch {
	case pub.caller == reportedAsSent:
		cause = nil
	case pub.hasEnded:
		c.mu.Unlock()
		return pub.published, pub.err
	case cause == nil:
		q.setCaller(pub, reportedAsSent)
		q.Exempt(pub)
	case c.Err() != nil:
		pub.caller = awaitsResponse // the caller has the only error that can follow
		cause = pub.errorAtEnd(c.Err())
	case call.withdraws && pub.firstSession == 0 && ctx.Err() == context.DeadlineExceeded:
		cause = withdrawn(context.Cause(ctx))
		q.Remove(pub)
		c.endPublication(pub, Published{}, cause)
		q.signalProgress()
	default:
		q.setCaller(pub, gaveUp)
	}
	c.mu.Unlock()

	c.writeQueuedRequests(ctx)
	return Published{}, cause
}

// writeQueuedRequests waits until the current session has written its queue, so that the program
// can exit. If ctx has ended, it waits only briefly.
func (c *Client) writeQueuedRequests(ctx context.Context) {
	s := c.currentSession()
	if s == nil {
		return
	}

	s.lockWriterAndAddQueuedRequests()
	if ctx.Err() != nil {
		s.unlockAfterBriefWait()
	} else {
		s.writer.unlockAfterWrite(ctx, false)
	}
}

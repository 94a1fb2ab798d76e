package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
)

// This file has the operations with which a program finishes its work: Flush, Drain and Close.

// briefPatienceDivisor shortens Timers.ClosePatience while no publication that was reported as sent
// remains.
const briefPatienceDivisor = 5

var errDrained = fmt.Errorf("%w: Drain has ended the subscription", ErrClosed)

// failures summarizes failed publications.
type failures struct {
	count      int
	firstTopic string
	firstErr   error
}

func (f *failures) add(topic string, err error) {
	if f.count == 0 {
		f.firstTopic = topic
		f.firstErr = err
	}
	f.count++
}

func (f failures) toError() error {
	switch f.count {
	case 0:
		return nil
	case 1:
		return fmt.Errorf("a publication to %.200q failed: %w", f.firstTopic, f.firstErr)
	}
	return fmt.Errorf("%d publications failed, the first to %.200q: %w", f.count, f.firstTopic, f.firstErr)
}

// recordFailure keeps the error of a publication whose caller has returned, unless it is nil.
func (q *publicationQueue) recordFailure(pub *publication, err error) {
	if err == nil {
		return
	}

	q.unreceivedFailures.add(pub.topic, err)
	if pub.caller == reportedAsSent {
		q.reportedFailures.add(pub.topic, err)
	}
}

// takeFailures returns the errors for Flush and for Close, and forgets them.
func (c *Client) takeFailures() (unreceived, reported error) {
	q := &c.publications
	c.mu.Lock()
	defer c.mu.Unlock()

	unreceived, reported = q.unreceivedFailures.toError(), q.reportedFailures.toError()
	q.unreceivedFailures = failures{}
	q.reportedFailures = failures{}
	return unreceived, reported
}

// Flush waits until the router has responded to all earlier publications, and until those that
// request no response are written. It then returns the first failure since the last Flush that no
// caller has received.
func (c *Client) Flush(ctx context.Context) error {
	if err := c.CheckCanWait(ctx); err != nil {
		return err
	}

	q := &c.publications
	c.mu.Lock()
	last := q.lastSerial
	c.mu.Unlock()

	c.writeQueuedRequests(ctx) // a loop's last publications need not linger
	err := c.awaitQueue(ctx, true, func(bool) bool {
		oldest, ok := q.Oldest()
		return (!ok || oldest.serial > last) && !q.IsAwaitingUnconfirmed()
	})
	if err != nil {
		return err
	}

	c.writeQueuedRequests(ctx)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err := c.Err(); err != nil { // Close reports the failures that the client's end has caused
		return err
	}

	unreceived, _ := c.takeFailures()
	return unreceived
}

// Drain drains the ordinary registrations, and concurrently calls others, which drain resumable
// ones. It then ends the subscriptions, waits for the handlers of the events that have arrived, and
// calls Flush.
func (c *Client) Drain(ctx context.Context, others []func(context.Context) error) error {
	if err := c.CheckCanWait(ctx); err != nil {
		return err
	}

	drains := slices.Clone(others)
	c.mu.Lock()
	for _, reg := range c.registrations {
		if !reg.isResumable {
			drains = append(drains, reg.Drain)
		}
	}
	c.mu.Unlock()

	results := make(chan error, len(drains))
	for _, drain := range drains {
		go func() {
			err := drain(ctx)
			if errors.Is(err, ErrHandlerStuck) { // only the response to UNREGISTER is late
				err = drain(ctx)
			}
			results <- err
		}()
	}
	for range drains {
		if err := <-results; err != nil {
			return err
		}
	}

	c.endSubscriptions()
	handled := make(chan struct{})
	c.callbacks.put(func() { close(handled) }, 0)
	select {
	case <-handled:
		return c.Flush(ctx)
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-c.dispatchCtx.Done():
		return c.Err()
	}
}

// endSubscriptions ends all subscriptions, without waiting for the router.
func (c *Client) endSubscriptions() {
	c.mu.Lock()
	defer c.unlockAndRunDeferred()

	subscriptions := c.subscriptions
	c.subscriptions = nil // otherwise each removal would shift the list
	c.subscriptionsByTopic = nil
	for _, sub := range subscriptions {
		sub.hasEnded.Store(true)
		sub.deliverNotice(Notice{Kind: Revoked, Name: sub.topic, Err: errDrained})
		signalFirstResponse(sub.firstResponse, ErrClosed)
		c.dropSubscription(sub).releaseSubscription(sub)
	}
}

// Close is like CloseContext without a deadline.
func (c *Client) Close() error { return c.CloseContext(context.Background()) }

// CloseContext stops calling handlers and accepting requests. It keeps sending the earlier
// publications, across reconnects, until ctx ends or the router has responded to none for
// Timers.ClosePatience. It then leaves the realm, and waits for the client's goroutines, running
// handlers included.
//
// It fails if a publication that was reported as sent remains, or has failed since the last Flush.
func (c *Client) CloseContext(ctx context.Context) error {
	isFirst, mustWait := c.beginFinishing()
	if isFirst {
		if mustWait {
			c.endAllButPublishing()
			c.awaitLastPublications(ctx)
		}
		c.leave(ctx)
	} else {
		select {
		case <-c.ctx.Done():
		case <-ctx.Done():
		}
	}

	c.cancel(ErrClosed)
	c.goroutines.Wait()
	c.cfg.quicPool.closingStreams.Wait()
	if !isFirst {
		return nil
	}

	_, reported := c.takeFailures()
	return reported
}

// isFinishing reports whether Close has been called.
func (c *Client) isFinishing() bool { return isClosed(c.finishing) }

// checkOpen returns an error if the client accepts no more requests.
func (c *Client) checkOpen() error {
	switch {
	case isClosed(c.ctx.Done()):
		return c.Err()
	case c.isFinishing():
		return ErrClosed
	}
	return nil
}

// beginFinishing stops the callbacks and refuses further requests. It reports whether this is the
// first call, and whether Close must wait for publications.
func (c *Client) beginFinishing() (isFirst, mustWait bool) {
	isHook := c.isCalledByHook()
	q := &c.publications
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isFinishing() {
		return false, false
	}

	close(c.finishing)
	c.callbacks.close()
	q.signalProgress()

	// A client without a session waits only for a publication that its caller relies on.
	isWorthWaiting := q.reportedCount > 0 || (!q.isSettled() && c.activeSession != nil)
	return true, isWorthWaiting && !isHook
}

// endAllButPublishing ends the subscriptions, registrations and memberships, so that other clients
// do not wait for them, and a further session does not restore them.
func (c *Client) endAllButPublishing() {
	c.endSubscriptions()

	c.mu.Lock()
	defer c.unlockAndRunDeferred()
	for _, r := range slices.Clone(c.rooms) {
		r.removeFromClientLocked()
	}

	registrations := c.registrations
	c.registrations = nil
	for _, reg := range registrations {
		signalFirstResponse(reg.firstResponse, ErrClosed)
		if s, id := c.dropRegistrationLocked(reg); s != nil {
			s.enqueueRequest(ignoreResponse, s.unregisterBuilder(id))
		}
	}
}

// awaitLastPublications waits until the queue is empty, for as long as it advances.
func (c *Client) awaitLastPublications(ctx context.Context) {
	q := &c.publications
	for {
		c.mu.Lock()
		isSettled := q.isSettled()
		endedCount := q.endedCount
		hasReported := q.reportedCount > 0
		c.mu.Unlock()
		if isSettled {
			return
		}

		patience := c.timers.ClosePatience
		if !hasReported {
			patience /= briefPatienceDivisor
		}

		limited, cancel := context.WithTimeout(ctx, patience)
		err := c.awaitQueue(limited, false, func(bool) bool {
			return q.endedCount != endedCount || (q.reportedCount > 0) != hasReported
		})
		cancel()
		if err != nil {
			return
		}
	}
}

// leave sends GOODBYE in all sessions. If publications remain, the router is not responding, so the
// client does not wait for its reply.
func (c *Client) leave(ctx context.Context) {
	c.mu.Lock()
	c.closeRequested.Store(true)
	sessions := slices.Clone(c.sessions)
	hasGivenUp := c.publications.Len() > 0
	c.mu.Unlock()

	if hasGivenUp {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, briefWriteTimeout)
		defer cancel()
	}

	var goodbyes sync.WaitGroup
	for _, s := range sessions {
		goodbyes.Go(func() { s.sendGoodbyeAndWait(ctx) })
	}
	goodbyes.Wait()
}

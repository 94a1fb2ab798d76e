package client

import (
	"context"
	"errors"
	"sync"
)

// maxExtraCallbacks is how many notices may wait beyond a backlog that is full of events. Only a
// handler that never returns lets so many accumulate.
const maxExtraCallbacks = 1 << 17

// runDispatcher runs the queued callbacks one at a time, until the client ends.
func (c *Client) runDispatcher() {
	defer context.AfterFunc(c.dispatchCtx, func() { wake(c.callbacks.ready) })()

	hasEnded := false
	defer func() {
		if !hasEnded { // a handler has called runtime.Goexit
			c.goroutines.Go(c.runDispatcher)
		}
	}()

	for c.dispatchCtx.Err() == nil {
		if run, ok := c.callbacks.take(); ok {
			run()
		} else {
			<-c.callbacks.ready
		}
	}

	hasEnded = true
	c.callbacks.close()

	c.mu.Lock()
	c.failPublications(c.Err())
	c.mu.Unlock()

	if err := c.Err(); errors.Is(err, ErrSignedOut) {
		c.notifyNow(Notice{Kind: SignedOut, Err: err})
	}
}

// endAfterQueuedCallbacks ends the client when the callbacks that are queued now have run. Requests
// fail at once, because a callback might otherwise wait for one for ever.
func (c *Client) endAfterQueuedCallbacks(cause error) {
	c.cancelRequests(cause)
	c.callbacks.put(func() { c.cancel(cause) }, 0)
}

// QueueCallback queues a callback on the goroutine that runs the event handlers, behind all earlier
// events and notices. It does not block.
func (c *Client) QueueCallback(notice func()) {
	if c.backlog.messages.Load() < c.backlog.maxBytes/eventOverheadBytes+maxExtraCallbacks {
		c.callbacks.put(notice, eventOverheadBytes)
	}
}

// eventJob is the call of an event handler. Unlike a closure, it can be reused.
type eventJob struct {
	handler func(Event)
	event   Event
	run     func() // the method runAndRelease, bound once
}

var idleEventJobs sync.Pool

// queueEvent queues a call of handler with a copy of e.
func (c *Client) queueEvent(handler func(Event), e *Event) {
	j, _ := idleEventJobs.Get().(*eventJob)
	if j == nil {
		j = new(eventJob)
		j.run = j.runAndRelease
	}

	j.handler = handler
	j.event = *e
	c.callbacks.put(j.run, e.size())
}

func (j *eventJob) runAndRelease() {
	j.handler(j.event)
	*j = eventJob{run: j.run}
	idleEventJobs.Put(j)
}

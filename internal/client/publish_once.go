package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"kleeblatt/internal/base/contain"
	"kleeblatt/internal/client/resume"
	"kleeblatt/internal/wamp/codec"
)

// maxShortSessionsForOrder is the number of short sessions in a row after which calls stop waiting
// for earlier publications. A node that lacks disks holds those up for good, but can serve calls.
const maxShortSessionsForOrder = 3

// oncePublication is a publication with Once that has not been acknowledged.
type oncePublication struct {
	topic    string
	payload  codec.Payload
	options  *codec.PublishOptions
	response publishResponse
	// onUnawaited is PublishOptions.OnUnawaited.
	onUnawaited func(Published, error)

	// Client.mu guards the following fields.
	firstSession uint64 // the number of the session that has sent it first, or 0
	lastSession  uint64 // the number of the session that has sent it last, or 0
	isUnawaited  bool   // the caller does not get the response
	hasEnded     bool
}

// publishOnce sends a publication in each session until the router responds, even if the caller
// has stopped waiting.
func (c *Client) publishOnce(ctx context.Context, pub *oncePublication, noWait bool) (Published, error) {
	if !noWait && c.isCalledByHook() {
		return Published{}, withdrawn(errHookAwaitsResponse)
	}

	// The caller writes the publication itself, which saves the switch to another goroutine.
	s := c.currentSession()
	mustSend := s != nil && !contain.InRunner() && s.becomeQueueSender()
	isBusy, err := c.addOncePublication(pub, noWait)
	if mustSend {
		s.sendQueuedRequests()
	}

	if err != nil {
		return Published{}, err
	}
	if noWait {
		return Published{}, c.awaitOnceWritten(ctx, pub, isBusy)
	}

	published, err := c.awaitPublished(ctx, &pub.response)
	if err == nil {
		return published, nil
	}

	c.mu.Lock()
	hasEnded := pub.hasEnded
	if !hasEnded && c.Err() == nil {
		c.stopAwaiting(pub)
	}
	c.mu.Unlock()

	if hasEnded { // the response may have arrived just after the wait has ended
		return Published{ID: pub.response.id, NotRecorded: pub.response.notRecorded}, pub.response.err
	}
	c.writeQueuedPublications(ctx)
	return Published{}, err
}

// addOncePublication queues a publication, and reports whether many are unacknowledged.
func (c *Client) addOncePublication(pub *oncePublication, noWait bool) (isBusy bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if err := c.Err(); err != nil {
		return false, err
	}

	c.wantsToPublish = true
	bytes := len(pub.topic) + len(pub.payload.Raw) + len(pub.options.ExtraOptions.Raw)
	if err := c.oncePublisher.Add(pub, bytes); err != nil {
		return false, err
	}

	if noWait {
		c.stopAwaiting(pub)
	}
	c.sendDueOncePublications()
	return c.oncePublisher.IsBusy(), nil
}

// stopAwaiting passes the outcome of pub to its onUnawaited, and makes later calls follow it. The
// caller holds c.mu.
func (c *Client) stopAwaiting(pub *oncePublication) {
	pub.isUnawaited = true
	if pub.onUnawaited != nil {
		c.latestUnawaited.Store(pub)
	}
}

// awaitOnceWritten waits until a publication with NoWait is written, so that the program can exit.
// If many are unacknowledged, it also waits for the response, which paces a loop.
func (c *Client) awaitOnceWritten(ctx context.Context, pub *oncePublication, isBusy bool) error {
	if contain.InRunner() {
		return nil
	}

	if err := c.awaitOnceProgress(ctx, func() bool { return !c.isHeld(pub) }); err != nil {
		return err
	}
	c.writeQueuedPublications(ctx)

	if isBusy {
		c.awaitResponse(ctx, &pub.response.response) // onUnawaited gets the outcome
	}
	return nil
}

// writeQueuedPublications waits until the current session has written its queue. If ctx has ended,
// it waits only briefly.
func (c *Client) writeQueuedPublications(ctx context.Context) {
	s := c.currentSession()
	if s == nil {
		return
	}

	s.lockWriterAndAddQueuedRequests()
	if ctx.Err() != nil {
		s.unlockAfterLatePublication()
	} else {
		s.writer.unlockAfterWrite(ctx, false)
	}
}

// awaitEarlierPublications keeps a call from overtaking the publications whose callers have already
// returned. After a reconnect, those wait for the response to the first one.
func (c *Client) awaitEarlierPublications(ctx context.Context) error {
	pub := c.latestUnawaited.Load()
	if pub == nil {
		return nil
	}

	return c.awaitOnceProgress(ctx, func() bool {
		return !c.isHeld(pub) || c.consecutiveShortSessions >= maxShortSessionsForOrder
	})
}

// isHeld reports whether a publication has yet to be sent or repeated. The caller holds c.mu.
func (c *Client) isHeld(pub *oncePublication) bool {
	return !pub.hasEnded && (c.activeSession == nil || pub.lastSession != c.activeSession.sessionNumber)
}

// awaitOnceProgress waits until isDone, which runs with c.mu held, returns true.
func (c *Client) awaitOnceProgress(ctx context.Context, isDone func() bool) error {
	for {
		c.mu.Lock()
		if isDone() {
			c.mu.Unlock()
			return nil
		}
		if c.onceProgress == nil {
			c.onceProgress = make(chan struct{})
		}
		progress := c.onceProgress
		c.mu.Unlock()

		if err := c.awaitPublishingResumed(ctx, progress); err != nil {
			return err
		}
	}
}

// endOncePublication completes a publication that has left the queue. The caller holds c.mu.
func (c *Client) endOncePublication(pub *oncePublication, m *codec.Message, err error) {
	pub.hasEnded = true
	pub.response.completePublish(c.cfg.Serializer, m, err)
	c.latestUnawaited.CompareAndSwap(pub, nil)

	published := Published{ID: pub.response.id, NotRecorded: pub.response.notRecorded}
	isNoteworthy := err != nil || published.NotRecorded != ""
	if isNoteworthy && pub.isUnawaited && pub.onUnawaited != nil {
		c.goroutines.Go(func() { pub.onUnawaited(published, err) })
	}
}

// failOncePublications fails all unacknowledged publications. The caller holds c.mu.
func (c *Client) failOncePublications(err error) {
	for _, pub := range c.oncePublisher.Keys() {
		c.endOncePublication(pub, nil, err)
	}
	c.oncePublisher = resume.Publisher[*oncePublication]{}
}

// resumeOncePublications resumes sending the publications with PublishOptions.Once in the current
// session. It does nothing if there is no session, or while publishing is paused for a move to
// another node. The caller holds c.mu.
func (c *Client) resumeOncePublications() {
	if c.activeSession == nil || c.publishingResumed != nil {
		return
	}

	unrepeatable := c.oncePublisher.StartSession(c.activeSession.sessionNumber, c.activeSession.routerSupportsResume)
	for _, pub := range unrepeatable {
		c.endOncePublication(pub, nil, errNotRepeatable)
	}
	c.sendDueOncePublications()
}

// sendDueOncePublications sends the publications with PublishOptions.Once that are ready to be sent
// or repeated. The caller holds c.mu.
func (c *Client) sendDueOncePublications() {
	if c.onceProgress != nil {
		close(c.onceProgress)
		c.onceProgress = nil
	}

	s := c.activeSession
	for next, ok := c.oncePublisher.Next(); ok; next, ok = c.oncePublisher.Next() {
		pub := next.Key
		stream := c.onceSequenceName
		sequenceNumber := next.OnceSeq
		receipt := next.AfterReceipt
		pub.firstSession = cmp.Or(pub.firstSession, s.sessionNumber)
		pub.lastSession = s.sessionNumber

		s.enqueueRequest(func(m *codec.Message, err error) bool {
			s.onOnceResponse(pub, m, err)
			return true
		}, func(dst []byte, request uint64) []byte {
			s.hasPublished = true
			options := *pub.options
			if sequenceNumber != 0 {
				options.OnceSequence = stream
				options.OnceSequenceNumber = sequenceNumber
				options.AfterReceipt = receipt
			}
			return codec.AppendPublish(dst, s.serializer, request, &options, pub.topic, pub.payload)
		})
	}
}

func (s *session) onOnceResponse(pub *oncePublication, m *codec.Message, err error) {
	c := s.client
	c.mu.Lock()
	defer c.mu.Unlock()

	var final bool
	switch {
	case err == ErrLost: // the next session repeats the publication
	case err == nil:
		final = c.oncePublisher.OnPublished(s.sessionNumber, pub, codec.ReceiptFromDetails(s.serializer, m.Dict))
	case errors.Is(err, ErrTooLarge):
		final = c.oncePublisher.OnSendFailed(s.sessionNumber, pub)
	default:
		final = c.oncePublisher.OnPublishError(s.sessionNumber, pub, URIOf(err))
	}

	if final && err != nil && pub.firstSession != s.sessionNumber {
		// The refusal is not wrapped, because a caller that finds it would conclude that the event
		// was not published.
		err = fmt.Errorf("%w: the event may have been published, and its retry was refused (%v)", ErrLost, err)
	}
	if final {
		c.endOncePublication(pub, m, err)
	}

	c.sendDueOncePublications()
}

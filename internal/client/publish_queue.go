package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"kleeblatt/internal/client/resume"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// This file has the client's one queue of publications. A publication stays in it until the router
// has responded, even if its caller has stopped waiting. One that requests no response enters it
// only if it cannot be sent at once (publish_direct.go), and stays until a session takes it.

// maxShortSessionsForOrder is the number of short sessions in a row after which calls stop waiting
// for earlier publications. A node that lacks disks holds those up for good, but can serve calls.
const maxShortSessionsForOrder = 3

// callerState is what the caller of a publication knows about it.
type callerState uint8

const (
	awaitsResponse callerState = iota // the caller gets the outcome
	awaitsSending                     // the state becomes reportedAsSent when a session takes the publication
	reportedAsSent                    // the caller has got nil, so a failure fails Flush and Close
	gaveUp                            // the caller has got the error of its context, so a failure fails Flush
)

// publication is an entry of the queue.
type publication struct {
	publishMessage
	retries   bool // it is sent with x_once, and repeated after a reconnect
	listBytes int  // the size of the options of a relayed publication, which may have long lists
	// onDone, if set, gets the outcome in place of a waiting caller. It runs with Client.mu held.
	onDone func(id uint64, err error)

	// Client.mu guards the following fields.
	caller       callerState
	serial       uint64        // its place among the client's publications, from 1
	firstSession uint64        // the number of the session that has sent it first, or 0
	lastSession  uint64        // the number of the session that has sent it last, or 0
	done         chan struct{} // receives a value when hasEnded is set; nil if no caller waits for that
	hasEnded     bool
	published    Published
	err          error
}

// publicationQueue is guarded by Client.mu.
type publicationQueue struct {
	resume.Publisher[*publication]
	sequenceName string // the random name that the client sends in x_once
	suspensions  suspensions
	cleared      clearedTopics

	lastSerial    uint64
	endedCount    uint64
	reportedCount int // the entries in the state reportedAsSent
	lostCount     int // the entries that the end of the client has failed
	// latestUnawaited is the latest entry whose caller has returned, until it ends. It may be read
	// without the lock.
	latestUnawaited atomic.Pointer[publication]
	// progress is closed when an entry may have been sent or has ended. It is nil unless a
	// goroutine waits.
	progress chan struct{}
	// burstEnd moves into the future with each publication that isInBurst lets be written at once.
	burstEnd time.Duration

	// The failures since the last Flush that no caller has received: all of them, and those of the
	// publications that were reported as sent.
	unreceivedFailures, reportedFailures failures
}

// enqueuePublication appends pub to the queue, but does not send it yet. The caller holds c.mu.
func (c *Client) enqueuePublication(pub *publication, isStalled bool) error {
	q := &c.publications
	c.wantsToPublish = true

	options := resume.AddOptions{WithoutOnce: !pub.retries, IsExempt: isStalled}
	if pub.options != acknowledgedPublishOptions {
		options.ExtraBytes = int32(max(pub.optionsSize()-pub.listBytes, 0))
	}
	if err := q.AddWith(pub, pub.size()+pub.listBytes, options); err != nil {
		return err
	}

	q.lastSerial++
	pub.serial = q.lastSerial
	return nil
}

// setCaller records that the caller of an entry returns, or will not wait for the response. Later
// calls then follow the publication.
func (q *publicationQueue) setCaller(pub *publication, state callerState) {
	pub.caller = state
	if state == reportedAsSent {
		q.reportedCount++
	}
	q.makeCallsFollow(pub)
}

func (q *publicationQueue) makeCallsFollow(pub *publication) {
	if latest := q.latestUnawaited.Load(); latest == nil || latest.serial < pub.serial {
		q.latestUnawaited.Store(pub)
	}
}

func (q *publicationQueue) signalProgress() {
	if q.progress != nil {
		close(q.progress)
		q.progress = nil
	}
}

// awaitQueue waits until isDone returns true. isDone runs with c.mu held, and learns whether the
// client has stopped reading (see backlog.stalled). If canGetStuck is set, a handler that does not
// advance ends the wait with ErrHandlerStuck.
func (c *Client) awaitQueue(ctx context.Context, canGetStuck bool, isDone func(isStalled bool) bool) error {
	q := &c.publications
	for {
		stalled := c.backlog.stalled()
		isStalled := isClosed(stalled)
		if isStalled {
			stalled = nil
		}

		c.mu.Lock()
		if isDone(isStalled) {
			c.mu.Unlock()
			return nil
		}
		if q.progress == nil {
			q.progress = make(chan struct{})
		}
		progress := q.progress
		c.mu.Unlock()

		stuck := c.backlog.beginResponseWait()
		if !canGetStuck {
			stuck = nil
		}

		var err error
		select {
		case <-progress:
		case <-stalled:
		case <-stuck:
			err = ErrHandlerStuck
		case <-ctx.Done():
			err = context.Cause(ctx)
		case <-c.ctx.Done():
			err = c.Err()
		}

		c.backlog.endResponseWait()
		if err != nil {
			return err
		}
	}
}

// awaitEarlierPublications keeps a call from overtaking the publications whose callers have already
// returned. After a reconnect, those wait for the response to the first one.
func (c *Client) awaitEarlierPublications(ctx context.Context) error {
	pub := c.publications.latestUnawaited.Load()
	if pub == nil {
		return nil
	}

	return c.awaitQueue(ctx, c.cfg.relay == nil, func(bool) bool {
		return !c.isHeld(pub) || c.consecutiveShortSessions >= maxShortSessionsForOrder || c.isFinishing()
	})
}

// isHeld reports whether a publication has yet to be sent or repeated. The caller holds c.mu.
func (c *Client) isHeld(pub *publication) bool {
	switch {
	case pub.hasEnded:
		return false
	case !pub.retries:
		return pub.firstSession == 0
	}
	return c.activeSession == nil || pub.lastSession != c.activeSession.sessionNumber
}

// endPublication completes a publication that has left the queue. The caller holds c.mu, and
// signals the progress afterwards.
func (c *Client) endPublication(pub *publication, published Published, err error) {
	if pub.hasEnded {
		c.endRepeat(pub, err)
		return
	}

	q := &c.publications
	pub.hasEnded = true
	pub.published = published
	pub.err = err

	q.endedCount++
	q.latestUnawaited.CompareAndSwap(pub, nil)
	if pub.caller == reportedAsSent {
		q.reportedCount--
	}

	if pub.done != nil {
		pub.done <- struct{}{}
	}
	if pub.onDone != nil {
		pub.onDone(published.ID, err)
		pub.onDone = nil // the queue remembers the publication for a repeat
	}

	isUnawaited := pub.caller == reportedAsSent || pub.caller == gaveUp
	if isUnawaited && (err != nil || published.NotRecorded != "") {
		c.reportUnawaited(pub.topic, published, err)
		q.recordFailure(pub, err)
	}
}

// reportUnawaited calls Config.OnUnawaited.
func (c *Client) reportUnawaited(topic string, published Published, err error) {
	if report := c.cfg.OnUnawaited; report != nil {
		c.goroutines.Go(func() { report(topic, published, err) })
	}
}

// failPublications empties the queue, because the client or its user has ended. The caller holds
// c.mu.
func (c *Client) failPublications(cause error) {
	q := &c.publications
	if c.Err() != nil {
		q.lostCount += q.Len()
	}

	hasReportedRepeat := false // there may be thousands
	for _, pub := range q.Keys() {
		if !pub.hasEnded {
			c.endPublication(pub, Published{}, pub.errorAtEnd(cause))
		} else if !hasReportedRepeat {
			c.endRepeat(pub, cause)
			hasReportedRepeat = true
		}
	}

	q.Publisher = resume.Publisher[*publication]{}
	q.cleared = clearedTopics{}
	q.signalProgress()
}

// errorAtEnd returns the error of a publication that has no response when its client or user ends.
// The caller holds Client.mu.
func (pub *publication) errorAtEnd(cause error) error {
	// A waiting caller learns of a sign-out or a new user from that error itself.
	wantsCause := errors.Is(cause, ErrUserChanged) || (pub.caller != reportedAsSent && !errors.Is(cause, ErrClosed))
	if pub.firstSession == 0 || wantsCause {
		return cause
	}
	return unacknowledgedError{cause}
}

// resumePublications resumes sending the queue in the current session. It does nothing if there is
// no session, or while publishing is paused for a move to another node. The caller holds c.mu.
func (c *Client) resumePublications() {
	s := c.activeSession
	if s == nil || c.publishingResumed != nil {
		return
	}

	for _, pub := range c.publications.StartSession(s.sessionNumber, s.routerSupportsResume) {
		c.endPublication(pub, Published{}, errNotRepeatable)
	}
	if s.routerSupportsRepeats {
		s.checkUnconfirmed()
	}
	c.sendDuePublications(false)
}

// sendDuePublications passes the publications that are ready to be sent or repeated to the current
// session. If mayLinger is set, their write waits for further ones. The caller holds c.mu.
func (c *Client) sendDuePublications(mayLinger bool) {
	q := &c.publications
	q.signalProgress()

	if !q.HasUnsent() {
		return
	}

	s := c.activeSession
	now := c.publicationTime()
	for next, ok := q.Next(now); ok; next, ok = q.Next(now) {
		pub := next.Key
		pub.firstSession = cmp.Or(pub.firstSession, s.sessionNumber)
		pub.lastSession = s.sessionNumber
		if pub.caller == awaitsSending {
			q.setCaller(pub, reportedAsSent)
		}

		r := request{buildMessage: s.publicationBuilder(next, q.optionsOf(pub, next.OnceSeq), q.sequenceName)}
		if pub.options.Acknowledge {
			r.onResponse = func(m *codec.Message, err error) bool {
				s.onPublishResponse(pub, m, err)
				return true
			}
		} else {
			q.Remove(pub)
			c.endPublication(pub, Published{}, nil)
		}
		s.enqueue(r, mayLinger)
	}
}

func (s *session) publicationBuilder(
	next resume.Publication[*publication],
	baseOptions *codec.PublishOptions,
	sequenceName string,
) requestBuilder {
	return func(dst []byte, request uint64) []byte {
		pub := next.Key
		s.beginPublishing(pub.options)
		if next.OnceSeq == 0 {
			return pub.appendTo(dst, request)
		}

		options := *baseOptions
		options.OnceSequence = sequenceName
		options.OnceSequenceNumber = next.OnceSeq
		options.AfterReceipt = next.AfterReceipt
		options.RepeatMillis = next.RepeatMillis
		return codec.AppendPublish(dst, s.serializer, request, &options, pub.topic, pub.payload)
	}
}

func (s *session) onPublishResponse(pub *publication, m *codec.Message, err error) {
	var published Published
	var receipt string
	if err == nil {
		published.ID = m.ID
		receipt = codec.ReceiptFromDetails(s.serializer, m.Dict)
	}
	if err == nil && bytes.Contains(m.Dict, []byte(wamp.DetailNotRecorded)) { // saves a second pass
		published.NotRecorded = codec.NotRecordedFromDetails(s.serializer, m.Dict)
	}

	c := s.client
	q := &c.publications
	c.mu.Lock()
	defer c.mu.Unlock()

	var final bool
	switch {
	case !pub.retries: // its session decides, even if a later one has started
		final = q.Remove(pub)
	case err == ErrLost: // the next session repeats the publication
	case err == nil:
		final = q.OnPublished(s.sessionNumber, pub, receipt, c.publicationTime())
	case errors.Is(err, ErrTooLarge):
		final = q.OnSendFailed(s.sessionNumber, pub)
	default:
		final = q.OnPublishError(s.sessionNumber, pub, URIOf(err))
	}

	if final && err != nil && !pub.hasEnded && pub.firstSession != s.sessionNumber {
		// The refusal is not wrapped, because a caller that finds it would conclude that the event
		// was not published.
		err = fmt.Errorf("%w: the event may have been published, and its retry was refused (%v)", ErrLost, err)
	}
	if final {
		c.endPublication(pub, published, err)
	}

	c.sendDuePublications(false)
}

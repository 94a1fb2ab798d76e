package outbox

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// maxFailureTextBytes limits the URI and the message that are kept of a record's failure.
const maxFailureTextBytes = 1 << 10

// runSendLoop sends records until ctx ends.
func (b *Box) runSendLoop(ctx context.Context) {
	for ctx.Err() == nil {
		conn, err := b.client.AwaitConnection(ctx, b.client.UserEpoch())
		if errors.Is(err, client.ErrClosed) {
			return
		}
		if err != nil { // ctx has ended, or the user has changed, which checkUser reports
			continue
		}
		b.mu.Lock()
		delay := b.sendAndDeleteRecords(ctx, conn)
		unreported := b.unreportedErrors
		b.unreportedErrors = nil
		b.mu.Unlock()
		for _, err := range unreported {
			b.options.OnError(err)
		}
		var timeout <-chan time.Time
		if delay > 0 {
			timeout = time.After(delay)
		}
		select {
		case <-b.senderWakeSignal:
			// the other calls that have ended report first, so that one commit deletes their
			// records too
			runtime.Gosched()
		case <-timeout:
		case <-conn.Lost():
		case <-ctx.Done():
		}
	}
}

// sendAndDeleteRecords starts the calls that may start, and deletes the delivered records. It
// returns the time after which it must be called again even if nothing happens, or 0.
func (b *Box) sendAndDeleteRecords(ctx context.Context, conn client.Connection) time.Duration {
	now := time.Now()
	b.setAndReportError(&b.userErr, b.checkUser(conn))
	var err error
	for hasMore := b.userErr == nil; hasMore; {
		hasMore, err = b.sendNext(ctx, conn, now)
	}
	b.setAndReportError(&b.storeErr, errors.Join(err, b.storeOutcomes(now)))
	delay := b.pacer.untilNextChange(now)
	if b.storeErr != nil && (delay == 0 || delay > storeRetryDelay) {
		return storeRetryDelay
	}
	return delay
}

// setAndReportError sets userErr or storeErr, and reports the start of a problem to the
// application.
func (b *Box) setAndReportError(current *error, err error) {
	if *current == nil && err != nil {
		b.unreportedErrors = append(b.unreportedErrors, err)
	}
	*current = err
	b.recordDamage(err)
}

func (b *Box) checkUser(conn client.Connection) error {
	user := conn.AuthID()
	if conn.IsAnonymous() {
		user = ""
	}
	if user == b.options.User && (user != "" || conn.IsAnonymous()) {
		return nil
	}
	return fmt.Errorf("%w: it sends only as %s, and the client is %s",
		ErrWrongUser, DescribeUser(b.options.User), DescribeUser(user))
}

// DescribeUser returns a value of Options.User in words.
func DescribeUser(user string) string {
	if user == "" {
		return "an anonymous user"
	}
	return fmt.Sprintf("%q", user)
}

// sendNext sends the oldest record that has not failed, or else a failed one that is due. It
// reports whether it has sent one.
func (b *Box) sendNext(ctx context.Context, conn client.Connection, now time.Time) (bool, error) {
	l := &b.pacer.first
	if !b.pacer.mayStart(l, now) && (b.pacer.nextDue(now) == nil || !b.pacer.mayStart(&b.pacer.retry, now)) {
		return false, nil
	}
	r, hasUnsent, err := b.firstUnsent()
	if !hasUnsent && len(b.dueEntries) == 0 {
		l = &b.pacer.retry
	}
	if err != nil || !b.pacer.mayStart(l, now) {
		return false, err
	}
	var e *recordState
	switch {
	case l == &b.pacer.retry:
		e = b.pacer.nextDue(now)
	case len(b.dueEntries) > 0 && (!hasUnsent || b.dueEntries[0].seq < r.Seq):
		e = b.dueEntries[0]
	default:
		b.unsentScanSeq = r.Seq + 1
		b.startCall(ctx, conn, b.addEntry(r), r, l)
		return true, nil
	}
	if e == nil {
		return false, nil
	}
	r, err = b.loadRecord(e)
	if err != nil {
		return false, err
	}
	b.unqueue(e)
	b.startCall(ctx, conn, e, r, l)
	return true, nil
}

// startCall delivers a record in a goroutine of its own. The calls leave in the order in which they
// are started.
func (b *Box) startCall(ctx context.Context, conn client.Connection, e *recordState, r Record, l *lane) {
	l.inFlight++
	timeout := e.callTimeout
	// The record is encoded here, because that would make the stack of each new goroutine grow.
	p := client.Payload{
		Serializer: wamp.JSON,
		Payload:    codec.Payload{N: 1, Raw: slices.Concat([]byte("["), r.Value, []byte("]"))},
	}
	call, err := b.client.PrepareOutboxCall(b.options.Procedure, r.Key, p)
	previous := b.lastCallQueued
	queued := make(chan struct{})
	b.lastCallQueued = queued
	b.goroutines.Go(func() {
		if previous != nil {
			<-previous
		}
		onQueued := sync.OnceFunc(func() { close(queued) })
		if err == nil {
			err = deliver(ctx, conn, call, timeout, onQueued)
		}
		onQueued()
		if err == nil || ctx.Err() == nil {
			b.onDeliveryResult(e, l, err)
		}
	})
}

// deliver sends a record when the connection has capacity for it, and waits for the outcome.
func deliver(
	ctx context.Context,
	conn client.Connection,
	call *client.PreparedCall,
	timeout time.Duration,
	onQueued func(),
) error {
	if err := conn.AwaitSendCapacity(ctx); err != nil {
		return err
	}
	if err := conn.TakeTurn(ctx); err != nil {
		return err
	}
	defer conn.EndTurn()
	_, err := conn.AttemptCall(ctx, call, timeout, nil, onQueued)
	return err
}

// onDeliveryResult records the outcome of a call. It locks b.mu.
func (b *Box) onDeliveryResult(e *recordState, l *lane, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	defer b.wakeSender()
	l.inFlight--
	if b.entriesByKey[e.key] != e { // the application has removed the record meanwhile
		return
	}
	if err == nil {
		b.setFailure(e, nil)
		b.deliveryErr = nil
		b.reportedURI = ""
		delete(b.outcomes.failed, e)
		b.outcomes.delivered = append(b.outcomes.delivered, e)
		b.pacer.onSuccess(l)
		return
	}
	if err == client.ErrNotSent { // the record has only waited for its turn, so it has not failed
		b.enqueueDue(e)
		return
	}
	failure := failureOf(err)
	if failure.URI == wamp.ErrRejected || failure.URI == wamp.ErrPayloadSizeExceeded {
		b.reject(e, failure)
		b.pacer.onSuccess(l)
		return
	}
	if e.failure == nil {
		b.outcomes.failed[e] = true
	}
	b.setFailure(e, failure)
	if err == error(client.ErrStalled) {
		e.callTimeout *= 2
	}
	b.deliveryErr = failure
	if failure.URI != b.reportedURI && failure.URI != wamp.ErrMayHaveRun {
		b.reportedURI = failure.URI
		b.unreportedErrors = append(b.unreportedErrors, fmt.Errorf("cannot deliver the record %s: %w", e.key, failure))
	}
	now := time.Now()
	b.pacer.onFailure(l, now)
	if b.options.Ordered {
		b.enqueueDue(e)
	} else {
		b.pacer.schedule(e, now)
	}
}

// reject moves a record to the rejected list. If the Store fails, the sender stores that later.
func (b *Box) reject(e *recordState, reason *Failure) {
	b.setFailure(e, nil)
	e.failure = reason
	e.isRejected = true
	b.rejectedCount++
	delete(b.outcomes.failed, e)
	if b.storeRejection(e, reason) != nil {
		b.outcomes.failed[e] = true
	}
	b.settle(e)
	b.unreportedErrors = append(b.unreportedErrors, fmt.Errorf("the record %s was rejected: %w", e.key, reason))
}

func failureOf(err error) *Failure {
	f := Failure{URI: wamp.ErrInvalidArgument, Message: err.Error()}
	var response *client.Error
	switch {
	case errors.As(err, &response):
		f = Failure{URI: response.URI}
		if p := response.Payload; p.N > 0 {
			if args := codec.EncodedArguments(p.Serializer, p.Payload); len(args) > 0 {
				f.Message, _ = codec.DecodeText(p.Serializer, args[0])
			}
		}
	case errors.Is(err, client.ErrTooLarge):
		f.URI = wamp.ErrPayloadSizeExceeded
	case errors.Is(err, client.ErrLost):
		f.URI = wamp.ErrMayHaveRun
	}
	return &Failure{truncateFailureText(f.URI), truncateFailureText(f.Message)}
}

func truncateFailureText(text string) string {
	return strings.Clone(strings.ToValidUTF8(text[:min(len(text), maxFailureTextBytes)], ""))
}

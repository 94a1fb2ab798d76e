package outbox

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const (
	// storeRetryDelay is the pause before the sender uses a Store again that has failed.
	storeRetryDelay = time.Second
	// maxFailureTextBytes limits the URI and the message that are kept of a record's failure.
	maxFailureTextBytes = 1 << 10
)

// runSendLoop sends records until ctx ends.
func (b *Box) runSendLoop(ctx context.Context) {
	for ctx.Err() == nil {
		conn, err := b.client.AwaitConnection(ctx, b.client.UserEpoch())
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
		case <-timeout:
		case <-conn.Lost():
		case <-ctx.Done():
		}
	}
}

// sendAndDeleteRecords starts the calls that may start, and deletes the delivered records. It returns the time after which it must be
// called again even if nothing happens, or 0.
func (b *Box) sendAndDeleteRecords(ctx context.Context, conn client.Connection) time.Duration {
	now := time.Now()
	b.setAndReportError(&b.userErr, b.checkUser(conn))
	var err error
	for hasMore := b.userErr == nil; hasMore && b.pacer.maySend(now); {
		hasMore, err = b.sendNext(ctx, conn)
	}
	b.setAndReportError(&b.storeErr, errors.Join(err, b.deleteDelivered()))
	if b.storeErr != nil {
		return storeRetryDelay
	}
	return max(b.pacer.pausedUntil.Sub(now), 0)
}

// setAndReportError sets userErr or storeErr, and reports the start of a problem to the application.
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
	return fmt.Errorf("%w: it sends only as %s, and the client is %s", ErrWrongUser, DescribeUser(b.options.User), DescribeUser(user))
}

// DescribeUser returns a value of Options.User in words.
func DescribeUser(user string) string {
	if user == "" {
		return "an anonymous user"
	}
	return fmt.Sprintf("%q", user)
}

// sendNext sends the oldest record that has not failed, or else a random failed one. It reports whether there was one.
func (b *Box) sendNext(ctx context.Context, conn client.Connection) (bool, error) {
	r, hasUnsent, err := b.firstUnsent()
	var e *recordState
	switch {
	case err != nil:
	case len(b.dueEntries) > 0 && (!hasUnsent || b.dueEntries[0].seq < r.Seq):
		e = b.dueEntries[0]
		r, err = b.loadRecord(e)
	case hasUnsent:
		e = b.addEntry(r)
		b.unsentScanSeq = r.Seq + 1
	case len(b.failedEntries) > 0:
		e = b.failedEntries[rand.N(len(b.failedEntries))]
		r, err = b.loadRecord(e)
	}
	if err != nil || e == nil {
		return false, err
	}
	if e.failure != nil || len(b.dueEntries) > 0 {
		b.unqueue(e)
	}
	b.pacer.inFlight++
	timeout := e.callTimeout
	b.goroutines.Go(func() {
		err := b.deliverRecord(ctx, conn, r, timeout)
		if err == nil || ctx.Err() == nil {
			b.onDeliveryResult(e, err)
		}
	})
	return true, nil
}

// deliverRecord sends a record and waits for the outcome. It does not use b.mu.
func (b *Box) deliverRecord(ctx context.Context, conn client.Connection, r Record, timeout time.Duration) error {
	p := client.Payload{Serializer: wamp.JSON, Payload: codec.Payload{N: 1, Raw: slices.Concat([]byte("["), r.Value, []byte("]"))}}
	call, err := b.client.PrepareOutboxCall(b.options.Procedure, r.Key, p)
	if err == nil {
		_, err = conn.AttemptCall(ctx, call, timeout, nil)
	}
	return err
}

// onDeliveryResult records the outcome of a call. It locks b.mu.
func (b *Box) onDeliveryResult(e *recordState, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	defer b.wakeSender()
	b.pacer.inFlight--
	if b.entriesByKey[e.key] != e { // the application has removed the record meanwhile
		return
	}
	if err == nil {
		e.failure = nil
		b.deliveryErr = nil
		b.deliveredEntries = append(b.deliveredEntries, e)
		b.pacer.onSuccess()
		return
	}
	e.failure = failureOf(err)
	if (e.failure.URI == wamp.ErrRejected || e.failure.URI == wamp.ErrPayloadSizeExceeded) && b.reject(e) {
		return
	}
	if err == error(client.ErrStalled) {
		e.callTimeout *= 2
	}
	b.deliveryErr = e.failure
	b.pacer.onFailure(time.Now())
	if b.options.Ordered {
		b.enqueueDue(e)
	} else {
		b.failedEntries = append(b.failedEntries, e)
	}
}

// reject moves a record to the rejected list, and reports whether the Store has recorded that.
func (b *Box) reject(e *recordState) bool {
	if err := b.storeRejection(e, e.failure); err != nil {
		b.setAndReportError(&b.storeErr, err)
		return false
	}
	e.isRejected = true
	b.decrementPending()
	b.pacer.onSuccess()
	b.unreportedErrors = append(b.unreportedErrors, fmt.Errorf("the record %s was rejected: %w", e.key, e.failure))
	return true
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

// deleteDelivered deletes the records that have been delivered, in one transaction.
func (b *Box) deleteDelivered() error {
	if len(b.deliveredEntries) == 0 {
		return nil
	}
	seqs := make([]uint64, len(b.deliveredEntries))
	for i, e := range b.deliveredEntries {
		seqs[i] = e.seq
	}
	if err := b.store.Delete(seqs); err != nil {
		return err
	}
	for _, e := range b.deliveredEntries {
		b.dropEntry(e)
	}
	b.deliveredEntries = nil
	return nil
}

package stream

import (
	"context"
	"errors"
	"sync"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const (
	// initialBufferBytes limits the items that a Reader has requested or received, and that the
	// application has not taken. The limit rises to bufferGrowth times the bytes that the
	// application has taken, so only a run that is being read gets a large window.
	initialBufferBytes = 256 << 10
	bufferGrowth       = 8
	// maxAnnouncedBytes bounds the size that a callee can announce, and so the extra time that it
	// gets.
	maxAnnouncedBytes = 16 << 20
)

// Reader reads the items of one run in order.
type Reader struct {
	caller           *Caller
	handle           Handle
	userEpoch        client.UserEpoch
	ctx              context.Context
	stop             context.CancelFunc
	bufferSpaceFreed chan struct{} // signals that queuedBytes has fallen to refillThresholdBytes
	// firstReadQueued is closed by signalFirstRead when the first read is on its way, or the
	// reading has ended without one.
	firstReadQueued chan struct{}
	signalFirstRead func()
	hasResponse     bool // the callee has responded to a read; used only by the goroutine that reads

	mu                   sync.Mutex
	itemOrOutcomeReady   sync.Cond // signals a new item or the outcome
	queue                []queuedItem
	queuedBytes          int
	refillThresholdBytes int    // the value of queuedBytes for which awaitBufferSpace waits, or -1
	nextItemToReceive    uint64 // the number of the next item that the Reader needs
	nextItemToReturn     uint64 // the number of the next item that the application takes
	takenBytes           int    // the size of the items that the application has taken, up to client.MaxWindowBytes
	latestRead           readProgress
	keepaliveTimer       *time.Timer // calls keepAlive; nil between reads
	outcome              *runOutcome
}

// readProgress measures one attempt of a read.
type readProgress struct {
	conn             client.Connection
	sentAt           time.Time
	receivedBytes    int
	confirms         bool // the window is so large that the handler needs confirmations before the read ends
	unconfirmedBytes int
}

type queuedItem struct {
	payload client.Payload
	bytes   int
}

// runOutcome is the result or the error with which a run ends.
type runOutcome struct {
	result client.Payload
	err    error
}

// newReader starts a Reader. With mustStartRun, it makes sure that a read reaches the callee, even
// if ctx ends first.
func (c *Caller) newReader(
	ctx context.Context,
	epoch client.UserEpoch,
	h Handle,
	from uint64,
	mustStartRun bool,
) *Reader {
	r := &Reader{
		caller:               c,
		handle:               h,
		userEpoch:            epoch,
		bufferSpaceFreed:     make(chan struct{}, 1),
		refillThresholdBytes: -1,
		nextItemToReceive:    from,
		nextItemToReturn:     from,
	}
	r.itemOrOutcomeReady.L = &r.mu
	r.ctx, r.stop = context.WithCancel(ctx)
	r.firstReadQueued = make(chan struct{})
	r.signalFirstRead = sync.OnceFunc(func() { close(r.firstReadQueued) })
	c.readerCount.Add(1)
	go func() {
		o := r.readAll()
		mayBeUnstarted := r.ctx.Err() != nil && !r.hasResponse && r.nextNeededItemNumber() == 0
		c.readerCount.Add(-1)
		r.signalFirstRead()
		r.setOutcome(o)
		if mustStartRun && mayBeUnstarted {
			r.startRun()
		}
	}()
	return r
}

func (r *Reader) setOutcome(o runOutcome) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.outcome == nil {
		r.outcome = &o
	}
	r.itemOrOutcomeReady.Broadcast()
}

// startRun sends a read with an empty window, which starts the handler and returns at once. A later
// reader gets any error.
func (r *Reader) startRun() {
	c := r.caller
	c.callWithRetries(c.client.Context(), r.userEpoch,
		runRequest{prepareCall: func(client.Connection) *client.PreparedCall {
			return c.preparePrivateCall(r.handle, readBrief, requestRead, r.handle.runID, uint64(0), 0)
		}})
}

// Handle returns the handle of the run.
func (r *Reader) Handle() Handle { return r.handle }

// Position returns the number of the item that Next returns next.
func (r *Reader) Position() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.nextItemToReturn
}

// Next waits for the next item. After the last one, it returns the handler's result or an error,
// with done set.
func (r *Reader) Next() (p client.Payload, done bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.queue) == 0 && r.outcome == nil {
		r.itemOrOutcomeReady.Wait()
	}
	if len(r.queue) > 0 && r.ctx.Err() != nil {
		r.queue = nil
		r.outcome = &runOutcome{err: context.Cause(r.ctx)}
	}
	if len(r.queue) == 0 {
		r.stop()
		return r.outcome.result, true, r.outcome.err
	}
	item := r.queue[0]
	r.queue[0] = queuedItem{}
	if len(r.queue) == 1 { // keep the memory, because a reader that keeps up has one item at a time
		r.queue = r.queue[:0]
	} else {
		r.queue = r.queue[1:]
	}
	r.queuedBytes -= item.bytes
	r.takenBytes = min(r.takenBytes+item.bytes, client.MaxWindowBytes)
	r.nextItemToReturn++
	if r.queuedBytes <= r.refillThresholdBytes {
		r.refillThresholdBytes = -1
		select {
		case r.bufferSpaceFreed <- struct{}{}:
		default:
		}
	}
	return item.payload, false, nil
}

// Close stops reading. The run continues.
func (r *Reader) Close() { r.stop() }

// Cancel ends the run, and returns when the callee has confirmed that.
func (r *Reader) Cancel(ctx context.Context) error {
	c := r.caller
	_, err := c.callWithRetries(ctx, r.userEpoch,
		runRequest{skipsTurn: true, prepareCall: func(client.Connection) *client.PreparedCall {
			return c.preparePrivateCall(r.handle, "", requestCancel, r.handle.runID)
		}})
	return err
}

// readAll reads until the run ends or a read fails for good.
func (r *Reader) readAll() runOutcome {
	wasGranted := false
	for mismatches := 0; ; {
		began := time.Now()
		from := r.nextNeededItemNumber()
		result, err := r.caller.callWithRetries(r.ctx, r.userEpoch, runRequest{
			prepareCall:     r.prepareRead,
			wasGranted:      wasGranted,
			onItem:          r.onItem,
			onQueued:        r.signalFirstRead,
			hasReceivedItem: func() bool { return r.nextNeededItemNumber() != from },
		})
		r.stopKeepalive()
		end, count, hasEnded := decodeReadResponse(result.Payload, err)
		r.hasResponse = r.hasResponse || err == nil || hasEnded
		wasGranted = wasGranted || r.hasResponse || err == errInterrupted
		switch {
		case hasEnded && count == r.nextNeededItemNumber():
			return end
		case hasEnded: // an item was lost
			mismatches++
			err = r.sleep(r.caller.client.Backoff(mismatches-1), nil)
		case end.err != nil && end.err != errInterrupted:
			return end
		default:
			mismatches = 0
			err = r.awaitBufferSpace(r.caller.client.Timers().Keepalive - time.Since(began))
		}
		if err != nil {
			return runOutcome{err: err}
		}
	}
}

// decodeReadResponse decodes the response to a read. If the run has ended, it returns the handler's
// outcome and the number of items. Otherwise the outcome holds the error of the read, which is nil
// for "more".
func decodeReadResponse(result client.Payload, err error) (o runOutcome, count uint64, hasEnded bool) {
	var failure *client.Error
	var hasCount, hasPayload bool
	switch {
	case errors.As(err, &failure) && failure.URI == wamp.ErrRunFailed:
		e := envelopeOf(failure.Payload)
		cause := &client.Error{Type: wamp.Call, URI: e.stringArg(1)}
		count, hasCount = e.uintArg(0)
		cause.Payload, hasPayload = e.nestedPayloadAt(2)
		o.err = cause
	case err != nil:
		return runOutcome{err: err}, 0, false
	default:
		e := envelopeOf(result)
		if e.stringArg(0) == responseMore {
			return runOutcome{}, 0, false
		}
		count, hasCount = e.uintArg(1)
		o.result, hasPayload = e.nestedPayloadAt(2)
		hasPayload = hasPayload && e.stringArg(0) == responseResult
	}
	if !hasCount || !hasPayload {
		return runOutcome{err: newError(wamp.ErrProtocolViolation, "the callee's response to a read is malformed")}, 0,
			false
	}
	return o, count, true
}

func (r *Reader) nextNeededItemNumber() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.nextItemToReceive
}

// shareBytes divides one window among the Readers of a client, so that their items fit in its
// session's outbox at the node.
func (r *Reader) shareBytes() int {
	return max(client.MaxWindowBytes/int(r.caller.readerCount.Load()), 1)
}

// prepareRead sizes the window by the rate since the previous read.
func (r *Reader) prepareRead(conn client.Connection) *client.PreparedCall {
	mode := readPaced
	if !conn.HasFreeTurn() {
		mode = readBrief
	}
	now := time.Now()
	r.stopKeepalive()
	r.mu.Lock()
	r.keepaliveTimer = time.AfterFunc(r.caller.client.Timers().Keepalive, r.keepAlive)
	from := r.nextItemToReceive
	free := min(max(initialBufferBytes, bufferGrowth*r.takenBytes), r.shareBytes()) - r.queuedBytes
	window := min(client.NextWindow(r.latestRead.receivedBytes, now.Sub(r.latestRead.sentAt)), max(free, 0))
	r.latestRead = readProgress{conn: conn, sentAt: now, confirms: mode == readPaced && window > 2*confirmBytes}
	r.mu.Unlock()
	return r.caller.preparePrivateCall(r.handle, mode, requestRead, r.handle.runID, from, window)
}

// onItem queues an item if it is the next one. If the callee announces a large one instead, it
// returns the time that this may take. It runs on the session's reader goroutine.
func (r *Reader) onItem(p client.Payload) (extraTime time.Duration) {
	n, list, dict, hasNumber := codec.SplitNumberedPayload(p.Serializer, p.Payload)
	if !hasNumber {
		if e := envelopeOf(p); e.stringArg(0) == responseLarge {
			bytes, _ := e.uintArg(1)
			return client.SlowTransferTime(int(min(bytes, maxAnnouncedBytes)))
		}
	}
	item, hasPayload := joinPayload(p.Serializer, list, dict)
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.outcome != nil || (hasNumber && n != r.nextItemToReceive):
	case !hasNumber || !hasPayload:
		r.outcome = &runOutcome{err: newError(wamp.ErrProtocolViolation, "the callee has sent a malformed item")}
	default:
		r.nextItemToReceive++
		r.queue = append(r.queue, queuedItem{item, len(p.Raw)})
		r.queuedBytes += len(p.Raw)
		r.countReceived(len(p.Raw))
	}
	r.itemOrOutcomeReady.Broadcast()
	return 0
}

// countReceived records an item of the latest read, and confirms the items if that is due. r.mu is
// held.
func (r *Reader) countReceived(bytes int) {
	read := &r.latestRead
	read.receivedBytes += bytes
	read.unconfirmedBytes += bytes
	if read.confirms && read.unconfirmedBytes >= confirmBytes {
		read.unconfirmedBytes = 0
		go r.confirm(read.conn, r.nextItemToReceive)
	}
}

// confirm lets the handler continue during a read. It ignores a failure, because the next read
// confirms the items too.
func (r *Reader) confirm(conn client.Connection, from uint64) {
	if conn.TakeTurn(r.ctx) != nil {
		return
	}
	defer conn.EndTurn()
	r.sendConfirmation(r.ctx, conn, from)
}

// keepAlive makes the callee keep a run whose read is delayed by a slow line. It takes no turn,
// because such reads may hold all of them.
func (r *Reader) keepAlive() {
	interval := r.caller.client.Timers().Keepalive
	r.mu.Lock()
	if r.keepaliveTimer == nil {
		r.mu.Unlock()
		return
	}
	r.keepaliveTimer.Reset(interval)
	conn := r.latestRead.conn
	from := r.nextItemToReceive
	r.mu.Unlock()
	ctx, cancel := context.WithTimeout(r.ctx, interval)
	defer cancel()
	r.sendConfirmation(ctx, conn, from)
}

func (r *Reader) stopKeepalive() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.keepaliveTimer != nil {
		r.keepaliveTimer.Stop()
		r.keepaliveTimer = nil
	}
}

func (r *Reader) sendConfirmation(ctx context.Context, conn client.Connection, from uint64) {
	c := r.caller
	conn.AttemptCall(ctx, c.preparePrivateCall(r.handle, "", requestConfirm, r.handle.runID, from),
		c.client.Timers().StepTimeout, nil, nil)
}

// awaitBufferSpace waits until the queue holds at most half of its initial limit, but at most for
// limit.
func (r *Reader) awaitBufferSpace(limit time.Duration) error {
	r.mu.Lock()
	half := min(initialBufferBytes, r.shareBytes()) / 2
	isFree := r.queuedBytes <= half
	if !isFree {
		r.refillThresholdBytes = half
	}
	r.mu.Unlock()
	if isFree {
		return nil
	}
	return r.sleep(limit, r.bufferSpaceFreed)
}

// sleep waits for d, or for a signal on wake. It fails when the Reader or the client ends.
func (r *Reader) sleep(d time.Duration, wake <-chan struct{}) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-wake:
	case <-r.ctx.Done():
		return context.Cause(r.ctx)
	case <-r.caller.client.Done():
		return r.caller.client.Err()
	}
	return nil
}

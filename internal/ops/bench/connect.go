package bench

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// runConnectFlow runs the Connect flow: each of Concurrency clients repeatedly joins and leaves.
// Attempts count as sent, and WELCOMEs as received.
func (r *run) runConnectFlow(ctx context.Context) error {
	// A first, unmeasured session reports errors such as a wrong URL.
	if err := r.joinAndLeave(ctx, 0, r.elapsedNanos()); err != nil {
		return err
	}
	r.sentCount.Store(0)
	r.receivedCount.Store(0)

	var next atomic.Uint64
	start := r.elapsedNanos()
	for range r.cfg.Concurrency {
		r.goroutines.Go(func() {
			for r.ctx.Err() == nil {
				k := next.Add(1) - 1
				due := r.elapsedNanos()
				if r.cfg.Rate > 0 {
					due = start + int64(float64(k)*1e9/r.cfg.Rate)
					if wait := due - r.elapsedNanos(); wait > 0 {
						if !r.sleepUnlessStopped(time.Duration(wait)) {
							return
						}
						r.sendDelay.add(r.elapsedNanos() - due)
					}
				}

				if err := r.joinAndLeave(ctx, int(k), due); err != nil {
					r.failedCount.Add(1)
					r.recordFirstError(err)
				}
			}
		})
	}

	r.warmUpAndMeasure(func() bool { return r.receivedCount.Load()+r.failedCount.Load() >= r.sentCount.Load() })
	return nil
}

// joinAndLeave opens one session, records its latency and ends it with GOODBYE.
func (r *run) joinAndLeave(ctx context.Context, i int, due int64) error {
	timeoutErr := fmt.Errorf("a session could not join within %v", openTimeout)
	ctx, cancel := context.WithTimeoutCause(ctx, openTimeout, timeoutErr)
	defer cancel()

	r.sentCount.Add(1)
	if r.isInMeasuredPeriod(due) {
		r.sentInMeasuredPeriod.Add(1)
	}

	b, err := r.sessionOpener.Open(ctx, i, client.BareOptions{ReadBufferBytes: idleReadBufferBytes})
	if err != nil {
		return err
	}

	now := r.elapsedNanos()
	r.receivedCount.Add(1)
	r.openedSessionCount.Add(1)
	r.lastArrivalNanos.Store(now)
	if r.isInMeasuredPeriod(due) {
		r.receivedInMeasuredPeriod.Add(1)
		r.latency.add(now - due)
	}

	defer context.AfterFunc(ctx, b.CloseWithTCPReset)()
	defer b.CloseWithTCPReset() // a TCP reset frees the local port at once
	b.QueueMessage(func(dst []byte) []byte { return codec.AppendGoodbye(dst, b.Serializer(), wamp.CloseRealm, "") })
	if err := flushAndAwaitResponse(b, wamp.Goodbye); err != nil {
		return fmt.Errorf("after GOODBYE: %w", err)
	}
	return nil
}

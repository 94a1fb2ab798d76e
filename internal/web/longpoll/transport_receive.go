package longpoll

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"
)

const (
	// pollTimeout is how long a receive request waits for a message. It is below the 12-second
	// timeout of autobahn-js, and below common proxy timeouts.
	pollTimeout = 10 * time.Second
	// heartbeatTimeout replaces pollTimeout for a client that takes an empty response as a
	// heartbeat. With a round trip, it stays below the 4 s after which that client may ping.
	heartbeatTimeout = 3500 * time.Millisecond

	// A client sees no message until its whole batch has arrived, so a large batch on a slow line
	// would look like silence. A numbered batch therefore holds the bytes that the line transfers
	// in batchTime, at least minBatchBytes, and at most maxBatchGrowth times the previous batch.
	batchTime      = 2 * time.Second
	minBatchBytes  = 16 << 10
	maxBatchGrowth = 4
)

// receive waits for messages and returns a response with them.
func (t *transport) receive(ctx context.Context, q *request) response {
	timeout := pollTimeout
	if q.wantsHeartbeat {
		timeout = heartbeatTimeout
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()

	t.mu.Lock()
	maxBytes, err := t.confirmMessages(q)
	if err != nil {
		t.mu.Unlock()
		return errorResponse(http.StatusConflict, err.Error())
	}

	t.latestReceiveRequestSeq++
	seq := t.latestReceiveRequestSeq
	t.wasAbandoned = false
	t.wakeWaiters() // an earlier receive wakes up and ends

	for t.latestReceiveRequestSeq == seq {
		if ctx.Err() != nil {
			t.wasAbandoned = q.isNumbered
			break
		}

		batch := t.nextBatch(q.isNumbered, maxBytes)
		hasEnded := t.hasEnded
		changed := t.changedSignal
		t.mu.Unlock()

		switch {
		case len(batch) > 0:
			return t.batchResponse(batch, q.isNumbered)
		case hasEnded:
			t.end()
			return errorResponse(http.StatusNotFound, closedText)
		}

		select {
		case <-changed:
		case <-ctx.Done():
		case <-timer.C:
			return response{status: http.StatusNoContent}
		}
		t.mu.Lock()
	}

	t.mu.Unlock()
	return response{status: http.StatusNoContent}
}

// confirmMessages removes the messages that a numbered request reports as received, and returns
// the size limit of the next batch. t.mu is held.
func (t *transport) confirmMessages(q *request) (maxBytes int, err error) {
	if !q.isNumbered {
		return maxQueueBytes, nil
	}

	end := t.removedMessages + uint64(len(t.queue))
	if q.position < t.removedMessages || q.position > end {
		return 0, fmt.Errorf("at is %d, but must be from %d to %d; pass the number of messages received so far",
			q.position, t.removedMessages, end)
	}

	confirmedBytes := t.removeMessages(int(q.position - t.removedMessages))
	elapsed := max(time.Since(t.lastBatchAt), batchTime/maxBatchGrowth)
	return max(int(int64(confirmedBytes)*int64(batchTime)/int64(elapsed)), minBatchBytes), nil
}

// nextBatch returns the messages for one response, which the caller must release. Those for a
// numbered request also stay queued until a later request confirms them. t.mu is held.
func (t *transport) nextBatch(isNumbered bool, maxBytes int) []*queuedMessage {
	if len(t.queue) == 0 {
		return nil
	}

	count := 1 // without batching, one message for each request (LPL-02)
	for size := len(t.queue[0].text); t.protocol.isBatched && count < len(t.queue); count++ {
		size += len(t.queue[count].text)
		if size > maxBytes {
			break
		}
	}

	batch := slices.Clone(t.queue[:count])
	for _, m := range batch {
		m.references++
	}
	t.lastBatchAt = time.Now()
	if !isNumbered {
		t.removeMessages(count)
	}
	return batch
}

func (t *transport) batchResponse(batch []*queuedMessage, isNumbered bool) response {
	r := response{status: http.StatusOK, contentType: t.protocol.contentType}
	for _, m := range batch {
		r.parts = t.protocol.appendMessage(r.parts, m.text)
	}

	r.onDone = func(wasDelivered bool) {
		t.mu.Lock()
		releaseMessages(batch)
		t.mu.Unlock()

		// Without numbers the client cannot request the messages again, so the session has lost
		// them.
		if !wasDelivered && !isNumbered {
			t.end()
		}
	}
	return r
}

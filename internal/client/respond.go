package client

import (
	"context"
	"runtime"
	"sync"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// This file is the callee's interface for package stream, which answers invocations without a
// goroutine for each. The responses of all such invocations share one queue per session, and are
// written in batches.

// Response is a YIELD or ERROR for [Invocation.Respond].
type Response struct {
	Payload  codec.Payload     // encoded in the client's serializer; the client keeps it until it is written
	Options  codec.Passthrough // the x_ options of a final result
	Progress bool              // the response is a progressive result
	ErrorURI string            // if not "", the response is an ERROR
	// OnTooLarge, if not nil, is called with Tag if the response exceeds the router's size limit.
	// It must not block.
	OnTooLarge func(tag uint64)
	Tag        uint64
}

type queuedResponse struct {
	Response
	invocation *Invocation
}

// Context returns a context that ends when the caller cancels, the session ends or the final
// response is written.
func (inv *Invocation) Context() context.Context { return inv.ctx }

// Respond queues a response to an invocation whose handler is not called. It never blocks, so the
// caller must bound the responses that it queues.
func (inv *Invocation) Respond(r Response) {
	s := inv.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pendingRequests == nil {
		return
	}

	s.sendWindow.backlogBytes.Add(int64(len(r.Payload.Raw)))
	s.queuedResponses = append(s.queuedResponses, queuedResponse{r, inv})
	if !s.isWritingResponses {
		s.isWritingResponses = true
		s.client.goroutines.Go(s.writeResponses)
	}
}

// spareResponseQueues holds empty queues, to replace one that is being written.
var spareResponseQueues = sync.Pool{New: func() any { return new([]queuedResponse) }}

// writeResponses writes the queued responses until there are none.
func (s *session) writeResponses() {
	spare := spareResponseQueues.Get().(*[]queuedResponse)
	defer spareResponseQueues.Put(spare)

	for {
		runtime.Gosched() // lets the handlers that are ready add to the batch, which saves a system call for each
		s.mu.Lock()
		responses := s.queuedResponses
		s.isWritingResponses = len(responses) > 0
		if s.isWritingResponses {
			s.queuedResponses = *spare
		}
		s.mu.Unlock()
		if len(responses) == 0 {
			return
		}

		for rest := responses; len(rest) > 0; {
			var payloadBytes int
			rest, payloadBytes = s.writeResponseBatch(rest)
			s.sendWindow.release(payloadBytes)
		}

		for _, r := range responses {
			if !r.Progress {
				s.dropInvocation(r.invocation)
			}
		}

		clear(responses)
		*spare = responses[:0]
	}
}

// writeResponseBatch writes about maxBatchBytes of responses, so that requests can be sent between
// two batches. It returns the remaining responses, and the size of the others' payloads.
func (s *session) writeResponseBatch(responses []queuedResponse) (rest []queuedResponse, payloadBytes int) {
	s.writer.lockWithCapacity(context.Background())
	defer s.writer.unlockAfterWrite(context.Background(), false)

	var largest sentMessage
	for len(responses) > 0 && !s.writer.isFull() {
		r := &responses[0]
		responses = responses[1:]
		payloadBytes += len(r.Payload.Raw)
		s.encodeBuffer = r.appendTo(s.encodeBuffer[:0], s.serializer)
		if s.writer.add(s.encodeBuffer) != nil {
			s.replaceOversizedResponse(r)
		} else if len(s.encodeBuffer) > largest.bytes {
			largest = sentMessage{bytes: len(s.encodeBuffer), onTooLarge: r.OnTooLarge, onTooLargeTag: r.Tag}
		}
	}

	s.mu.Lock()
	s.recordSent(largest)
	s.mu.Unlock()
	return responses, payloadBytes
}

// replaceOversizedResponse reports a response that is too large to send. If it is the final one,
// the caller gets an error that makes it try again. s.writer is locked.
func (s *session) replaceOversizedResponse(r *queuedResponse) {
	if r.OnTooLarge != nil {
		r.OnTooLarge(r.Tag)
	}
	if !r.Progress {
		s.encodeBuffer = codec.AppendErrorText(s.encodeBuffer[:0], s.serializer, wamp.Invocation,
			r.invocation.requestID, wamp.ErrUnavailable, "the response is too large")
		s.writer.add(s.encodeBuffer)
	}
}

func (r *queuedResponse) appendTo(dst []byte, s wamp.Serializer) []byte {
	if r.ErrorURI != "" {
		return codec.AppendError(dst, s, wamp.Invocation, r.invocation.requestID, []byte(r.ErrorURI), r.Payload)
	}
	return codec.AppendYieldWithPassthrough(dst, s, r.invocation.requestID, r.Progress, r.Options, r.Payload)
}

// Context returns a context that ends with the client.
func (c *Client) Context() context.Context { return c.ctx }

// Go runs f on a goroutine for which Close waits. Only handlers and interceptors may call it.
func (c *Client) Go(f func()) { c.goroutines.Go(f) }

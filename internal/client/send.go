package client

import (
	"context"
	"errors"
	"math/rand/v2"

	"kleeblatt/internal/codec"
)

// maxBatch is the size from which queued requests are written without waiting for the rest.
const maxBatch = 32 << 10

// builder appends a request with the given id to dst.
type builder func(dst []byte, request uint64) []byte

// request is a message that expects a response.
type request struct {
	answer answer
	build  builder
}

// ignore is the answer of a request whose outcome does not matter.
func ignore(*codec.Message, error) bool { return true }

// enqueue sends a request in the background, ahead of every later one. It never blocks and may be called with client.mu held,
// which then decides the order. Requests that are queued together leave in one write. If the session has ended already, the
// request is dropped and a is not called.
//
// The queue is bounded by the client's subscriptions, registrations, testaments and unacknowledged publications.
func (s *session) enqueue(a answer, build builder) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.enqueueLocked(a, build)
}

// enqueueLocked is enqueue with s.mu held.
func (s *session) enqueueLocked(a answer, build builder) {
	if s.pending == nil {
		return
	}
	if s.queued = append(s.queued, request{a, build}); len(s.queued) == 1 {
		s.client.done.Go(func() {
			s.lockSend()
			s.sendMu.Unlock()
		})
	}
}

// lockSend locks sendMu and sends the queued requests.
func (s *session) lockSend() {
	s.sendMu.Lock()
	var batch []byte
	for {
		r, id, ok := s.dequeue()
		if ok {
			s.out = r.build(s.out[:0], id)
			var err error
			if batch, err = s.wire.append(batch, s.out, rand.Uint64()); err == nil {
				s.request = id
			} else if s.forget(id) {
				s.client.done.Go(func() { r.answer(nil, err) })
			}
		}
		if len(batch) >= maxBatch || !ok && len(batch) > 0 {
			if s.outlet().frame(func(dst []byte) []byte { return append(dst, batch...) }) != nil {
				s.wire.shut()
			}
			batch = batch[:0]
		}
		if !ok {
			return
		}
	}
}

// dequeue makes the first queued request pending under the next id. sendMu is held.
func (s *session) dequeue() (r request, id uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.queued) == 0 {
		s.queued = nil
		return r, 0, false
	}
	r, id = s.queued[0], s.request+1
	s.queued = s.queued[1:]
	s.pending[id] = r.answer
	return r, id, true
}

// ask sends the request that build appends under the next request id; a is told what comes of it. When ask fails, nothing was
// sent and a is not called, except that after a failed write a is told ErrLost.
func (s *session) ask(a answer, build builder) (uint64, error) {
	s.lockSend()
	defer s.sendMu.Unlock()
	return s.askLocked(a, build)
}

// askLocked is ask after lockSend.
func (s *session) askLocked(a answer, build builder) (uint64, error) {
	request := s.request + 1
	s.out = build(s.out[:0], request)
	s.mu.Lock()
	if s.pending == nil {
		s.mu.Unlock()
		return 0, errUnsent
	}
	if a != nil {
		s.pending[request] = a
	}
	s.mu.Unlock()
	err := s.wire.write(s.out)
	if errors.Is(err, ErrTooLarge) {
		s.forget(request)
		return 0, err
	}
	s.request = request
	if err != nil {
		s.wire.shut() // half a frame may be out: the reader ends the session and with it the request
		if a == nil {
			return request, ErrLost
		}
	}
	return request, nil
}

// tell sends a message that has no answer.
func (s *session) tell(build func(dst []byte) []byte) error {
	s.lockSend()
	defer s.sendMu.Unlock()
	s.out = build(s.out[:0])
	err := s.wire.write(s.out)
	if err != nil && !errors.Is(err, ErrTooLarge) {
		s.wire.shut()
	}
	return err
}

// response is the outcome of one request, for a goroutine that waits for it.
type response struct {
	done chan struct{}
	id   uint64 // the publication, subscription or registration
	err  error
}

func newResponse() *response { return &response{done: make(chan struct{})} }

func (r *response) answer(m *codec.Message, err error) (final bool) {
	if r.err = err; err == nil {
		r.id = m.ID
	}
	close(r.done)
	return true
}

// wait returns the id or the error of a response.
func (c *Client) wait(ctx context.Context, r *response) (uint64, error) {
	defer c.queue.asking()()
	var err error
	select {
	case <-r.done:
		return r.id, r.err
	case <-ctx.Done():
		err = context.Cause(ctx)
	case <-c.ctx.Done():
		err = c.Err()
	}
	select {
	case <-r.done: // both at a time: the response came first
		return r.id, r.err
	default:
		return 0, err
	}
}

// await sends a request and waits for its response.
func (s *session) await(ctx context.Context, build builder) error {
	r := newResponse()
	if _, err := s.ask(r.answer, build); err != nil {
		return err
	}
	_, err := s.client.wait(ctx, r)
	return err
}

// verdict waits for the first response to a subscription or registration.
func (c *Client) verdict(ctx context.Context, first <-chan error) error {
	defer c.queue.asking()()
	select {
	case err := <-first:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-c.ctx.Done():
	}
	select {
	case err := <-first: // both at a time: the verdict came first
		return err
	default:
		return context.Cause(c.ctx)
	}
}

// resolve passes a response to verdict. In a planned move two sessions may respond, and the first one counts.
func resolve(first chan<- error, err error) {
	select {
	case first <- err:
	default:
	}
}

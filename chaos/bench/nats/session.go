package nats

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"

	"kleeblatt/internal/ops/bench"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The subscription IDs of a session.
const (
	events uint64 = iota + 1
	invocations
	results
)

// group is the queue group for the callees of a shared procedure.
const group = "callees"

// session implements [bench.Session].
type session struct {
	*conn
	inbox string // the prefix of the reply subjects for its calls

	// Guarded by the connection's mu.
	request uint64 // the ID of the last publication or call
	listens bool   // it has subscribed to its inbox
	asked   queue  // publications that wait for their PONG
}

// Dial opens a benchmark session. It can be used as the Dial function of a
// [bench.Config].
func Dial(ctx context.Context, url string) (bench.Session, error) { return DialTLS(ctx, url, nil) }

// DialTLS is like [Dial], but uses TLS unless secure is nil. secure must have a ServerName.
func DialTLS(ctx context.Context, url string, secure *tls.Config) (bench.Session, error) {
	s, err := dialSession(ctx, url, secure)
	if err != nil {
		return nil, err
	}
	return s, nil
}

func dialSession(ctx context.Context, url string, secure *tls.Config) (*session, error) {
	c, err := dialTLS(ctx, url, secure)
	if err != nil {
		return nil, err
	}
	return &session{conn: c, inbox: fmt.Sprintf("_INBOX.%016x.", rand.Uint64())}, nil
}

func (s *session) URL() string { return s.url }

func (s *session) Encode(text string) codec.Payload { return codec.Payload{N: 1, Raw: []byte(text)} }

func (s *session) Subscribe(topic string) error { return s.subscribe(topic, "", events) }

func (s *session) Register(procedure string, shared bool) error {
	if shared {
		return s.subscribe(procedure, group, invocations)
	}
	return s.subscribe(procedure, "", invocations)
}

func (s *session) subscribe(subject, group string, id uint64) error {
	s.gather(func(dst []byte) []byte { return append(appendSub(dst, subject, group, id), ping...) })
	if err := s.flush(); err != nil {
		return err
	}
	return s.confirmed()
}

// Publish buffers a PUB. If acknowledge is set it adds a PING, whose PONG
// serves as the acknowledgement.
func (s *session) Publish(topic string, p codec.Payload, acknowledge bool) error {
	s.gather(func(dst []byte) []byte {
		s.request++
		dst = appendPub(dst, topic, "", 0, p.Raw)
		if acknowledge {
			s.asked.push(s.request)
			dst = append(dst, ping...)
		}
		return dst
	})
	return nil
}

func (s *session) Call(procedure string, p codec.Payload) error {
	s.gather(func(dst []byte) []byte {
		if !s.listens {
			s.listens = true
			dst = appendSub(dst, s.inbox+"*", "", results)
		}
		s.request++
		return appendPub(dst, procedure, s.inbox, s.request, p.Raw)
	})
	return nil
}

func (s *session) Held() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.held)
}

func (s *session) Flush() error { return s.flush() }

func (s *session) More() bool { return s.in.Buffered() > 0 }

func (s *session) Receive(m *codec.Message) error {
	w, err := s.read()
	switch {
	case err != nil:
		return err
	case w == isError:
		return s.refusal()
	case w == isPong:
		s.mu.Lock()
		request, ok := s.asked.pop()
		s.mu.Unlock()
		if !ok {
			return errors.New("the server sent an unsolicited PONG")
		}
		m.Type = wamp.Published
		m.Request = request
		return nil
	}
	m.Payload = codec.Payload{N: 1, Raw: s.msg.payload}
	switch s.msg.subscription {
	case events:
		m.Type = wamp.Event
	case invocations:
		m.Type = wamp.Invocation
	case results:
		m.Type = wamp.Result
		m.Request = s.msg.number
	}
	return nil
}

func (s *session) Echo(m *codec.Message) error {
	s.gather(func(dst []byte) []byte {
		return appendPayload(append(append(dst, "PUB "...), s.msg.reply...), m.Payload.Raw)
	})
	return nil
}

func (s *session) Close() { s.net.Close() }

// queue is a FIFO ring buffer that grows as needed and never shrinks.
type queue struct {
	ring        []uint64
	first, size int
}

func (q *queue) push(n uint64) {
	if q.size == len(q.ring) {
		larger := make([]uint64, max(16, 2*q.size))
		for i := range q.size {
			larger[i] = q.ring[(q.first+i)%q.size]
		}
		q.ring = larger
		q.first = 0
	}
	q.ring[(q.first+q.size)%len(q.ring)] = n
	q.size++
}

func (q *queue) pop() (n uint64, ok bool) {
	if q.size == 0 {
		return 0, false
	}
	n = q.ring[q.first]
	q.first = (q.first + 1) % len(q.ring)
	q.size = q.size - 1
	return n, true
}

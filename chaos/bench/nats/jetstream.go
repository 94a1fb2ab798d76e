package nats

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"strconv"
	"strings"
	"sync"

	"kleeblatt/internal/ops/bench"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// jetStreamSession implements [bench.Session] with the guarantee of kleeblatt's default clients:
// each publication has an id for deduplication, and the server acknowledges it and can replay it.
//
// It uses JetStream's cheapest settings for that. Each topic has a stream in memory, and each
// subscriber a push consumer that needs no acknowledgements.
type jetStreamSession struct {
	*session
	stream     string // the stream that Subscribe has used, or ""
	deleteOnce sync.Once
}

// DialJetStream is like [DialTLS], for events through JetStream. A topic must have a subscriber
// before its first publication, and loses its stream when one of its subscribers closes.
func DialJetStream(ctx context.Context, url string, secure *tls.Config) (bench.Session, error) {
	s, err := dialSession(ctx, url, secure)
	if err != nil {
		return nil, err
	}
	return newJetStreamSession(s), nil
}

func newJetStreamSession(s *session) *jetStreamSession {
	s.gather(func(dst []byte) []byte { return appendSub(dst, s.inbox+"*", "", results) })
	return &jetStreamSession{session: s}
}

func (s *jetStreamSession) Subscribe(topic string) error {
	s.stream = strings.ReplaceAll(topic, ".", "_")
	err := s.callAPI("STREAM.CREATE", fmt.Sprintf(`{"name":%q,"subjects":[%q],"storage":"memory"}`, s.stream, topic))
	if err != nil {
		return err
	}

	deliverSubject := s.inbox + "events.all"
	s.gather(func(dst []byte) []byte { return appendSub(dst, deliverSubject, "", events) })
	return s.callAPI("CONSUMER.CREATE", fmt.Sprintf(
		`{"stream_name":%q,"config":{"deliver_subject":%q,"deliver_policy":"new","ack_policy":"none"}}`,
		s.stream, deliverSubject))
}

// callAPI sends a request about the session's stream, and waits for the response.
func (s *jetStreamSession) callAPI(operation, request string) error {
	s.gather(func(dst []byte) []byte {
		return appendPub(dst, "$JS.API."+operation+"."+s.stream, s.inbox, 0, []byte(request))
	})
	if err := s.flush(); err != nil {
		return err
	}

	if err := s.Receive(new(codec.Message)); err != nil {
		return fmt.Errorf("%s: %w", operation, err)
	}
	return nil
}

// Publish buffers an HPUB whose message id is its reply subject.
func (s *jetStreamSession) Publish(topic string, p codec.Payload, acknowledge bool) error {
	const headersStart, headersEnd = "NATS/1.0\r\nNats-Msg-Id: ", "\r\n\r\n"

	s.gather(func(dst []byte) []byte {
		s.request++
		id := strconv.AppendUint(append(make([]byte, 0, 64), s.inbox...), s.request, 10)
		headerBytes := len(headersStart) + len(id) + len(headersEnd)

		dst = append(append(dst, "HPUB "...), topic...)
		if acknowledge {
			dst = append(append(dst, ' '), id...)
		}
		dst = strconv.AppendInt(append(dst, ' '), int64(headerBytes), 10)
		dst = strconv.AppendInt(append(dst, ' '), int64(headerBytes+len(p.Raw)), 10)

		dst = append(append(append(dst, "\r\n"+headersStart...), id...), headersEnd...)
		return append(append(dst, p.Raw...), "\r\n"...)
	})
	return nil
}

// Receive reports a response of JetStream as Published, or as an error if it is a refusal.
func (s *jetStreamSession) Receive(m *codec.Message) error {
	if err := s.session.Receive(m); err != nil || m.Type != wamp.Result {
		return err
	}

	if bytes.Contains(m.Payload.Raw, []byte(`"error":`)) {
		return s.refusal()
	}
	m.Type = wamp.Published
	return nil
}

// Close deletes the stream, so that its memory and timers do not burden later measurements.
func (s *jetStreamSession) Close() {
	s.deleteOnce.Do(func() {
		if s.stream != "" {
			s.gather(
				func(dst []byte) []byte { return appendPub(dst, "$JS.API.STREAM.DELETE."+s.stream, s.inbox, 0, nil) },
			)
			s.flush() // a server that has gone has no streams
		}
	})
	s.session.Close()
}

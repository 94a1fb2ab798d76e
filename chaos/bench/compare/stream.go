package compare

import (
	"bytes"
	"context"
	"fmt"

	"kleeblatt/chaos/lab/bare"
	"kleeblatt/internal/client"
	"kleeblatt/internal/ops/bench"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The id of a stream's document is idMark and its sequence number. It begins within the first
// idWithin bytes of the payload.
const (
	idMark   = "seq:"
	idFormat = idMark + "%010d"
	idWithin = 32
)

// stream publishes numbered documents to one topic, and checks that its subscriber receives each
// once and in order. Unlike the generator, it sends only when asked, so an experiment controls the
// batch size.
type stream struct {
	publisher, subscriber *client.BareSession // may be the same session
	topic                 string
	payload               codec.Payload
	id                    []byte // within payload
	sent, received        int
}

func newStream(publisher, subscriber *client.BareSession, topic string, rows int) *stream {
	id := fmt.Sprintf(idFormat, 0)
	payload := bench.OrdersPayload(publisher.Serializer(), id, rows)
	at := bytes.Index(payload.Raw, []byte(id))
	return &stream{
		publisher:  publisher,
		subscriber: subscriber,
		topic:      topic,
		payload:    payload,
		id:         payload.Raw[at : at+len(id)],
	}
}

// openStream opens a publisher and a subscriber at the first node, with the serializers from and
// to.
func (p startedProgram) openStream(
	ctx context.Context,
	topic string,
	rows int,
	from, to wamp.Serializer,
) (*stream, error) {
	var ends [2]*client.BareSession
	for i, s := range []wamp.Serializer{from, to} {
		at, err := p.clientsAt(0, s, false)
		if err == nil {
			ends[i], err = at.open(ctx, 0)
		}
		if err != nil {
			return nil, err
		}
	}
	return newStream(ends[0], ends[1], topic, rows), subscribe(ends[1], topic)
}

// publish sends n documents in one write.
func (s *stream) publish(n int) error {
	options := codec.PublishOptions{IncludeMe: s.publisher == s.subscriber}
	for range n {
		copy(s.id, fmt.Sprintf(idFormat, s.sent))
		s.sent++
		if _, err := s.publisher.QueueRequest(func(dst []byte, request uint64) []byte {
			return codec.AppendPublish(dst, s.publisher.Serializer(), request, &options, s.topic, s.payload)
		}); err != nil {
			return err
		}
	}
	return s.publisher.Flush()
}

// receive waits for all documents that were published.
func (s *stream) receive() error {
	var m codec.Message
	for ; s.received < s.sent; s.received++ {
		if err := bare.Expect(s.subscriber, wamp.Event, &m); err != nil {
			return fmt.Errorf("event %d of %s: %w", s.received, s.topic, err)
		}
		if err := checkSequence(m.Payload.Raw, s.received); err != nil {
			return fmt.Errorf("%s: %w", s.topic, err)
		}
	}
	return nil
}

// roundTrip publishes one document and waits for it.
func (s *stream) roundTrip() error {
	if err := s.publish(1); err != nil {
		return err
	}
	return s.receive()
}

// checkSequence returns an error unless the payload is the document with that sequence number.
func checkSequence(payload []byte, want int) error {
	if head := payload[:min(len(payload), idWithin)]; !bytes.Contains(head, fmt.Appendf(nil, idFormat, want)) {
		return fmt.Errorf("an event was lost, duplicated or reordered: expected number %d, but received %q", want, head)
	}
	return nil
}

//go:build linux

package main

import (
	"context"
	"sync"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"kleeblatt/internal/testing/task"
)

// cursor passes the messages of a whole stream on. JetStream has no gap notices, but an application
// can see that the stream's sequence numbers skip, so that counts as one. It does not drop
// duplicates.
type cursor struct {
	to         receiver
	sequence   uint64 // of the last message
	startsLate bool   // the first message need not be the first of the stream
}

func (c *cursor) handle(m jetstream.Msg) {
	if metadata, err := m.Metadata(); err == nil {
		mayJump := c.startsLate && c.sequence == 0
		if metadata.Sequence.Stream > c.sequence+1 && !mayJump {
			c.to.gap("sequence_skipped", false)
		}
		c.sequence = metadata.Sequence.Stream
	}
	c.to.event(decodePayload(m.Data()))
}

// supervisor replaces an ordered consumer after a reconnect or a missed heartbeat, and resumes
// after the last message. The client does the same by itself, but when its request is lost in the
// fault, it waits for a fixed 10 s. That wait would hide how soon the servers can deliver again.
type supervisor struct {
	connection *natsConnection

	mu         sync.Mutex
	cursor     cursor
	generation int // of the consumer whose messages count
}

// start subscribes, and keeps the subscription alive until ctx is done.
func (s *supervisor) start(ctx context.Context) error {
	reconnected := s.connection.conn.StatusChanged(nats.CONNECTED)
	failed := make(chan struct{}, 1)
	var current jetstream.ConsumeContext
	replace := func(ctx context.Context) error {
		next, err := s.consume(ctx, failed)
		if err == nil {
			current = next
		}
		return err
	}
	if err := task.RetryWithin(ctx, startTimeout, attemptPause, replace); err != nil {
		return err
	}
	go func() {
		for {
			select {
			case <-reconnected:
			case <-failed:
			case <-ctx.Done():
				return
			}
			go current.Stop() // blocks while the client waits for its own request
			for replace(ctx) != nil && ctx.Err() == nil {
				task.Pause(ctx, attemptPause)
			}
		}
	}()
	return nil
}

// consume retires the current consumer and starts the next, which reports its errors to failed.
func (s *supervisor) consume(ctx context.Context, failed chan struct{}) (jetstream.ConsumeContext, error) {
	s.mu.Lock()
	s.generation++
	generation := s.generation
	config := jetstream.OrderedConsumerConfig{
		DeliverPolicy: jetstream.DeliverByStartSequencePolicy,
		OptStartSeq:   s.cursor.sequence + 1,
	}
	s.mu.Unlock()
	select {
	case <-failed: // from the retired consumer
	default:
	}
	unlessRetired := func(action func()) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.generation == generation {
			action()
		}
	}
	reportFailure := func() { task.Offer(failed, struct{}{}) }

	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	consumer, err := s.connection.api.OrderedConsumer(ctx, s.connection.system.streamName(allTopics), config)
	if err != nil {
		return nil, err
	}
	return consumer.Consume(
		func(m jetstream.Msg) { unlessRetired(func() { s.cursor.handle(m) }) },
		jetstream.PullHeartbeat(consumerHeartbeat),
		jetstream.ConsumeErrHandler(func(jetstream.ConsumeContext, error) { unlessRetired(reportFailure) }))
}

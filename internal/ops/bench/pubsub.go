package bench

import (
	"context"
	"fmt"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

func (r *run) topic(g int) string { return fmt.Sprintf("bench.%s.t%d", r.uriRunID, g) }

// runPubSubFlow runs the PubSub flow. Publisher i and subscriber i use topic i modulo the number of
// topics.
func (r *run) runPubSubFlow(ctx context.Context) error {
	receivers := make([]*receiver, r.cfg.Receivers)
	err := r.forEachConcurrently(ctx, len(receivers), func(ctx context.Context, i int) error {
		b, err := r.dial(ctx, true, i)
		if err != nil {
			return err
		}
		receivers[i] = r.newReceiver(b, i)
		return b.Subscribe(r.topic(receivers[i].groupIndex))
	})
	if err != nil {
		return err
	}

	senders := make([]*sender, r.cfg.Senders)
	err = r.forEachConcurrently(ctx, len(senders), func(ctx context.Context, i int) (err error) {
		g := i % r.cfg.Topics
		subscriberCount := groupSize(r.cfg.Receivers, g, r.cfg.Topics)
		responsesNeeded := subscriberCount
		if r.cfg.Acknowledge {
			responsesNeeded = 1
		}

		senders[i], err = r.newSender(ctx, i, r.topic(g), responsesNeeded)
		if err == nil {
			senders[i].unprobedReceiverCount.Store(int64(subscriberCount))
		}
		return err
	})
	if err != nil {
		return err
	}

	for _, c := range receivers {
		r.startReceiveLoop(c.session, func(m *codec.Message) { c.onEvent(m, senders) }, c.flushLatencies)
	}
	for _, s := range senders {
		s.setSendToPublish(false)
		r.startReceiveLoop(s.session, s.onPublishResponse, func() {})
	}

	if err := r.probeUntilRoutesWork(senders); err != nil {
		return err
	}

	for _, s := range senders {
		s.setSendToPublish(r.cfg.Acknowledge)
	}
	r.startSenders(senders)
	r.warmUpAndMeasure(func() bool {
		return r.receivedCount.Load() >= r.expectedEvents(senders) &&
			(!r.cfg.Acknowledge || r.acknowledgedCount.Load() >= r.sentCount.Load())
	})

	r.totalExpectedEvents = r.expectedEvents(senders)
	if n := r.sentCount.Load() - r.acknowledgedCount.Load(); r.cfg.Acknowledge {
		r.missingAcknowledgements = n
	}
	return nil
}

// expectedEvents returns the number of events that all publications should cause. Refused
// publications cause none.
func (r *run) expectedEvents(senders []*sender) (n uint64) {
	for i, s := range senders {
		n += s.sentMessages.Load() * uint64(groupSize(r.cfg.Receivers, i%r.cfg.Topics, r.cfg.Topics))
	}
	return n
}

func (r *receiver) onEvent(m *codec.Message, senders []*sender) {
	if m.Type != wamp.Event {
		return
	}
	s, st, v := r.trackArrival(m.Payload.Raw, senders)
	if s == nil || v == arrivedTwice {
		return
	}

	r.run.receivedCount.Add(1)
	r.recordLatency(st.dueAt)
	if !r.run.cfg.Acknowledge && r.run.cfg.Rate == 0 {
		if _, _, done := s.window.recordResponse(st.seq); done {
			s.wakeWriter()
		}
	}
}

// onPublishResponse handles a message to a publisher.
func (s *sender) onPublishResponse(m *codec.Message) {
	switch m.Type {
	case wamp.Published:
		if at, ok := s.onResponse(m.Request); ok {
			now := s.run.elapsedNanos()
			s.run.acknowledgedCount.Add(1)
			s.run.lastArrivalNanos.Store(now)
			if s.run.isInMeasuredPeriod(at) {
				s.run.ackLatency.add(now - at)
			}
		}
	case wamp.Error:
		s.onError(m)
	}
}

// onError handles an ERROR in response to one of the sender's requests.
func (s *sender) onError(m *codec.Message) {
	if _, ok := s.onResponse(m.Request); ok {
		s.run.recordFirstError(errorFromMessage(m))
		s.sentMessages.Add(^uint64(0)) // subtract 1, because a refused request causes no events
		s.run.failedCount.Add(1)
		s.run.acknowledgedCount.Add(1)
	}
}

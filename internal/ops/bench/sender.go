package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// sender is a publisher or a caller. It has one session, and one goroutine that writes to it.
type sender struct {
	run             *run
	session         Session
	index           int
	uri             string
	responsesNeeded int // the number of responses or deliveries after which a message is no longer in flight
	send            func(codec.Payload) error
	payload         stampedPayload
	window          *sendWindow
	wakeSignal      chan struct{} // capacity 1; wakes the writer
	// the number of probe messages sent; the message with sequence number n has request id
	// sentProbeCount+1+n
	sentProbeCount atomic.Uint64

	// nextMessageNumber is the number of this sender's next message in a test with a fixed rate.
	// Message n is scheduled for start + (n·senders + index)/rate.
	nextMessageNumber uint64
	// true if the sender was idle at its last check, so any delay of the next message is caused by
	// the load generator
	waitingForSchedule bool

	sentMessages          atomic.Uint64 // the number of messages sent, excluding probes and refused requests
	unprobedReceiverCount atomic.Int64  // the number of receivers that no probe message of this sender has reached yet
	lastSendNanos         int64         // time of the last send; owned by the writer
}

func (r *run) newSender(ctx context.Context, i int, uri string, responsesNeeded int) (*sender, error) {
	b, err := r.dial(ctx, false, i)
	if err != nil {
		return nil, err
	}

	windowSize := r.cfg.InFlight
	if r.cfg.Rate > 0 {
		windowSize = MaxInFlight
	}
	s := &sender{
		run:             r,
		session:         b,
		index:           i,
		uri:             uri,
		responsesNeeded: responsesNeeded,
		window:          newSendWindow(windowSize),
		wakeSignal:      make(chan struct{}, 1),
	}

	if r.cfg.TableRows > 0 {
		serializer := cmp.Or(r.cfg.Client.Serializer, wamp.JSON)
		s.payload = locateStamp(OrdersPayload(serializer, paddedStampText(stampBytes), r.cfg.TableRows))
	} else {
		s.payload = locateStamp(b.Encode(paddedStampText(r.cfg.PayloadBytes)))
	}
	return s, nil
}

func (s *sender) wakeWriter() {
	select {
	case s.wakeSignal <- struct{}{}:
	default:
	}
}

// sendStamped writes st (sender, sequence number and due time) into the payload, and buffers a
// message with that payload.
func (s *sender) sendStamped(st messageStamp) error {
	s.payload.writeStamp(st)
	return s.send(s.payload.Payload)
}

func (s *sender) setSendToPublish(acknowledge bool) {
	s.send = func(p codec.Payload) error { return s.session.Publish(s.uri, p, acknowledge) }
}

func (s *sender) setSendToCall() {
	s.send = func(p codec.Payload) error { return s.session.Call(s.uri, p) }
}

// sendProbe sends a probe message, which tests whether the route to the receivers works. The
// results do not count it.
func (s *sender) sendProbe() error {
	s.sentProbeCount.Add(1) // count the probe first, because its response may arrive at once
	if err := s.sendStamped(messageStamp{s.index, probeSeq, s.run.elapsedNanos()}); err != nil {
		return err
	}
	return s.session.Flush()
}

// runWriter sends messages until the run's context ends. The start parameter is the time at which
// the run's first message is due.
func (s *sender) runWriter(start int64) {
	for s.run.ctx.Err() == nil {
		sent, err := s.bufferDueMessages(start)
		if err == nil {
			err = s.session.Flush()
		}
		if err != nil {
			s.run.onSessionLost(s.session, err)
			return
		}

		if sent {
			s.lastSendNanos = s.run.elapsedNanos()
			continue
		}

		select {
		case <-s.wakeSignal:
			s.abandonIfStuck()
		case <-s.run.ctx.Done():
		}
	}
}

// bufferDueMessages buffers the messages that may be sent now, and reports whether there were any.
func (s *sender) bufferDueMessages(start int64) (sent bool, err error) {
	r := s.run
	limitedByWindow := r.cfg.Rate == 0 || s.expectsResponses()
	now := r.elapsedNanos()
	for s.session.Held() < flushThresholdBytes && (!limitedByWindow || s.window.hasCapacity()) && r.ctx.Err() == nil {
		at := now
		if r.cfg.Rate > 0 {
			at = s.nextMessageDueAt(start)
			if at > now {
				s.waitingForSchedule = !sent
				break
			}

			// A delay that was caused by waiting for the router does not count as the generator's.
			if s.waitingForSchedule && r.isInMeasuredPeriod(at) {
				r.sendDelay.add(now - at)
			}
			s.waitingForSchedule = false
			s.nextMessageNumber++
		}

		seq := s.window.trackNextMessage(s.responsesNeeded, at)
		if err := s.sendStamped(messageStamp{s.index, seq, at}); err != nil {
			return sent, err
		}

		sent = true
		s.sentMessages.Add(1)
		r.sentCount.Add(1)
		if r.isInMeasuredPeriod(at) {
			r.sentInMeasuredPeriod.Add(1)
		}
	}
	return sent, nil
}

// expectsResponses reports whether the router responds to each message.
func (s *sender) expectsResponses() bool { return s.run.cfg.Flow == RPC || s.run.cfg.Acknowledge }

// nextMessageDueAt returns the time at which the sender's next message is scheduled in a test with
// a fixed rate.
func (s *sender) nextMessageDueAt(start int64) int64 {
	k := s.nextMessageNumber*uint64(s.run.cfg.Senders) + uint64(s.index)
	return start + int64(float64(k)*1e9/s.run.cfg.Rate)
}

// abandonIfStuck gives up on the oldest message in flight if no more may be sent and nothing was
// sent for inFlightAbandonTimeout.
func (s *sender) abandonIfStuck() {
	if now := s.run.elapsedNanos(); now-s.lastSendNanos > int64(inFlightAbandonTimeout) && !s.window.hasCapacity() {
		s.window.abandonOldest()
	}
}

// onResponse records a response and returns when its request was due. ok is false if the request
// was not in flight.
func (s *sender) onResponse(request uint64) (at int64, ok bool) {
	probeCount := s.sentProbeCount.Load()
	if request <= probeCount {
		return 0, false // response to a probe
	}

	at, ok, done := s.window.recordResponse(uint32(request - probeCount - 1))
	switch {
	case done:
		s.wakeWriter()
	case !ok && s.window.matchAbandonedMessage():
		if s.run.cfg.Flow == RPC {
			s.run.receivedCount.Add(1)
		} else {
			s.run.acknowledgedCount.Add(1)
		}
	case !ok:
		s.run.duplicateCount.Add(1)
	}
	return at, ok
}

// errorFromMessage converts an ERROR message to an error.
func errorFromMessage(m *codec.Message) error {
	return fmt.Errorf("the router responded to %s with %s", m.RequestType, m.URI)
}

// startSenders starts each sender's writer goroutine and, with Config.Rate, the goroutine that
// wakes them on schedule. It also starts a ticker that wakes blocked senders, so that they can give
// up on lost messages. All of them end with the run.
func (r *run) startSenders(senders []*sender) {
	start := r.elapsedNanos()
	for _, s := range senders {
		s.lastSendNanos = start
		r.runningSenderCount.Add(1)
		r.goroutines.Go(func() {
			defer r.runningSenderCount.Add(-1)
			s.runWriter(start)
		})
	}

	if r.cfg.Rate > 0 {
		r.goroutines.Go(func() { r.wakeSendersOnSchedule(start, senders) })
	}
	r.goroutines.Go(func() {
		t := time.NewTicker(abandonCheckInterval)
		defer t.Stop()
		for {
			select {
			case <-t.C:
				for _, s := range senders {
					s.wakeWriter()
				}
			case <-r.ctx.Done():
				return
			}
		}
	})
}

// wakeSendersOnSchedule wakes each sender when its next message is due.
func (r *run) wakeSendersOnSchedule(start int64, senders []*sender) {
	release := pinThread()
	defer release()
	for k := uint64(0); r.ctx.Err() == nil; {
		due := start + int64(float64(k)*1e9/r.cfg.Rate)
		if wait := due - r.elapsedNanos(); wait > 0 {
			preciseSleep(time.Duration(min(wait, int64(abandonCheckInterval))))
			continue
		}
		senders[k%uint64(len(senders))].wakeWriter()
		k++
	}
}

// probeUntilRoutesWork sends probe messages until every receiver has got one from every sender that
// uses its topic or procedure.
func (r *run) probeUntilRoutesWork(senders []*sender) error {
	deadline := time.Now().Add(probeTimeout)
	for {
		unprobedRoutes := int64(0)
		for _, s := range senders {
			n := s.unprobedReceiverCount.Load()
			unprobedRoutes += n
			if n == 0 {
				continue
			}
			if err := s.sendProbe(); err != nil {
				return err
			}
		}

		switch {
		case unprobedRoutes == 0:
			return nil
		case time.Now().After(deadline):
			err := fmt.Errorf("after %v, %d routes from a sender to a receiver are still not working",
				probeTimeout, unprobedRoutes)
			r.mu.Lock()
			defer r.mu.Unlock()
			return errors.Join(err, r.firstError)
		case !r.sleepUnlessStopped(probeInterval):
			return context.Cause(r.ctx)
		}
	}
}

// flushAndAwaitResponse flushes a buffered request and waits for a response of type t.
func flushAndAwaitResponse(b *client.BareSession, t wamp.MessageType) error {
	if err := b.Flush(); err != nil {
		return err
	}

	var m codec.Message
	for {
		switch err := b.Receive(&m); {
		case err != nil:
			return err
		case m.Type == wamp.Error:
			return errorFromMessage(&m)
		case m.Type == t:
			return nil
		}
	}
}

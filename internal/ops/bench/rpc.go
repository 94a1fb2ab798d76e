package bench

import (
	"context"
	"fmt"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

func (r *run) procedure(g int) string { return fmt.Sprintf("bench.%s.p%d", r.uriRunID, g) }

// runRPCFlow runs the RPC flow. Caller i calls callee i modulo the number of callees. With
// Config.SharedRegistration, it calls the one procedure that all callees share.
func (r *run) runRPCFlow(ctx context.Context) error {
	callees := make([]*callee, r.cfg.Receivers)
	err := r.forEachConcurrently(ctx, len(callees), func(ctx context.Context, i int) error {
		b, err := r.dial(ctx, true, i)
		if err != nil {
			return err
		}
		callees[i] = &callee{r.newReceiver(b, i), make(chan struct{}, 1)}
		return b.Register(r.procedure(callees[i].groupIndex), r.cfg.SharedRegistration)
	})
	if err != nil {
		return err
	}

	senders := make([]*sender, r.cfg.Senders)
	err = r.forEachConcurrently(ctx, len(senders), func(ctx context.Context, i int) (err error) {
		senders[i], err = r.newSender(ctx, i, r.procedure(i%r.cfg.topicOrProcedureCount()), 1)
		if err == nil {
			senders[i].setSendToCall()
			senders[i].unprobedReceiverCount.Store(1)
		}
		return err
	})
	if err != nil {
		return err
	}

	for _, c := range callees {
		r.startReceiveLoop(c.session, func(m *codec.Message) { c.onInvocation(m, senders) }, c.wakeWriter)
		r.goroutines.Go(c.runWriter)
	}
	for _, s := range senders {
		results := &receiver{run: r, session: s.session, bufferedLatencies: make([]int64, 0, maxBufferedLatencies)}
		c := &caller{s, results}
		r.startReceiveLoop(s.session, c.onMessage, c.flushLatencies)
	}

	if err := r.probeUntilRoutesWork(senders); err != nil {
		return err
	}

	r.startSenders(senders)
	r.warmUpAndMeasure(func() bool { return r.receivedCount.Load()+r.failedCount.Load() >= r.sentCount.Load() })
	return nil
}

// callee echoes invocations. Its reader goroutine buffers the results and its writer goroutine
// sends them, so the callee continues to read while a write blocks.
type callee struct {
	*receiver
	wakeSignal chan struct{}
}

func (c *callee) wakeWriter() {
	select {
	case c.wakeSignal <- struct{}{}:
	default:
	}
}

func (c *callee) onInvocation(m *codec.Message, senders []*sender) {
	if m.Type != wamp.Invocation {
		return
	}
	c.trackArrival(m.Payload.Raw, senders)
	if err := c.session.Echo(m); err != nil {
		c.run.recordFirstError(err)
	}
}

// runWriter flushes the buffered results until the session ends.
func (c *callee) runWriter() {
	for range c.wakeSignal {
		if c.run.isClosing.Load() || c.session.Flush() != nil {
			return // the session's reader goroutine also sees a broken connection, and reports it
		}
	}
}

// caller is a sender with a receiver for its results.
type caller struct {
	*sender
	*receiver
}

func (c *caller) onMessage(m *codec.Message) {
	r := c.sender.run
	switch {
	case m.Type == wamp.Error:
		c.onError(m)
	case m.Type != wamp.Result:
		return
	case m.Request <= c.sentProbeCount.Load():
		if c.unprobedReceiverCount.Load() > 0 {
			c.unprobedReceiverCount.Store(0)
		}
	default:
		if at, ok := c.onResponse(m.Request); ok {
			r.receivedCount.Add(1)
			c.recordLatency(at)
		}
	}
}

package client

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// smallQueue makes the backlog full at 100 events without a payload.
var smallQueue = Config{MaxQueuedBytes: 100 * eventOverheadBytes, SilenceTimeout: time.Hour}

// flood subscribes handler, and starts to send it events. The result is closed after the last one.
func (n *mockNode) flood(events int, handler func(Event)) <-chan struct{} {
	subscribed := n.start(func() error {
		_, err := n.c.SubscribeWith(n.Context(), "t", nil, handler)
		return err
	})
	n.grant(n.expect(`[32,#,{},"t"]`), 5)
	n.succeeds(subscribed)

	sent := make(chan struct{})
	go func() {
		defer close(sent)
		for range events {
			n.conn.Write(appendRawSocketFrame(nil, rawMessageFrame, []byte(`[36,5,1,{}]`)))
		}
	}()
	return sent
}

func (s *scene) startCall(ctx context.Context, o *CallOptions) <-chan error {
	return s.start(func() error {
		_, err := s.c.Call(ctx, "p", Payload{}, o)
		return err
	})
}

func TestSlowHandlerFailsNoRequestAndLosesNoEvent(t *testing.T) {
	play(t, smallQueue, oldRouter, func(s *scene, n *mockNode) {
		const events = 120
		call := s.startCall(s.Context(), nil)
		request := n.expect(`[48,#,…`)

		handled := make(chan struct{}, events)
		<-n.flood(events, func(Event) {
			<-time.After(8 * time.Second)
			handled <- struct{}{}
		})
		if len(handled) < 15 {
			s.Errorf("the client has read all events after handling %d, so it has exceeded its limit", len(handled))
		}

		for range events {
			receive(s, handled)
		}
		n.send(`[50,%d,{}]`, request)
		s.succeeds(call)
	})
}

func TestStuckHandlerGetsErrorsAndLosesNoEvent(t *testing.T) {
	play(t, smallQueue, oldRouter, func(s *scene, n *mockNode) {
		const events, calls = 1000, 800
		began := time.Now()
		var count atomic.Int32
		outcomes := make(chan error, events)
		n.flood(events, func(Event) {
			var err error
			if count.Add(1) <= calls {
				_, err = s.c.Call(s.Context(), "p", Payload{}, &CallOptions{Idempotent: true})
			}
			outcomes <- err
		})

		if err := receive(s, outcomes); !errors.Is(err, ErrMayHaveRun) {
			s.Errorf("the first call returned %v, want ErrMayHaveRun", err)
		}
		if waited := time.Since(began); waited != 9*time.Second {
			s.Errorf("the first call failed after %v, want 9s", waited)
		}

		for range events - 1 {
			receive(s, outcomes)
		}
		if waited := time.Since(began); waited > 15*time.Second {
			s.Errorf("the flood took %v, so each call has waited anew", waited)
		}
	})
}

func TestProcedureDoesNotWaitBehindEvents(t *testing.T) {
	play(t, Config{}, oldRouter, func(s *scene, n *mockNode) {
		registered := s.start(func() error {
			respond := func(context.Context, *Invocation) (Payload, error) { return Payload{}, nil }
			_, err := s.c.Register(s.Context(), "p", nil, respond)
			return err
		})
		n.send(`[65,%d,7]`, n.expect(`[64,#,…`))
		s.succeeds(registered)

		receive(s, n.flood(3*smallBacklogMessages, func(Event) { <-s.c.Done() }))
		n.send(`[68,1,7,{}]`)
		n.expect(`[70,1,…`)
	})
}

func TestDeadlineHoldsWithQueuedProgressiveResults(t *testing.T) {
	play(t, Config{}, oldRouter, func(s *scene, n *mockNode) {
		ctx, cancel := context.WithTimeout(s.Context(), 3*time.Second)
		defer cancel()
		call := s.startCall(ctx, &CallOptions{OnProgress: func(Result) { <-time.After(time.Second) }})

		request := n.expect(`[48,#,…`)
		for range 200 {
			n.send(`[50,%d,{"progress":true}]`, request)
		}

		if err := receive(s, call); !errors.Is(err, context.DeadlineExceeded) {
			s.Errorf("the call returned %v, want its deadline", err)
		}
	})
}

func TestEndedContextSendsOnlyPublications(t *testing.T) {
	play(t, Config{}, oldRouter, func(s *scene, n *mockNode) {
		ctx, cancel := context.WithCancel(s.Context())
		cancel()

		if err := receive(s, s.startCall(ctx, nil)); err != context.Canceled {
			s.Errorf("the call returned %v, want context.Canceled", err)
		}
		n.idle()

		if _, err := s.c.Publish(ctx, "t", Payload{}, nil); err != nil {
			s.Errorf("the publication failed: %v", err)
		}
		n.expect(`[16,1,{},"t"]`)
	})
}

func TestDeadlinesHoldWhileTheNodeIsFrozen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{NoReconnect: true}
		s := newScene(t, &cfg)
		dialed := s.start(func() (err error) {
			s.c, err = Dial(t.Context(), cfg)
			return err
		})
		node := s.join(oldRouter)
		s.succeeds(dialed)
		defer s.c.Close()
		defer node.Close()

		const timeout = 200 * time.Millisecond
		large := Args(strings.Repeat("x", maxBatchBytes))
		call := func(ctx context.Context) (any, error) { return s.c.Call(ctx, "p", large, nil) }
		publish := func(ctx context.Context) (any, error) { return s.c.Publish(ctx, "t", large, nil) }
		subscribe := func(ctx context.Context) (any, error) { return s.c.SubscribeWith(ctx, "t", nil, nil) }

		for i, step := range []struct {
			request func(context.Context) (any, error)
			want    string
		}{
			{publish, "context deadline exceeded: the message may have been sent"},
			{call, "context deadline exceeded: the message may have been sent"},
			{publish, "context deadline exceeded: the message was not sent"},
			{call, "context deadline exceeded: the message was not sent"},
			{subscribe, "context deadline exceeded"},
		} {
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			_, err := step.request(ctx)
			cancel()

			if waited := time.Since(began); waited != timeout {
				t.Errorf("request %d took %v, want %v", i, waited, timeout)
			}
			if !errors.Is(err, context.DeadlineExceeded) || err.Error() != step.want {
				t.Errorf("request %d returned %v, want %s", i, err, step.want)
			}
		}

		// When the node continues, it reads whole messages, and none that was reported as not sent.
		node.expect(`[16,1,`)
		node.expect(`[48,2,`)
		node.expect(`[49,2,`)
		node.expect(`[32,3,`)
	})
}

func TestMoveWaitsForASlowHandler(t *testing.T) {
	cfg := smallQueue
	cfg.MoveOnDrain = true
	play(t, cfg, newRouter, func(s *scene, old *mockNode) {
		const events = 120
		handled := make(chan struct{}, events)
		old.flood(0, func(Event) {
			<-time.After(time.Second)
			handled <- struct{}{}
		})

		next := old.drain(newRouter)
		next.grant(next.expect(`[32,#,…,"t"]`), 5)
		flush := old.expect(`[48,#,{},"kleeblatt.session.flush",[],{"incoming":true}]`)
		for publication := range events {
			old.events(5, 1+publication)
		}
		old.send(`[50,%d,{}]`, flush)

		for range events {
			receive(s, handled)
		}
	})
}

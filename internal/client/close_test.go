package client

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kleeblatt/internal/wamp"
)

var noWait = PublishOptions{Once: true, NoWait: true}

func (s *scene) startFlush() <-chan error {
	return s.start(func() error { return s.c.Flush(s.Context()) })
}

func (n *mockNode) acknowledge(request int) { n.send(`[17,%d,1,{"x_receipt":"r1"}]`, request) }

// isPending asserts that a call of the client has not returned.
func (s *scene) isPending(name string, done <-chan error) {
	s.Helper()
	synctest.Wait()
	if len(done) > 0 {
		s.Fatalf("%s has returned %v, want it to wait", name, <-done)
	}
}

func TestFlushWaitsOnlyForEarlierPublications(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, n *mockNode) {
		s.succeeds(s.publish(s.Context(), "a", noWait))
		s.publish(s.Context(), "b", PublishOptions{Acknowledge: true})
		flushed := s.startFlush()
		s.publishOnce("later")

		n.acknowledge(n.expect(`[16,…"a"]`))
		s.isPending("Flush", flushed)

		n.acknowledge(n.expect(`[16,#,{"acknowledge":true},"b"]`))
		s.succeeds(flushed)
	})
}

func TestFlushReturnsTheFirstUnreceivedFailureOnce(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, n *mockNode) {
		s.publishOnce("awaited")
		s.publish(s.Context(), "first", noWait)
		s.publish(s.Context(), "second", noWait)
		for _, uri := range []string{"app.awaited", "app.first", "app.second"} {
			n.refuse(16, n.expect(`[16,…`), uri)
		}

		if err := receive(s, s.startFlush()); !HasURI(err, "app.first") {
			s.Errorf("Flush returned %v, want the refusal app.first", err)
		}
		s.succeeds(s.startFlush())
		s.succeeds(s.start(s.c.Close))
	})
}

func TestAbandonedPublicationFailsFlushButNotClose(t *testing.T) {
	for name, wantsError := range map[string]bool{"Flush": true, "Close": false} {
		play(t, Config{}, newRouter, func(s *scene, n *mockNode) {
			s.publish(endedContext(), "a", PublishOptions{Once: true})
			n.refuse(16, n.expect(`[16,…`), wamp.ErrNotAuthorized)

			end := map[string]func() error{"Flush": func() error { return s.c.Flush(s.Context()) }, "Close": s.c.Close}
			if err := receive(s, s.start(end[name])); (err != nil) != wantsError {
				s.Errorf("%s returned %v, want an error: %v", name, err, wantsError)
			}
		})
	}
}

func TestCloseReturnsARefusalOnce(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, n *mockNode) {
		s.publish(s.Context(), "a", noWait)
		closed := s.start(s.c.Close)
		n.refuse(16, n.expect(`[16,…`), wamp.ErrNotAuthorized)

		if err := receive(s, closed); !HasURI(err, wamp.ErrNotAuthorized) {
			s.Errorf("Close returned %v, want the refusal", err)
		}
		s.succeeds(s.start(s.c.Close))
	})
}

func TestCloseKeepsPublishingAcrossAReconnect(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, n *mockNode) {
		in := s.listen("t", SubscribeOptions{})
		n.grant(n.expect(`[32,…"t"]`), 5)
		for _, topic := range []string{"a", "b", "c"} {
			s.succeeds(s.publish(s.Context(), topic, noWait))
		}
		n.acknowledge(n.expect(`[16,…"a"]`))

		closed := s.start(s.c.Close)
		n.events(5, 1)
		in.has("")
		for _, done := range []<-chan error{s.publishOnce("late"), s.startCall(s.Context(), nil)} {
			if err := receive(s, done); !errors.Is(err, ErrClosed) {
				s.Errorf("a request during Close returned %v, want ErrClosed", err)
			}
		}

		n = n.crash(newRouter)
		n.acknowledge(n.expect(`[16,#,{"acknowledge":true,"x_once":["$stream",2],"x_after":"r1"},"b"]`))
		last := n.expect(`[16,…"c"]`)
		s.isPending("Close", closed)

		n.acknowledge(last)
		n.expect(`[6,…`)
		s.succeeds(closed)
	})
}

func TestCloseWaitsWhileAcknowledgementsArrive(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, n *mockNode) {
		const events, pause = 4, 14 * time.Second
		for range events {
			s.publish(s.Context(), "a", noWait)
		}

		began := time.Now()
		closed := s.start(s.c.Close)
		for range events - 1 {
			<-time.After(pause)
			n.acknowledge(n.expect(`[16,…`))
		}

		if err := receive(s, closed); !errors.Is(err, ErrMayHaveRun) {
			s.Errorf("Close returned %v, want ErrMayHaveRun", err)
		}
		if waited, want := time.Since(began), (events-1)*pause+15*time.Second; waited != want {
			s.Errorf("Close took %v, want %v", waited, want)
		}
	})
}

func TestCloseWaitsUntilAThrottlingNodeHasReadPublicationsWithoutAResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cfg Config
		s := newScene(t, &cfg)
		dialed := s.start(func() (err error) {
			s.c, err = Dial(t.Context(), cfg)
			return err
		})
		node := s.join(oldRouter)
		s.succeeds(dialed)

		s.publish(s.Context(), "a", PublishOptions{})
		node.expect(`[16,`)
		closed := s.start(s.c.Close)
		node.expect(`[6,`)

		for range 5 {
			<-time.After(time.Second)
			s.isPending("Close", closed)
			node.Write(appendRawSocketFrame(nil, rawPongFrame, nil))
		}
		node.sendf(`[6,{},"wamp.close.goodbye_and_out"]`)
		s.succeeds(closed)
	})
}

func TestCloseEndsWithItsContext(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, n *mockNode) {
		s.publish(s.Context(), "a", noWait)
		ctx, cancel := context.WithTimeout(s.Context(), time.Second)
		defer cancel()

		began := time.Now()
		if err := s.c.CloseContext(ctx); !errors.Is(err, ErrMayHaveRun) {
			s.Errorf("CloseContext returned %v, want ErrMayHaveRun", err)
		}
		if waited := time.Since(began); waited != time.Second {
			s.Errorf("CloseContext took %v, want 1s", waited)
		}
	})
}

func TestCloseDoesNotWaitOfflineForAnAwaitedPublication(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, n *mockNode) {
		n.conn.Close()
		synctest.Wait()
		waiting := s.publish(s.Context(), "a", noWait)

		began := time.Now()
		s.succeeds(s.start(s.c.Close))
		if waited := time.Since(began); waited != 0 {
			s.Errorf("Close took %v, want no time", waited)
		}
		if err := receive(s, waiting); !errors.Is(err, ErrClosed) {
			s.Errorf("the publication returned %v, want ErrClosed", err)
		}
	})
}

func TestDrainFinishesCallsThenEventsThenPublications(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, n *mockNode) {
		const events = 3
		finishCall, finishEvents := make(chan struct{}), make(chan struct{})
		s.start(func() error {
			_, err := s.c.Register(s.Context(), "p", nil, func(context.Context, *Invocation) (Payload, error) {
				<-finishCall
				return Payload{}, nil
			})
			return err
		})
		n.send(`[65,%d,7]`, n.expect(`[64,…`))
		n.send(`[68,1,7,{}]`)
		<-n.flood(events, func(Event) {
			<-finishEvents
			s.c.Publish(s.Context(), "out", Payload{}, &noWait)
		})

		drained := s.start(func() error { return s.c.Drain(s.Context(), nil) })
		n.send(`[67,%d]`, n.expect(`[66,#,7]`))
		n.idle()

		close(finishCall)
		n.expect(`[70,1,…`)
		n.expect(`[34,#,5]`)

		close(finishEvents)
		for range events {
			s.isPending("Drain", drained)
			n.acknowledge(n.expect(`[16,…"out"]`))
		}
		s.succeeds(drained)
	})
}

// The acknowledgements are behind the events, and the handler's publications exceed 16 MiB.
func TestBurstDoesNotFailAHandlerThatPublishes(t *testing.T) {
	for name, options := range map[string]PublishOptions{
		"default": {Once: true}, "NoWait": noWait, "without retries": {Acknowledge: true},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, smallQueue, newRouter, func(s *scene, n *mockNode) {
				const events, published = 400, 280
				n.ignoresPings.Store(true)
				payload := Args(strings.Repeat("x", 64<<10))
				outcomes := make(chan error, published)
				began := time.Now()
				handled := 0
				sent := n.flood(events, func(Event) {
					handled++
					if handled <= published {
						_, err := s.c.Publish(s.Context(), "out", payload, &options)
						outcomes <- err
					}
				})

				receive(s, sent)
				if waited := time.Since(began); waited > time.Second {
					s.Errorf("the burst took %v, want no wait", waited)
				}
				for range published {
					s.succeeds(outcomes)
				}

				n.refuse(16, requestOf(receive(s, n.received)), wamp.ErrNotAuthorized)
				for range published - 1 {
					n.acknowledge(requestOf(receive(s, n.received)))
				}
				if err := receive(s, s.startFlush()); !HasURI(err, wamp.ErrNotAuthorized) {
					s.Errorf("Flush returned %v, want the refusal", err)
				}
			})
		})
	}
}

// After a reconnect, the second publication waits for the response to the first, which is behind
// the events.
func TestBurstAfterAReconnectDoesNotBlockTheHandler(t *testing.T) {
	play(t, smallQueue, newRouter, func(s *scene, n *mockNode) {
		const events = 200
		s.publishOnce("a")
		n.acknowledge(n.expect(`[16,…`))
		n = n.crash(newRouter)
		s.publishOnce("b")
		first := n.expect(`[16,#,{…"x_after":"r1"},"b"]`)

		outcomes := make(chan error, events)
		receive(s, n.flood(events, func(Event) {
			_, err := s.c.Publish(s.Context(), "out", Payload{}, &PublishOptions{Once: true})
			outcomes <- err
		}))

		n.acknowledge(first)
		for range events {
			n.acknowledge(n.expect(`[16,…"out"]`))
			s.succeeds(outcomes)
		}
	})
}

func TestLongLoopSharesItsWritesAndSendsItsEnd(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, n *mockNode) {
		const lingering = 10
		for range maxWrittenAtOnce + lingering {
			s.c.Publish(s.Context(), "a", Payload{}, &noWait)
		}

		synctest.Wait()
		if got := len(n.received); got != maxWrittenAtOnce {
			s.Errorf("%d publications were written at once, want %d", got, maxWrittenAtOnce)
		}

		<-time.After(lingerTime)
		synctest.Wait()
		if got := len(n.received); got != maxWrittenAtOnce+lingering {
			s.Errorf("%d publications were written after a pause, want %d", got, maxWrittenAtOnce+lingering)
		}
	})
}

func TestPublicationWithoutRetriesKeepsItsPlaceAndIsSentOnce(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, n *mockNode) {
		s.publishOnce("a")
		n.acknowledge(n.expect(`[16,…`))
		lost := s.publish(s.Context(), "lost", PublishOptions{Acknowledge: true})

		n = n.crash(newRouter)
		if err := receive(s, lost); !errors.Is(err, ErrLost) {
			s.Errorf("the publication returned %v after its connection was lost, want ErrLost", err)
		}

		s.publish(s.Context(), "b", PublishOptions{Acknowledge: true})
		s.publishOnce("c")
		s.publish(s.Context(), "d", PublishOptions{Acknowledge: true})
		n.expect(`[16,#,{"acknowledge":true},"b"]`)
		n.refuse(16, n.expect(`[16,#,{…"x_after":"r1"},"c"]`), wamp.ErrInvalidArgument)
		n.expect(`[16,#,{"acknowledge":true,"x_once":["$stream",2]},"c"]`)
		n.expect(`[16,#,{"acknowledge":true},"d"]`)
		n.idle()
	})
}

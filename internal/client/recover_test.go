package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

func TestShortSessionsBackOff(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, p *mockNode) {
		began := time.Now()
		pauses := map[time.Duration]bool{}
		for time.Since(began) < time.Minute {
			lost := time.Now()
			p = p.crash(newRouter)
			pauses[time.Since(lost)] = true
		}
		if s.joins > 21 || len(pauses) != s.joins-1 {
			t.Errorf("%d joins in a minute, after %d different pauses", s.joins, len(pauses))
		}
		<-time.After(stableSessionDuration)
		lost := time.Now()
		p.crash(newRouter)
		if time.Since(lost) != 0 {
			t.Errorf("a pause of %v after a stable session", time.Since(lost))
		}
	})
}

func TestNodesWithoutDisksCauseShortBackoff(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, p *mockNode) {
		pauseAfter := func(sessionDuration time.Duration) time.Duration {
			<-time.After(sessionDuration)
			lost := time.Now()
			p.send(`[6,{"message":"no peer"},%q]`, wamp.CloseDisksUnavailable)
			if err := s.notice(Lost).Err; !strings.Contains(err.Error(), "no peer") {
				t.Errorf("the notice lacks the node's message: %v", err)
			}
			p = s.accept(newRouter, false)
			return time.Since(lost)
		}
		var pause time.Duration
		for range 12 {
			pause = pauseAfter(5 * time.Second)
		}
		if pause < maxBackoff/2 || pause > maxBackoff {
			t.Errorf("a pause of %v after 12 nodes without disks", pause)
		}
		if pause := pauseAfter(stableDurationWithoutDisks); pause != 0 {
			t.Errorf("a pause of %v after a stable session", pause)
		}
	})
}

func TestSilence(t *testing.T) {
	const large = 1 << 20
	cfg := Config{SilenceTimeout: DefaultSilenceTimeout}
	// unattended returns a connection whose node does only what the test does.
	unattended := func(s *scene, p *mockNode) *line {
		p.conn.Close()
		l := s.join(newRouter)
		s.notice(Continued)
		return l
	}
	staysConnected := func(s *scene) {
		for synctest.Wait(); len(s.notices) > 0; {
			if n := <-s.notices; n.Kind == Lost {
				s.Fatal(n.Err)
			}
		}
	}
	t.Run("a silent node is left", func(t *testing.T) {
		play(t, cfg, newRouter, func(s *scene, p *mockNode) {
			l := unattended(s, p)
			go io.Copy(io.Discard, l)
			began := time.Now()
			n := s.notice(Lost)
			if silent := time.Since(began); silent > cfg.SilenceTimeout || silent < cfg.SilenceTimeout/2 ||
				!strings.Contains(n.Err.Error(), "no data received") {
				t.Errorf("left after %v: %v", silent, n.Err)
			}
		})
	})
	t.Run("an idle node is not", func(t *testing.T) {
		play(t, cfg, newRouter, func(s *scene, p *mockNode) {
			<-time.After(time.Hour)
			staysConnected(s)
		})
	})
	t.Run("a slow download is not", func(t *testing.T) {
		play(t, cfg, newRouter, func(s *scene, p *mockNode) {
			l := unattended(s, p)
			go io.Copy(io.Discard, l)
			frame := appendRawSocketFrame(nil, rawMessageFrame,
				fmt.Appendf(nil, `[36,1,1,{},["%s"]]`, strings.Repeat("x", large)))
			for ; len(frame) > 0; frame = frame[min(len(frame), 10_000):] {
				<-time.After(time.Second)
				l.Write(frame[:min(len(frame), 10_000)])
			}
			staysConnected(s)
		})
	})
	t.Run("a slow upload is not", func(t *testing.T) {
		play(t, cfg, newRouter, func(s *scene, p *mockNode) {
			l := unattended(s, p)
			sent := s.start(func() error {
				_, err := s.c.Publish(s.Context(), "t", Args(strings.Repeat("x", large)), nil)
				return err
			})
			for range 32 {
				<-time.After(time.Second)
				io.CopyN(io.Discard, l, large/32)
			}
			go io.Copy(io.Discard, l)
			s.succeeds(sent)
			staysConnected(s)
		})
	})
}

func TestProveTimeoutAndSignOut(t *testing.T) {
	var calls atomic.Int32
	cfg := Config{GetCredentialsTimeout: 10 * time.Second, NotifyInOrder: true}
	var hang chan struct{}
	cfg.GetCredentials = func(context.Context) (*auth.Credentials, error) {
		switch calls.Add(1) {
		case 1:
			return nil, nil
		case 2:
			<-hang // ignores its context
			return nil, nil
		}
		return nil, fmt.Errorf("no cookie: %w", ErrSignedOut)
	}
	play(t, cfg, newRouter, func(s *scene, p *mockNode) {
		hang = make(chan struct{})
		defer close(hang)
		p.conn.Close()
		s.notice(Lost)
		waiting := s.listen("t", SubscribeOptions{})
		if n := s.notice(Unreached); !strings.Contains(n.Err.Error(), "did not return within 10s") {
			t.Error(n.Err)
		}
		for _, err := range []error{s.notice(SignedOut).Err, receive(s, waiting.ready), s.c.Err()} {
			if !errors.Is(err, ErrSignedOut) {
				t.Error(err)
			}
		}
	})
}

func TestSubscriptionRefusals(t *testing.T) {
	play(t, Config{MoveOnDrain: true}, newRouter, func(s *scene, p *mockNode) {
		const subscribe = `[32,#,{},"t"]`
		in := s.listen("t", SubscribeOptions{})
		p.refuse(32, p.expect(subscribe), wamp.ErrAuthorizationFailed)
		p.idle()
		p.grant(p.expect(subscribe), 10)
		s.succeeds(in.ready)

		p = p.crash(newRouter)
		p.refuse(32, p.expect(subscribe), wamp.ErrUnavailable)
		p.refuse(32, p.expect(subscribe), wamp.ErrAuthorizationFailed)
		p.grant(p.expect(subscribe), 10)
		p.events(10, 1)
		in.has("1")

		p = p.crash(newRouter)
		p.refuse(32, p.expect(subscribe), wamp.ErrNotAuthorized)
		if n := s.notice(Revoked); n.Name != "t" || !errors.Is(n.Err, ErrRevoked) ||
			!HasURI(n.Err, wamp.ErrNotAuthorized) {
			t.Errorf("after a final refusal, the notice is %+v, want t revoked with not_authorized", n)
		}
		s.notice(Continued)
		<-time.After(time.Minute)
		p.idle()
	})
}

func TestUnsubscribeSparesAHandlerThatIsSubscribing(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, p *mockNode) {
		first := s.listen("t", SubscribeOptions{})
		p.grant(p.expect(`[32,…`), 10)
		s.succeeds(first.ready)
		second := s.listen("t", SubscribeOptions{})
		request := p.expect(`[32,…`)
		left := s.start(func() error { return first.sub.Unsubscribe(s.Context()) })
		p.idle()
		s.succeeds(left)
		p.grant(request, 10)
		p.events(10, 1)
		first.has("")
		second.has("1")
	})
}

func TestIdempotentRepeatsOnlyLosses(t *testing.T) {
	const again = "(succeeds)"
	for _, errs := range [][]string{
		{wamp.ErrCanceled, wamp.ErrNoSuchProcedure, wamp.ErrNetworkFailure, again},
		{wamp.ErrNoSuchProcedure},
		{wamp.ErrUnavailable},
		{wamp.ErrTimeout},
		{wamp.ErrCanceled, "com.example.seat_not_available"},
		{"com.example.canceled"},
		strings.Fields(strings.Repeat(wamp.ErrCanceled+" ", maxCallRetries+1)),
	} {
		play(t, Config{}, newRouter, func(s *scene, p *mockNode) {
			done := s.start(func() error {
				_, err := s.c.Call(s.Context(), "p", Payload{}, &CallOptions{Idempotent: true})
				return err
			})
			for _, uri := range errs {
				if request := p.expect(`[48,#,{},"p"]`); uri == again {
					p.send(`[50,%d,{}]`, request)
				} else {
					p.refuse(48, request, uri)
				}
			}
			if err, last := receive(s, done),
				errs[len(errs)-1]; (last == again && err != nil) || (last != again && !HasURI(err, last)) {
				t.Errorf("after the responses %v, the idempotent call returned %v, want the outcome of the last one",
					errs, err)
			}
		})
	}
}

func TestRetainedEventReachesEachNewHandlerOnce(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, p *mockNode) {
		const asks = `[32,#,{"get_retained":true,"x_corrections":true},"t"]`
		subscribe := func(pattern string, retained int) {
			p.grant(p.expect(pattern), 10)
			if retained != 0 {
				p.send(`[36,10,%d,{"retained":true}]`, retained)
			}
		}
		plain := s.listen("t", SubscribeOptions{})
		subscribe(`[32,#,{},"t"]`, 0)
		first := s.listen("t", SubscribeOptions{GetRetained: true})
		subscribe(asks, 1)
		p.events(10, 2, 3)
		second := s.listen("t", SubscribeOptions{GetRetained: true})
		subscribe(asks, 2)
		plain.has("2 3")
		first.has("r1 2 3")
		second.has("r2")

		p.events(10, 4)
		for _, retained := range []int{4, 5} { // only 5 was published while the client was away
			p = p.crash(newRouter)
			subscribe(`[32,#,{},"t"]`, 0)
			subscribe(asks, retained)
			subscribe(asks, retained)
		}
		p.events(10, 5) // the live copy follows the retained one
		plain.has("4 5")
		first.has("4 r5")
		second.has("4 r5")
	})
}

func TestCorrectionReachesEveryHandlerThatWantsRetainedEvents(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, p *mockNode) {
		const asks = `[32,#,{"get_retained":true,"x_corrections":true},"t"]`
		plain := s.listen("t", SubscribeOptions{})
		p.grant(p.expect(`[32,#,{},"t"]`), 10)
		first := s.listen("t", SubscribeOptions{GetRetained: true})
		p.grant(p.expect(asks), 10)
		p.events(10, 1)
		second := s.listen("t", SubscribeOptions{GetRetained: true})
		p.grant(p.expect(asks), 10)

		p.send(`[36,10,2,{"retained":true,"x_correction":true}]`)
		p.events(10, 3)

		plain.has("1 3")
		first.has("1 r2 3")
		second.has("r2 3")
	})
}

func TestInterruptedRetainedEventsAreRequestedAgain(t *testing.T) {
	play(t, Config{MoveOnDrain: true}, newRouter, func(s *scene, p *mockNode) {
		const asks = `[32,#,{…"get_retained":true…},"t."]`
		s.listen("t.", SubscribeOptions{Match: wamp.Prefix, GetRetained: true})
		p.grant(p.expect(asks), 10)

		// They would follow newer events of the old session, so the request waits for the handover.
		old := p
		p = p.drain(newRouter)
		p.grant(p.expect(`[32,#,{"match":"prefix","x_corrections":true,"x_barrier":#},"t."]`), 10)
		flush := old.expect(`[48,#,{},"kleeblatt.session.flush",[],{"incoming":true}]`)
		p.idle()

		old.send(`[50,%d,{}]`, flush)
		p.expect(asks)
	})
}

func TestOwnerTokenReplacesForceReregister(t *testing.T) {
	play(t, Config{MoveOnDrain: true}, newRouter, func(s *scene, p *mockNode) {
		const owned = `[64,#,{"x_owner":"$owner"},"p"]`
		done := s.start(func() error {
			_, err := s.c.Register(s.Context(), "p", nil, func(context.Context, *Invocation) (Payload, error) {
				return Payload{}, nil
			})
			return err
		})
		p.send(`[65,%d,12]`, p.expect(owned))
		s.succeeds(done)
		p = p.crash(newRouter)
		p.send(`[65,%d,12]`, p.expect(owned))

		next := p.drain(newRouter)
		request := next.expect(`[64,#,{"x_owner":"$owner","x_barrier":2000},"p"]`)
		p.send(`[68,1,12,{}]`)
		p.expect(`[70,1,{}]`)
		p.send(`[67,0,{"registration":12,"reason":"wamp.error.unregistered"}]`)
		next.send(`[65,%d,12]`, request)
		p.expect(`[6,…`)
		next.send(`[68,1,12,{}]`)
		next.expect(`[70,1,{}]`)

		next.crash(oldRouter).expect(`[64,#,{"force_reregister":true,"x_owner":"$owner"},"p"]`)
	})
}

func TestTestamentsFollowAPlannedMove(t *testing.T) {
	play(t, Config{MoveOnDrain: true}, newRouter, func(s *scene, p *mockNode) {
		call := func(procedure, args, kwargs string) int {
			s.start(func() error {
				_, err := s.c.Call(s.Context(), procedure, JSONPayload([]byte(args), []byte(kwargs)), nil)
				return err
			})
			return p.expect(`[48,…`)
		}
		p.send(`[50,%d,{}]`, call(addTestamentProcedure, `["flushed"]`, ""))
		p.send(`[50,%d,{}]`, call(addTestamentProcedure, `["a"]`, `{"scope":"detached"}`))
		p.send(`[50,%d,{}]`, call(flushTestamentsProcedure, "", ""))
		p.refuse(48, call(addTestamentProcedure, `["refused"]`, ""), wamp.ErrNotAuthorized)
		inFlight := call(addTestamentProcedure, `["b"]`, "")
		for range 2 {
			next := p.drain(newRouter)
			if inFlight != 0 {
				p.send(`[50,%d,{}]`, inFlight)
				inFlight = 0
			}
			next.send(`[50,%d,{}]`, next.expect(`[48,#,{},"wamp.session.add_testament",["a"],{"scope":"detached"}]`))
			next.refuse(48, next.expect(`[48,#,{},"wamp.session.add_testament",["b"]]`), wamp.ErrAuthorizationFailed)
			request := next.expect(`[48,#,{},"wamp.session.add_testament",["b"]]`)
			p.idle()
			next.send(`[50,%d,{}]`, request)
			for _, scope := range []string{"detached", "destroyed"} {
				p.send(`[50,%d,{}]`, p.expect(`[48,#,{},"wamp.session.flush_testaments",[],{"scope":"`+scope+`"}]`))
			}
			p.expect(`[6,…`)
			p = next
		}

		next := p.crash(newRouter)
		next.expect(`[48,#,{},"wamp.session.add_testament",["a"],{"scope":"detached"}]`)
		next.expect(`[48,#,{},"wamp.session.add_testament",["b"]]`)
	})
}

// A cluster confirms a registration later than it routes the session's next call, which would find
// no callee.
func TestCallOfOwnProcedureWaitsForItsRestoredRegistration(t *testing.T) {
	for _, c := range []struct {
		name, registered string
		match            wamp.Match
		respond          func(node *mockNode, request int)
	}{
		{"granted", "own.add", wamp.Exact, func(node *mockNode, request int) { node.send(`[65,%d,5]`, request) }},
		{"refused", "own.add", wamp.Exact, func(node *mockNode, request int) {
			node.refuse(64, request, wamp.ErrProcedureAlreadyExists)
		}},
		{"prefix", "own.", wamp.Prefix, func(node *mockNode, request int) { node.send(`[65,%d,5]`, request) }},
		{"wildcard", ".add", wamp.Wildcard, func(node *mockNode, request int) { node.send(`[65,%d,5]`, request) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			play(t, Config{}, newRouter, func(s *scene, node *mockNode) {
				call := func(ctx context.Context, procedure string) <-chan error {
					return s.start(func() error {
						_, err := s.c.Call(ctx, procedure, Payload{}, nil)
						return err
					})
				}
				registered := s.start(func() error {
					_, err := s.c.Register(s.Context(), c.registered, &RegisterOptions{Match: c.match}, nil)
					return err
				})
				node.send(`[65,%d,5]`, node.expect(`[64,…`))
				s.succeeds(registered)

				node = node.crash(newRouter)
				node.expect(`[64,…`)
				own := call(s.Context(), "own.add")
				node = node.crash(newRouter) // the call was not sent, so it survives this too
				request := node.expect(`[64,…`)
				node.idle()

				other := call(s.Context(), "other.procedure")
				node.send(`[50,%d,{}]`, node.expect(`[48,#,{},"other.procedure"]`))
				s.succeeds(other)

				ctx, cancel := context.WithCancel(s.Context())
				canceled := call(ctx, "own.add")
				cancel()
				if err := receive(s, canceled); !errors.Is(err, context.Canceled) {
					s.Fatalf("the canceled call returned %v", err)
				}
				node.idle()

				c.respond(node, request)
				node.send(`[50,%d,{}]`, node.expect(`[48,#,{},"own.add"]`))
				s.succeeds(own)
			})
		})
	}
}

// The replaced session may never restore the procedure, so the call must not wait for it.
func TestHeldCallFollowsAPlannedMove(t *testing.T) {
	play(t, Config{MoveOnDrain: true}, newRouter, func(s *scene, node *mockNode) {
		registered := s.start(func() error {
			_, err := s.c.Register(s.Context(), "own.add", nil, nil)
			return err
		})
		node.send(`[65,%d,5]`, node.expect(`[64,…`))
		s.succeeds(registered)

		draining := node.crash(newRouter)
		unanswered := draining.expect(`[64,…`)
		called := s.start(func() error {
			_, err := s.c.Call(s.Context(), "own.add", Payload{}, nil)
			return err
		})
		next := draining.drain(newRouter)
		next.idle() // a REGISTER here could be displaced by the unanswered one
		draining.send(`[8,64,%d,{},"wamp.error.unavailable"]`, unanswered)
		request := next.expect(`[64,…`)
		next.idle()
		next.send(`[65,%d,5]`, request)
		next.send(`[50,%d,{}]`, next.expect(`[48,#,{},"own.add"]`))
		s.succeeds(called)
	})
}

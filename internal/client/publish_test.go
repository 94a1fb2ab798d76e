package client

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kleeblatt/internal/wamp"
)

func (s *scene) publish(ctx context.Context, topic string, o PublishOptions) <-chan error {
	return s.start(func() error {
		_, err := s.c.Publish(ctx, topic, Payload{}, &o)
		return err
	})
}

func (s *scene) publishOnce(topic string) <-chan error {
	return s.publish(s.Context(), topic, PublishOptions{Once: true})
}

func TestOnceIsRepeatedUntilAcknowledged(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, p *mockNode) {
		ctx, giveUp := context.WithCancel(s.Context())
		a := s.publishOnce("a")
		b := s.publishOnce("b")
		given := s.publish(ctx, "given up", PublishOptions{Once: true})
		c := s.publishOnce("c")
		p.send(`[17,%d,1,{"x_receipt":"r1"}]`, p.expect(`[16,#,{"acknowledge":true,"x_once":["$stream",1]},"a"]`))
		s.succeeds(a)
		giveUp()
		if err := receive(s, given); !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		p = p.crash(newRouter)
		d := s.publishOnce("d")
		p.send(`[17,%d,2,{"x_receipt":"r2"}]`,
			p.expect(`[16,#,{"acknowledge":true,"x_once":["$stream",2],"x_after":"r1"},"b"]`))
		p.expect(`[16,#,{"acknowledge":true,"x_once":["$stream",3]},"given up"]`)
		p.refuse(16, p.expect(`[16,#,{"acknowledge":true,"x_once":["$stream",4]},"c"]`), wamp.ErrNotAuthorized)
		p.expect(`[16,#,{"acknowledge":true,"x_once":["$stream",5]},"d"]`)
		s.succeeds(b)
		// The first attempt may have succeeded, so the refusal appears only in the text.
		if err := receive(s, c); !errors.Is(err, ErrLost) || URIOf(err) != "" ||
			!strings.Contains(err.Error(), wamp.ErrNotAuthorized) {
			t.Error(err)
		}
		s.c.Close()
		if err := receive(s, d); !errors.Is(err, ErrClosed) {
			t.Error(err)
		}
	})
}

func endedContext() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

func TestOnceIsSentAfterItsContextHasEnded(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, p *mockNode) {
		done := s.publish(endedContext(), "a", PublishOptions{Once: true})

		p.expect(`[16,#,{"acknowledge":true,"x_once":["$stream",1]},"a"]`)
		if err := receive(s, done); err != context.Canceled {
			t.Errorf("Publish returned %v, want the context's error", err)
		}
	})
}

func TestOnlyADeadlineWithdrawsAPublicationDuringAReconnect(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, p *mockNode) {
		p.conn.Close()
		synctest.Wait()

		limited, stop := context.WithTimeout(s.Context(), time.Millisecond)
		defer stop()
		if err := receive(s, s.publish(limited, "withdrawn", PublishOptions{})); !errors.Is(err, ErrWithdrawn) {
			t.Errorf("Publish returned %v at its deadline, want ErrWithdrawn", err)
		}

		ctx, cancel := context.WithCancel(s.Context())
		results := []<-chan error{
			s.publish(endedContext(), "once", PublishOptions{Once: true}),
			s.publish(endedContext(), "plain", PublishOptions{}),
			s.publish(ctx, "acknowledged", PublishOptions{Acknowledge: true}),
		}
		cancel()
		for i, done := range results {
			if err := receive(s, done); err != context.Canceled {
				t.Errorf("publication %d returned %v, want the context's error", i, err)
			}
		}
		s.publish(s.Context(), "later", PublishOptions{})

		p = s.accept(newRouter, false)
		p.expect(`[16,#,{"acknowledge":true,"x_once":["$stream",1]},"once"]`)
		p.expect(`[16,#,{},"plain"]`)
		p.expect(`[16,#,{"acknowledge":true},"acknowledged"]`)
		p.expect(`[16,#,{},"later"]`)
		p.idle()
	})
}

func TestLatePublicationsAreLimited(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, p *mockNode) {
		p.conn.Close()
		synctest.Wait()
		half := Args(strings.Repeat("x", maxUnwrittenBytes/2))

		if _, err := s.c.Publish(endedContext(), "a", half, nil); errors.Is(err, ErrWithdrawn) {
			t.Errorf("the first publication returned %v, want it to be queued", err)
		}
		if _, err := s.c.Publish(endedContext(), "a", half, nil); !errors.Is(err, ErrWithdrawn) {
			t.Errorf("the publication beyond the limit returned %v, want ErrWithdrawn", err)
		}
	})
}

func TestOnceIsNotRepeatedWithoutRouterSupport(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, p *mockNode) {
		a := s.publishOnce("a")
		p = p.crash(oldRouter)
		b := s.publishOnce("b")
		p.expect(`[16,#,{"acknowledge":true},"b"]`)
		p.crash(newRouter).idle()
		for _, done := range []<-chan error{a, b} {
			if err := receive(s, done); !errors.Is(err, ErrLost) {
				t.Error(err)
			}
		}
	})
}

func TestOnceThatIsTooLargeFailsAlone(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, p *mockNode) {
		_, err := s.c.Publish(s.Context(), "a", Args(strings.Repeat("x", maxMessageBytes)), &PublishOptions{Once: true})
		if !errors.Is(err, ErrTooLarge) {
			t.Error(err)
		}
		s.publishOnce("b")
		p.expect(`[16,1,…"b"]`)
	})
}

func TestPlannedMoveFlushesBeforePublishing(t *testing.T) {
	const flush = `[48,#,{},"kleeblatt.session.flush"]`
	for name, end := range map[string]func(p *mockNode, request int){
		"result":      func(p *mockNode, request int) { p.send(`[50,%d,{}]`, request) },
		"older node":  func(p *mockNode, request int) { p.refuse(48, request, wamp.ErrNoSuchProcedure) },
		"crash":       func(p *mockNode, _ int) { p.conn.Close() },
		"no response": func(*mockNode, int) {},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, Config{MoveOnDrain: true}, newRouter, func(s *scene, p *mockNode) {
				a := s.publishOnce("a")
				first := p.expect(`[16,…"a"]`)
				next := p.drain(newRouter)
				request := p.expect(flush)
				s.publishOnce("b")
				plain := s.publish(s.Context(), "c", PublishOptions{})
				p.send(`[17,%d,1,{"x_receipt":"r1"}]`, first)
				s.succeeds(a)
				p.idle()
				next.idle()
				end(p, request)
				next.acknowledge(next.expect(`[16,#,{"acknowledge":true,"x_once":["$stream",2],"x_after":"r1"},"b"]`))
				next.expect(`[16,#,{},"c"]`)
				s.succeeds(plain)
			})
		})
	}
}

// A field that hasOnlyAcknowledgeOrOnce overlooks would never be sent.
func TestEveryPublishOptionDiffersFromTheDefault(t *testing.T) {
	var o PublishOptions
	for _, options := range []any{&o, &o.Eligible, &o.Exclude} {
		for field, value := range reflect.ValueOf(options).Elem().Fields() {
			switch field.Name {
			case "Acknowledge", "Once", "NoWait", "RawOptions", "Eligible", "Exclude":
				continue
			}
			switch value.Kind() {
			case reflect.Bool:
				value.SetBool(true)
			case reflect.Slice:
				value.Set(reflect.MakeSlice(field.Type, 0, 0))
			case reflect.Map:
				value.Set(reflect.ValueOf(map[string]any{"x_a": 1}))
			default:
				value.SetInt(1)
			}
			if o.hasOnlyAcknowledgeOrOnce() {
				t.Errorf("hasOnlyAcknowledgeOrOnce ignores %s", field.Name)
			}
			value.SetZero()
		}
	}
}

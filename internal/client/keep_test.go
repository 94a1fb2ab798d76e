package client

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"kleeblatt/internal/wamp"
)

const (
	positionID = 98 // subscription of the position topic

	subscribePositions = `[32,#,{"x_keep":true},"kleeblatt.session.on_position"]`
	subscribeT         = `[32,#,{"x_keep":true},"t"]`
	subscribeU         = `[32,#,{"x_keep":true},"u"]`

	// the first SUBSCRIBE of a handler
	subscribeNewT = `[32,#,{"x_keep":true,"x_early":true},"t"]`
	subscribeNewU = `[32,#,{"x_keep":true,"x_early":true},"u"]`
)

func resumeCall(arguments string) string {
	return `[48,#,{},"kleeblatt.session.resume",` + arguments + `]`
}

func (n *mockNode) position(position, gaps string) {
	n.send(`[36,%d,1,{},[%q,[%s]]]`, positionID, position, gaps)
}

func (n *mockNode) resumed(request, replayed int, pending bool) {
	n.send(`[50,%d,{},[{"replayed":%d,"complete":true,"pending":%v}]]`, request, replayed, pending)
}

func gap(reason string, subscription int) string {
	return fmt.Sprintf(`{"reason":%q,"subscriptions":[%d],"node":"n2","complete":%v}`,
		reason, subscription, reason == "crashed")
}

// keepTwo subscribes to t (id 10) and u (id 11) in the first session, and leaves the client at
// position p1.
func (n *mockNode) keepTwo() (t, u *inbox) {
	n.Helper()
	t = n.listen("t", SubscribeOptions{Keep: true})
	positions := n.expect(subscribePositions)
	call := n.expect(resumeCall(`[null,[],[]]`))
	subscribe := n.expect(subscribeNewT)
	n.grant(positions, positionID)
	n.grant(subscribe, 10)
	if len(t.ready) > 0 {
		n.Fatal("Subscribe has returned before the guarantee starts")
	}
	n.resumed(call, 0, false)
	n.succeeds(t.ready)
	u = n.listen("u", SubscribeOptions{Keep: true})
	n.grant(n.expect(subscribeNewU), 11)
	n.succeeds(u.ready)
	n.position("p1", "")
	return t, u
}

// resubscribed grants the pipelined subscriptions of a later session.
func (n *mockNode) resubscribed() {
	n.Helper()
	positions := n.expect(subscribePositions)
	t := n.expect(subscribeT)
	u := n.expect(subscribeU)
	n.grant(positions, positionID)
	n.grant(t, 10)
	n.idle()
	n.grant(u, 11)
}

func TestKeepResumesAfterACrash(t *testing.T) {
	play(t, Config{NotifyInOrder: true}, newRouter, func(s *scene, p *mockNode) {
		a, b := p.keepTwo()
		p.events(10, 1)
		p.position("p2", "")
		p.events(10, 2)
		p.events(11, 2)
		p = p.crash(newRouter)
		p.resubscribed()
		p.expect(resumeCall(`["p2",[[10,2],[11,2]],[10,11]],{"was":[1]}`))
		p.events(10, 3)
		p = p.crash(newRouter) // during the replay
		p.resubscribed()
		call := p.expect(resumeCall(`["p2",[[10,2],[11,2],[10,3]],[10,11]],{"was":[1,2]}`))
		p.events(10, 4)
		p.position("p3", gap("crashed", 11))
		p.resumed(call, 1, true)
		a.has("1 2 3 4")
		b.has("2 crashed")
		want := Notice{
			Kind: Continued, URL: "pipe", PreviousURL: "pipe", Session: 3, ReplayedEventCount: 1, ReplayPending: true,
			Gaps: []Gap{{"crashed", []string{"u"}, "n2", true}},
		}
		if n := s.notice(Continued); !reflect.DeepEqual(n, want) {
			t.Errorf("after a crash during the replay, the notice is %+v, want %+v", n, want)
		}
	})
}

func TestEventsBetweenTwoKeptHandlersAreNotReplayed(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, p *mockNode) {
		_, first := p.keepTwo()
		second := p.listen("u", SubscribeOptions{Keep: true})
		request := p.expect(subscribeNewU)
		p.succeeds(s.start(func() error { return first.sub.Unsubscribe(s.Context()) }))
		p.events(11, 1)
		p.events(10, 2)
		p.grant(request, 11)
		p.succeeds(second.ready)
		p = p.crash(newRouter)
		p.resubscribed()
		p.expect(resumeCall(`["p1",[[11,1],[10,2]],[10,11]],{"was":[1]}`))
	})
}

func TestGapWithoutAReconnect(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, p *mockNode) {
		a, b := p.keepTwo()
		p.events(10, 1)
		p.position("p2", gap("evicted", 10))
		p.events(10, 9)
		a.has("1 evicted 9")
		b.has("")
		if n := s.notice(Continued); n.PreviousURL != "" || !slices.Equal(n.TopicsWithGaps, []string{"t"}) ||
			n.Gaps[0].Reason != "evicted" {
			t.Errorf("after an eviction, the notice is %+v, want an evicted gap on t and no previous URL", n)
		}
		p.position("p3", gap("crashed", 11))
		if n := s.notice(Advisory); n.TopicsWithGaps != nil || n.Gaps[0].Node != "n2" {
			t.Errorf("after another node's crash, the advisory is %+v, want node n2 and no topics with gaps", n)
		}
	})
}

func TestGapIsReportedIfTheRestoreFails(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, p *mockNode) {
		p.keepTwo()
		p = p.crash(newRouter)
		p.resubscribed()
		p.position("p2", gap("evicted", 10))
		p.conn.Close()
		if n := s.notice(Continued); !slices.Equal(n.TopicsWithGaps, []string{"t"}) {
			t.Errorf("after the failed restore, the notice is %+v, want a gap on t", n)
		}
	})
}

func TestKeepSwitchesAtResumeInADrain(t *testing.T) {
	play(t, Config{MoveOnDrain: true}, newRouter, func(s *scene, p *mockNode) {
		a, _ := p.keepTwo()
		next := p.drain(newRouter)
		positions := next.expect(subscribePositions)
		first := next.expect(subscribeT)
		last := next.expect(subscribeU)
		next.grant(positions, positionID)
		next.grant(first, 10)
		next.grant(last, 11)
		flush := p.expect(`[48,#,{},"kleeblatt.session.flush",[],{"incoming":true}]`)
		p.events(10, 1)
		p.send(`[50,%d,{}]`, flush)
		call := next.expect(resumeCall(`["p1",[[10,1]],[10,11]],{"was":[1]}`))
		p.events(10, 2, 3, 4)
		next.events(10, 2, 3)
		p.idle()
		next.resumed(call, 2, false)
		a.has("1 2 3")
		if n := s.notice(Continued); n.Gaps != nil || n.ReplayedEventCount != 2 {
			t.Errorf("after the drain, the notice is %+v, want 2 replayed events and no gaps", n)
		}
		p.expect(`[6,…`)
	})
}

func TestDrainResumesIfTheOldNodeDoesNotFlush(t *testing.T) {
	play(t, Config{MoveOnDrain: true}, newRouter, func(_ *scene, p *mockNode) {
		p.keepTwo()
		next := p.drain(newRouter)
		positions := next.expect(subscribePositions)
		first := next.expect(subscribeT)
		last := next.expect(subscribeU)

		next.grant(positions, positionID)
		next.grant(first, 10)
		next.grant(last, 11)

		next.expect(resumeCall(`["p1",[],[10,11]],{"was":[1]}`))
	})
}

func TestRefusedPositionIsAGap(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, p *mockNode) {
		a, _ := p.keepTwo()
		p = p.crash(newRouter)
		p.resubscribed()
		p.refuse(48, p.expect(resumeCall(`["p1",…`)), wamp.ErrInvalidArgument)
		p.resumed(p.expect(resumeCall(`[null,[],[]],{"was":[1]}`)), 0, false)
		p.events(10, 5)
		a.has("not_resumed 5")
		if n := s.notice(Continued); !slices.Equal(n.TopicsWithGaps, []string{"t", "u"}) || len(n.Gaps) != 1 {
			t.Errorf("after the position was refused, the notice is %+v, want one gap for t and u", n)
		}
	})
}

func TestKeptSubscriptionIsRefusedAtAReconnect(t *testing.T) {
	// refused leaves t granted and returns the request of u.
	refused := func(p *mockNode) (*mockNode, int) {
		p = p.crash(newRouter)
		p.grant(p.expect(subscribePositions), positionID)
		p.grant(p.expect(subscribeT), 10)
		return p, p.expect(subscribeU)
	}
	t.Run("briefly", func(t *testing.T) {
		play(t, Config{}, newRouter, func(s *scene, p *mockNode) {
			p.keepTwo()
			p, request := refused(p)
			p.refuse(32, request, wamp.ErrAuthorizationFailed)
			p.grant(p.expect(subscribeU), 11)
			p.resumed(p.expect(resumeCall(`["p1",[],[10,11]]…`)), 0, false)
			if n := s.notice(Continued); n.Gaps != nil {
				t.Errorf("after a brief refusal, the notice is %+v, want no gaps", n)
			}
		})
	})
	t.Run("for long", func(t *testing.T) {
		play(t, Config{}, newRouter, func(s *scene, p *mockNode) {
			_, b := p.keepTwo()
			p, request := refused(p)
			p.refuse(32, request, wamp.ErrAuthorizationFailed)
			request = p.expect(subscribeU)
			p.resumed(p.expect(resumeCall(`["p1",[],[10]]…`)), 0, false)
			if n := s.notice(Continued); !slices.Equal(n.TopicsWithGaps, []string{"u"}) {
				t.Errorf("after a long refusal, the notice is %+v, want a gap on u", n)
			}
			p.grant(request, 11)
			p.events(11, 7)
			b.has("not_resumed not_resumed 7")
		})
	})
	t.Run("for good", func(t *testing.T) {
		play(t, Config{}, newRouter, func(s *scene, p *mockNode) {
			p.keepTwo()
			p, request := refused(p)
			p.refuse(32, request, wamp.ErrNotAuthorized)
			p.resumed(p.expect(resumeCall(`["p1",[],[10]]…`)), 0, false)
			if revoked, n := s.notice(Revoked),
				s.notice(Continued); revoked.Name != "u" || !slices.Equal(n.TopicsWithGaps, []string{"u"}) {
				t.Errorf("after a final refusal, the notices are %+v and %+v, want u revoked and a gap on u",
					revoked, n)
			}
		})
	})
}

func TestKeepWorksIfResumeIsDenied(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, p *mockNode) {
		in := s.listen("t", SubscribeOptions{Keep: true})
		p.grant(p.expect(subscribePositions), positionID)
		p.refuse(48, p.expect(resumeCall(`[null,[],[]]`)), wamp.ErrNotAuthorized)
		p.grant(p.expect(subscribeNewT), 10)
		p.send(`[35,%v]`, p.expect(`[34,#,98]`))
		s.succeeds(in.ready)
		p.events(10, 1)
		in.has("1")
	})
}

func TestResumeDoesNotRequestTheRetainedEventAgain(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, p *mockNode) {
		in := s.listen("t", SubscribeOptions{Keep: true, GetRetained: true})
		p.grant(p.expect(subscribePositions), positionID)
		p.resumed(p.expect(resumeCall(`[null,[],[]]`)), 0, false)
		p.grant(p.expect(`[32,#,{"get_retained":true,"x_corrections":true,"x_keep":true,"x_early":true},"t"]`), 10)
		p.position("p1", "")
		p.send(`[36,10,1,{"retained":true}]`)
		in.has("r1")
		p = p.crash(newRouter)
		p.grant(p.expect(subscribePositions), positionID)
		p.grant(p.expect(`[32,#,{"x_corrections":true,"x_keep":true},"t"]`), 10)
		p.expect(resumeCall(`["p1",[],[10]]…`))
	})
}

// TestNoticesInOrder: with InOrder a notice follows the events that came before it, and its
// callback may call the client.
func TestNoticesInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{NotifyInOrder: true}
		s := newScene(t, &cfg)
		var a *inbox
		cfg.Notify = func(n Notice) {
			if n.Kind == Continued {
				_, err := s.c.Call(t.Context(), "state", Payload{}, &CallOptions{Timeout: time.Second})
				a.got <- fmt.Sprint("reloaded:", err)
			}
		}
		ready := s.start(func() (err error) {
			s.c, err = Dial(t.Context(), cfg)
			return err
		})
		p := s.accept(newRouter, false)
		s.succeeds(ready)
		defer s.c.Close()
		a, _ = p.keepTwo()
		p = p.crash(newRouter)
		p.resubscribed()
		p.events(10, 1)
		p.resumed(p.expect(resumeCall(`…`)), 1, false)
		p.events(10, 2)
		p.send(`[50,%d,{}]`, p.expect(`[48,…"state"]`))
		a.has("1 reloaded:<nil> 2")
	})
}

package client

import (
	"fmt"
	"slices"
	"testing"

	"kleeblatt/internal/wamp"
)

func wants(t *testing.T, got chan uint64, publications ...uint64) {
	t.Helper()
	for i, want := range publications {
		select {
		case p := <-got:
			if p != want {
				t.Fatalf("event %d was publication %d, want %d", i, p, want)
			}
		case <-patient(t).Done():
			t.Fatalf("publication %d did not come", want)
		}
	}
}

// drains accepts the client's subscription to the drain topic.
func (l *line) drains() {
	l.t.Helper()
	l.expect(`[32,1,{},"kleeblatt.node.on_drain"]`)
	l.sendf(`[33,1,99]`)
}

// TestDrainWithoutResume checks that, on routers without x_resume, a kept topic is handed over like
// an ordinary one and reports a gap. The old session ends after its call.
func TestDrainWithoutResume(t *testing.T) {
	play(t, Config{MoveOnDrain: true}, oldRouter, func(s *scene, p *mockNode) {
		kept := s.listen("t", SubscribeOptions{Keep: true})
		p.grant(p.expect(`[32,#,{"x_keep":true},"t"]`), 10)
		called := s.start(func() error {
			_, err := s.c.Call(s.Context(), "q", Payload{}, nil)
			return err
		})
		call := p.expect(`[48,…`)
		next := p.drain(oldRouter)
		request := next.expect(`[32,#,{"x_keep":true,"x_barrier":2000},"t"]`)
		p.events(10, 1)
		p.beforePong <- `[36,10,2,{}]`
		p.beforePong <- `[36,10,3,{}]`
		next.conn.Write(appendRawSocketFrame(appendRawSocketFrame(nil, rawMessageFrame,
			fmt.Appendf(nil, `[33,%d,10]`, request)), rawMessageFrame, []byte(`[36,10,3,{}]`)))
		next.events(10, 4)
		p.events(10, 4, 5)
		kept.has("1 not_resumed 2 3 4")
		if n := s.notice(Continued); !slices.Equal(n.TopicsWithGaps, []string{"t"}) {
			t.Errorf("after a drain without resume, the notice is %+v, want a gap on t", n)
		}
		p.idle()
		p.send(`[50,%d,{}]`, call)
		s.succeeds(called)
		p.expect(`[6,…`)
	})
}

// TestDrainOrdersOrdinaryEvents checks that the old node's earlier events are delivered before the
// new node's, also on a topic that is not kept.
func TestDrainOrdersOrdinaryEvents(t *testing.T) {
	a := newFake(t)
	b := newFake(t)
	tale(t, func() {
		l := a.welcome()
		l.drains()
		l.expect(`[32,2,{},"t"]`)
		l.sendf(`[33,2,10]`)
		l.sendf(`[36,99,77,{},["n1",0]]`)
		next := b.welcome()
		next.drains()
		pings := 0
		l.pinged = func() {
			pings++
			if pings == 2 {
				l.sendf(`[36,10,1,{}]`)
			}
		}
		left := make(chan struct{})
		go func() {
			defer close(left)
			l.bye()
		}()
		next.expect(`[32,2,{"x_barrier":2000},"t"]`)
		next.sendf(`[33,2,10]`)
		next.sendf(`[36,10,2,{}]`)
		<-left
		next.bye()
	})
	c, notices := dial(t, Config{MoveOnDrain: true}, a, b)
	got := make(chan uint64, 10)
	if _, err := c.Subscribe(patient(t), "t", wamp.Exact, func(e Event) { got <- e.Publication }); err != nil {
		t.Fatal(err)
	}
	wants(t, got, 1, 2)
	until(t, notices, Continued)
}

// TestDrainAnonymous checks that the old session unregisters its procedure, because an ordinary
// REGISTER cannot take it over. The only URL then leads to another node, as with a load balancer.
func TestDrainAnonymous(t *testing.T) {
	f := newFake(t)
	left := make(chan struct{})
	tale(t, func() {
		l := f.welcome()
		l.drains()
		l.expect(`[64,2,{"x_owner":`)
		l.sendf(`[65,2,12]`)
		l.sendf(`[36,99,77,{},["n1",0]]`)
		next := f.welcome()
		next.drains()
		given := make(chan struct{})
		go func() {
			defer close(given)
			l.expect(`[66,3,12]`)
			l.sendf(`[67,3]`)
		}()
		next.expect(`[64,2,{"force_reregister":true,`)
		next.sendf(`[8,64,2,{},"wamp.error.procedure_already_exists"]`)
		<-given
		next.expect(`[64,3,{"force_reregister":true,`)
		next.sendf(`[65,3,12]`)
		l.expect(`[66,4,12]`)
		l.sendf(`[8,66,4,{},"wamp.error.no_such_registration"]`)
		l.bye()
		close(left)
		next.bye()
	})
	c, notices := dial(t, Config{MoveOnDrain: true}, f)
	if _, err := c.Register(patient(t), "p", nil, nil); err != nil {
		t.Fatal(err)
	}
	for _, kind := range []NoticeKind{Registered, Registered, Continued} {
		until(t, notices, kind)
	}
	select {
	case <-left:
	case <-patient(t).Done():
		t.Error("the old session has not sent GOODBYE")
	}
}

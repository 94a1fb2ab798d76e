package client

import "testing"

const lastCall = `[48,#,{},"kleeblatt.session.last",[10,5]]`

func (n *mockNode) past(request int, details string) {
	n.send(
		`[50,%d,%s,[{"subscription":10,"publication":1,"details":{},"args":[1]},{"subscription":10,"publication":2,"details":{},"args":[2]}]]`,
		request,
		details,
	)
}

func TestLastIsFetchedUntilItSucceedsOnce(t *testing.T) {
	const subscribe = `[32,#,{},"t"]`
	play(t, Config{NotifyInOrder: true}, newRouter, func(s *scene, p *mockNode) {
		in := p.listen("t", SubscribeOptions{MaxHistoryEvents: 5})
		p.grant(p.expect(subscribe), 10)
		p.expect(lastCall)
		p.events(10, 1)
		p = p.crash(newRouter)
		p.grant(p.expect(subscribe), 10)
		p.refuse(48, p.expect(lastCall), "wamp.error.unavailable")
		call := p.expect(lastCall)
		p.events(10, 2)
		in.has("")
		if len(in.ready) > 0 {
			t.Fatal("Subscribe has returned before the past")
		}
		p.past(call, `{"complete":false}`)
		p.events(10, 3)
		p.succeeds(in.ready)
		p = p.crash(newRouter)
		p.grant(p.expect(subscribe), 10)
		p.idle()
		p.events(10, 4)
		in.has("unreachable 1 2 3 4")
	})
}

func TestLastReportsEvictedAndOlderEvents(t *testing.T) {
	play(t, Config{NotifyInOrder: true}, newRouter, func(s *scene, p *mockNode) {
		in := p.listen("t", SubscribeOptions{MaxHistoryEvents: 5})
		p.grant(p.expect(`[32,#,{},"t"]`), 10)
		p.past(p.expect(lastCall), `{"complete":false,"reason":"evicted","more":true}`)
		p.succeeds(in.ready)
		in.has("evicted 1 2")
		if !in.sub.HasOlderEvents() {
			t.Error("the older events are not reported")
		}
	})
}

func TestLastForASecondHandlerOfAKeptTopic(t *testing.T) {
	play(t, Config{NotifyInOrder: true, MoveOnDrain: true}, newRouter, func(s *scene, p *mockNode) {
		first, _ := p.keepTwo()
		second := p.listen("t", SubscribeOptions{MaxHistoryEvents: 5, Keep: true})
		p.grant(p.expect(subscribeNewT), 10)
		call := p.expect(lastCall)
		p.events(10, 2)
		p.past(call, `{}`)
		p.events(10, 3)
		p.succeeds(second.ready)
		first.has("2 3")
		second.has("1 2 3")
	})
}

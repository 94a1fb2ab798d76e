package integration

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/gossip/swim"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

// Each position lists all 600 subscriptions, so the results exceed the session's allowance.
func TestPositionPrecedesResultBeyondTheAllowance(t *testing.T) {
	const roomCount = 600
	w := newWorld(t, route.TopicLimits{Events: 5}, 0, "a")
	p := w.join(w.live[0], 0, tenant)
	c := w.join(w.live[0], 1, tenant)
	p.publishOnce(room, 1)
	for i := range roomCount {
		p.publish(fmt.Sprint(room, ".", i), fmt.Sprint(i), dict{"x_once": []any{fmt.Sprint("stream", i), 1}})
	}
	w.Advance(time.Second)
	p.publishOnce(room, 2)

	c.keep()
	var requests []int
	for i := range roomCount {
		requests = append(requests, c.send(wamp.Subscribe, dict{"x_keep": true}, fmt.Sprint(room, ".", i)))
	}
	c.await(requests[roomCount-1])
	positionsBefore := c.positionCount
	for i, request := range requests {
		requests[i] = c.send(wamp.Call, dict{}, wamp.ProcedureLast, []any{c.responses[request][2], 5})
	}
	c.last(5)
	position := c.positionAtResult

	for i, request := range requests {
		expect(t, c.await(request).texts(), fmt.Sprint(i))
	}
	if n := c.positionCount - positionsBefore; n > roomCount/4 {
		t.Errorf("%d results have caused %d positions", roomCount, n)
	}

	c.position = position
	c.connect(w.live[0], 0, tenant)
	p.publishOnce(room, 1, 2, 3)
	c.keep()
	expect(t, c.got, "1", "2", "3")
}

// The clocks jump after the event was stamped, so that it looks old by every clock.
func TestFloorsTravelDespiteAWrongTimestamp(t *testing.T) {
	for _, uptime := range []time.Duration{0, 7 * time.Minute} {
		w := newWorld(t, route.TopicLimits{Events: 50}, 0)
		w.Skew = map[string]time.Duration{"a": today}
		a := w.start("a")
		w.join(a, 0, tenant).keepTopic("app.other")
		w.Advance(uptime)

		p := w.join(a, 0, tenant)
		p.publishOnce(room, 1)
		for range 7 { // a larger jump would be ignored at first
			w.Skew["a"] += 55 * time.Second
			w.Advance(time.Second)
			w.readRoom(a)
		}
		w.Skew["b"] = w.Skew["a"]

		c := w.join(w.start("b"), 0, tenant).keep()
		c.resumeDirectlyAfterLast(5, func() { p.publishOnce(room, 1, 2) }, a)
		expect(t, c.got, "1", "2")
	}
}

// The source takes a higher epoch, so it still has the reader's subscriptions but a new link.
func TestPastIsNotRepeatedByALinkThatComesUpLater(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 50}, 0, "a", "b", "c")
	replicas, others := w.roles()
	source := others[0]
	reader := replicas[0]
	w.join(reader, 0, tenant).open(false)
	p := w.join(source, 0, tenant)

	w.Hold(reader.Name(), source.Name())
	source.OnMembership(swim.Event{Kind: swim.EvGhost, Incarnation: swim.Incarnation{Epoch: 9}})
	w.Advance(100 * time.Millisecond)
	p.send(wamp.Publish, dict{}, room, []string{"1"})
	w.Advance(10 * time.Millisecond)

	w.Hold(source.Name(), replicas[1].Name()) // prevents a relayed link
	c := w.join(reader, 0, tenant).open(false)
	expect(t, c.last(5).texts(), "0", "1")

	w.Release(source.Name(), replicas[1].Name())
	w.Release(reader.Name(), source.Name())
	for _, n := range replicas {
		w.SetMember(n, source, true)
		w.SetMember(source, n, true)
	}
	w.Advance(10 * time.Second)
	p.publish(room, "2", nil)
	w.Advance(time.Second)
	expect(t, c.got, "0", "1", "2")
}

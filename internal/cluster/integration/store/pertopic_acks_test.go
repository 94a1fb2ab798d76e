package integration

import (
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
)

var five = route.TopicLimits{Events: 5}

func (c *client) sendAcknowledged(text string, options dict) int {
	options["acknowledge"] = true
	request := c.send(wamp.Publish, options, room, []string{text})
	c.w.Run()
	return request
}

func (c *client) expectAcknowledged(request int, want bool) {
	c.w.T.Helper()
	if got := c.responses[request].is(wamp.Published); got != want {
		c.w.T.Fatalf("request %d is acknowledged: %v, want %v", request, got, want)
	}
}

func TestPublishedWaitsForAPeer(t *testing.T) {
	for worker := range 2 {
		w := newWorld(t, five, 0, "a", "b")
		p := w.join(w.live[0], worker, tenant)
		w.Hold("a", "b")
		original := p.sendAcknowledged("1", dict{"x_once": []any{"stream", 1}})
		other := w.join(w.live[0], worker, tenant)
		retry := other.sendAcknowledged("1", dict{"x_once": []any{"stream", 1}})
		w.join(w.live[0], worker, tenant).publish("app.no.history", "1", nil)
		w.Advance(500 * time.Millisecond)
		p.expectAcknowledged(original, false)
		other.expectAcknowledged(retry, false)
		w.Release("a", "b")
		w.Run()
		p.expectAcknowledged(original, true)
		other.expectAcknowledged(retry, true)
		w.kill(w.live[0])
		w.Advance(time.Second)
		w.expectWhole("1")
	}
}

func TestEarlierPushDoesNotConfirmALaterEvent(t *testing.T) {
	w := newWorld(t, five, 0, "a", "b")
	p := w.join(w.live[0], 0, tenant)
	w.Hold("b", "a")
	first := p.sendAcknowledged("1", dict{})
	w.Hold("a", "b")
	second := p.sendAcknowledged("2", dict{})
	w.Release("b", "a")
	w.Run()
	p.expectAcknowledged(first, true)
	p.expectAcknowledged(second, false)
}

func TestSilentReplicaIsReplacedByTheNextPeer(t *testing.T) {
	w := newWorld(t, five, 0, "a", "b", "c")
	replicas, others := w.roles()
	p := w.join(replicas[0], 0, tenant)
	w.Isolated[replicas[1].Name()] = true
	request := p.sendAcknowledged("1", dict{})
	w.Advance(240 * time.Millisecond)
	p.expectAcknowledged(request, false)
	w.Advance(60 * time.Millisecond)
	p.expectAcknowledged(request, true)

	w.kill(replicas[0])
	w.Isolated[replicas[1].Name()] = false
	w.Advance(2 * simtest.IdleDetection)
	expect(t, w.readRoom(others[0]).texts(), "0", "1")
}

func TestNodeWithoutAReachablePeerAcknowledgesAlone(t *testing.T) {
	w := newWorld(t, five, 0, "a", "b")
	p := w.join(w.live[0], 0, tenant)
	w.Isolated["b"] = true
	first := p.sendAcknowledged("1", dict{})
	w.Advance(2 * time.Second)
	p.expectAcknowledged(first, true)
	p.expectAcknowledged(p.sendAcknowledged("2", dict{}), true)

	w.Isolated["b"] = false
	w.Advance(2 * simtest.IdleDetection)
	w.kill(w.live[0])
	w.Advance(time.Second)
	w.expectWhole("1", "2")
}

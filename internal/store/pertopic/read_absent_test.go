package pertopic_test

import (
	"testing"
	"time"

	"kleeblatt/internal/router/route"
	"kleeblatt/internal/wamp"
)

// The replica of a lost node has no events from before the topic was kept, so last must not leave them to a replay.
func TestLastOfAKeptSubscriptionHasTheEventsOfALostNode(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 10, Bytes: 1 << 20}, 0, "a", "b", "c")
	lost, reader := w.live[0], w.live[1]
	w.join(w.live[2], 0, tenant).subscribe("other", dict{"x_keep": true})
	w.join(lost, 0, tenant).publish("other", "kept", nil)
	w.publishVia(lost, "1", "2")
	w.SetPartitioned(lost, true)
	w.Latency = 20 * time.Millisecond
	c := w.join(reader, 0, tenant).keep()
	w.Advance(40 * time.Second)
	c.subscribe("third", dict{"x_keep": true})
	for delay := range 8 { // the result has to arrive between two responses of the replica
		c.subscribe(room, dict{"x_keep": true})
		c.await(c.send(wamp.Unsubscribe, c.subscription))
		w.Advance(10 * time.Second)
		c.subscribe(room, dict{"x_keep": true})
		w.Advance(time.Duration(delay) * 10 * time.Millisecond)
		expect(t, c.last(10).texts(), "1", "2")
	}
}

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
	for range 50 {
		c := w.join(reader, 0, tenant).keep()
		expect(t, c.last(10).texts(), "1", "2")
		c.Disconnect()
		w.Advance(time.Second)
	}
}

// The link to a restarted node is up a round trip before its tables arrive.
func TestReadWaitsForANodeThatRejoinsAfterAGracefulStop(t *testing.T) {
	w := newDurableWorld(t, route.TopicLimits{Events: 10, Bytes: 1 << 20}, "a", "b", "c")
	c := w.join(w.live[0], 0, tenant).subscribe(room, dict{})
	w.join(w.live[2], 0, tenant).subscribe(room, dict{})
	w.stop(w.live[2])
	w.Advance(time.Second)
	w.Latency = 20 * time.Millisecond
	w.boot("c")
	var calls []int
	for range 40 {
		calls = append(calls, c.send(wamp.Call, dict{}, wamp.ProcedureGetEvents, []any{c.subscription}))
		w.Advance(10 * time.Millisecond)
	}
	for i, call := range calls {
		if m := c.await(call); !m.complete() {
			t.Fatalf("read %d returns %v", i, m)
		}
	}
}

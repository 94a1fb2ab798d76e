package pertopic_test

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/router/route"
	"kleeblatt/internal/wamp"
)

// The replica of a lost node has no events from before the topic was kept, so last must not leave them to a replay.
func TestLastOfAKeptSubscriptionHasTheEventsOfALostNode(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 10, Bytes: 1 << 20}, 0, "a", "b", "c")
	replicas, others := w.roles()
	lost, reader, silent := replicas[0], replicas[1], others[0]
	c := w.join(reader, 0, tenant).keepTopic("other")
	w.publishVia(lost, "1", "2")
	w.Isolated[silent.Name()] = true // the session waits for this node's replica of the replay buffer
	w.kill(lost)
	w.declareDead(lost)
	expect(t, c.subscribe(room, dict{"x_keep": true}).last(10).texts(), "0", "1", "2")
}

func TestReadIsIncompleteIfTheOnlyPeerFellSilentBeforeTheFirstLink(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 10, Bytes: 1 << 20}, 0, "a")
	w.publishVia(w.live[0], "1")
	w.Isolated["a"] = true
	b := w.start("b")
	w.SetMember(b, w.live[0], false)
	w.Advance(15 * time.Second)
	if m := w.readRoom(b); m.complete() {
		t.Errorf("the read returns %v without a notice", m)
	}
	w.forget(b, "a")
	if m := w.readRoom(b); !m.complete() {
		t.Errorf("after forget, the read returns %v", m)
	}
}

// A periodic comparison repairs the events that are still in flight. That must not count as progress of the start.
func TestNodeBecomesReadyDespiteAMemberThatItCannotReach(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 10, Bytes: 1 << 20}, 0, "a", "b", "c")
	publisher := w.join(w.live[2], 0, tenant)
	w.cutOff(w.live[0])
	publisher.publish(room, "1", nil)
	w.Advance(5 * time.Second) // the first comparison falls within the join timeout
	d := w.start("d")
	for range 90 {
		w.Hold("c", "d") // b gets the events first
		for i := range 20 {
			publisher.send(wamp.Publish, dict{}, fmt.Sprint("app.room.", i), []string{"1"})
		}
		w.Advance(450 * time.Millisecond)
		w.Release("c", "d")
	}
	if r := d.Readiness(); !r.Ready {
		t.Errorf("the node is not ready: %s", r.Reason)
	}
}

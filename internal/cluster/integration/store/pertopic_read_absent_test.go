package integration

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/gossip/swim"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

// The replica of a lost node has no events from before the topic was kept, so last must not leave
// them to a replay.
func TestLastOfAKeptSubscriptionHasTheEventsOfALostNode(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 10, Bytes: 1 << 20}, 0, "a", "b", "c")
	replicas, others := w.roles()
	lost := replicas[0]
	reader := replicas[1]
	silent := others[0]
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

// A periodic comparison repairs the events that are still in flight. That must not count as
// progress of the start.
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

func TestFinishedHandoverDoesNotProlongTheWaitForAMember(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 10, Bytes: 1 << 20}, 0, "a", "b", "c")
	publisher := w.join(w.live[2], 0, tenant)
	for i := range 20 {
		publisher.publish(fmt.Sprint("app.room.", i), "1", nil)
	}

	w.cutOff(w.live[0])
	w.Latency = 400 * time.Millisecond // the histories arrive a few round trips after the tables
	d := w.boot("d")
	for range (swim.AloneAfter + 3*time.Second) / (100 * time.Millisecond) {
		w.Advance(100 * time.Millisecond)
	}

	if r := d.Readiness(); !r.Ready || stats(d).Topics == 0 {
		t.Errorf("the node has %d topics, and reports %+v", stats(d).Topics, r)
	}
}

// The node's handover, its exit, its return and its new entry on the roll each change the roll
// during another attempt.
func TestReadsHaveNoNoticeWhileADistantNodeRestarts(t *testing.T) {
	t.Parallel()
	for restarted := range 3 {
		w := newDurableWorld(t, route.TopicLimits{Events: 10, Bytes: 1 << 20}, "a", "b", "c")
		n := w.live[restarted]
		reader := w.live[(restarted+1)%3]
		w.publishVia(n, "1")
		c := w.join(reader, 0, tenant).subscribe(room, dict{})
		w.Latency = 200 * time.Millisecond
		var calls []int
		read := func() {
			calls = append(calls, c.send(wamp.Call, dict{}, wamp.ProcedureGetEvents, []any{c.subscription}))
			w.Advance(100 * time.Millisecond)
		}
		n.Leave(0)
		read()
		n.Drain()
		read()
		n.Retire()
		w.until("the node has retired", func() bool {
			read()
			return n.Retired()
		})
		w.kill(n)
		w.boot(n.Name())
		for range 30 {
			read()
		}
		for i, call := range calls {
			if m := c.await(call); !m.is(wamp.Result) || !m.complete() || len(m.texts()) != 1 {
				t.Fatalf("during the restart of %s, read %d returns %v", n.Name(), i, m)
			}
		}
	}
}

func TestReadHasNoNoticeIfEachOfThreeAttemptsMeetsANewNode(t *testing.T) {
	t.Parallel()
	w := newWorld(t, route.TopicLimits{Events: 10, Bytes: 1 << 20}, 0, "a", "b")
	w.publishVia(w.live[0], "1")
	c := w.join(w.live[0], 0, tenant).subscribe(room, dict{})
	call := c.send(wamp.Call, dict{}, wamp.ProcedureGetEvents, []any{c.subscription})
	for _, name := range []string{"c", "d", "e"} {
		w.Hold("b", "a")
		w.Advance(100 * time.Millisecond)
		w.boot(name)
		w.Advance(600 * time.Millisecond)
		w.Release("b", "a")
		w.Run()
	}
	if m := c.await(call); !m.is(wamp.Result) || !m.complete() || len(m.texts()) != 1 {
		t.Fatalf("after three nodes joined, the read returned %v, want a complete RESULT with one event", m)
	}
}

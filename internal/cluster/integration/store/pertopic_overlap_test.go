package integration

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode/simtest"
)

// These tests overlap two operations, such as a start and a shutdown.

func (w *world) introduce(a, b *simtest.Node) {
	w.SetMember(a, b, true)
	w.SetMember(b, a, true)
	w.Advance(time.Second)
}

// The sender takes itself for the second keeper, and the receiver takes a node that the sender has
// not met.
func TestBothReplicasGetALogFromNodesThatKnewDifferentPeers(t *testing.T) {
	limits := route.TopicLimits{Events: 5}
	replicas, others := newWorld(t, limits, 0, "a", "b", "c", "d").roles()
	for i := range others {
		w := newWorld(t, limits, 0)
		for _, n := range append(replicas, others...) {
			w.live = append(w.live, w.Start(n.Name(), 2))
		}
		first := w.live[0]
		second := w.live[1]
		sender := w.live[2+i]
		receiver := w.live[3-i]
		w.introduce(first, second)
		w.introduce(receiver, second)
		w.introduce(receiver, sender)
		w.publishVia(sender, "1")
		w.introduce(first, sender)
		w.introduce(first, receiver)
		if stats(first).Topics != 1 || stats(second).Topics != 1 {
			t.Fatalf("the keepers have %d and %d logs", stats(first).Topics, stats(second).Topics)
		}
	}
}

func TestNodesThatLeaveTogetherHandOverToANewOne(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 5}, 0, "a", "b")
	a := w.live[0]
	b := w.live[1]
	w.publishVia(a, "1")
	w.Latency = time.Millisecond
	a.Leave(0)
	b.Leave(0)
	w.Advance(100 * time.Millisecond)
	w.start("c")
	w.stop(a)
	w.stop(b)
	w.expectWhole("1")
}

func TestPeerThatAppearsAfterTheHandoverDoesNotMissTheNode(t *testing.T) {
	w := newDurableWorld(t, route.TopicLimits{Events: 5}, "a", "b")
	a := w.live[0]
	w.publishVia(a, "1")
	a.Leave(0)
	a.Drain()
	w.Advance(100 * time.Millisecond)
	w.Hold("b", "a") // so that a waits for the confirmation of its entry
	a.Retire()
	w.Run()
	w.Latency = 10 * time.Millisecond
	w.boot("c")
	w.until("a has reached c", func() bool {
		c, _ := a.PeerView("c")
		return c.State == gossip.Reachable
	})
	w.Hold("c", "a")
	w.Advance(2 * time.Second)
	w.kill(a)
	w.declareDead(a)
	w.expectWhole("1")
}

func TestRetryIsRecognizedAfterARollingRestartWithDisks(t *testing.T) {
	w := newDurableWorld(t, route.TopicLimits{Events: 2}, "a", "b")
	publish := func(n int) {
		c := w.join(w.live[0], 0, tenant)
		defer c.Disconnect()
		c.publish(room, fmt.Sprint(n), dict{"x_once": []any{"stream", n}})
	}
	for n := 1; n <= 3; n++ {
		publish(n)
	}
	for range 2 {
		n := w.live[0]
		w.stop(n)
		w.start(n.Name())
	}
	publish(1)
	w.expectWhole("2", "3")
}

// The peer may have got a confirmation already, and would not send the log again.
func TestNodeWithWrongClockPreservesItsCopyWhileAPeerConnects(t *testing.T) {
	w := newDurableWorld(t, route.TopicLimits{Events: 5, MaxAge: 24 * time.Hour})
	w.Skew = map[string]time.Duration{"a": today, "b": today}
	a := w.start("a")
	b := w.start("b")
	w.publishVia(a, "1")
	w.stop(a)
	w.live = nil
	w.Skew["a"] += 48 * time.Hour
	a = w.start("a")
	w.Latency = 10 * time.Millisecond
	w.SetMember(a, b, true)
	w.SetMember(b, a, true)
	for range 3000 {
		w.Advance(time.Millisecond)
		if stats(a).Topics != 1 {
			t.Fatal("the log has expired")
		}
	}
}

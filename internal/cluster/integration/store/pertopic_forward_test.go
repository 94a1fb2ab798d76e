package integration

import (
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/cluster"
	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
)

var two = route.TopicLimits{Events: 2}

// The old node has met only a node that is not a replica, so its handover is forwarded.
func TestRetryIsRecognizedAfterAForwardedHandover(t *testing.T) {
	replicas, others := newWorld(t, two, 0, "a", "b", "c", "d").roles()
	w := newWorld(t, two, 0, others[0].Name())
	old := w.live[0]
	w.burst(old, 1)
	w.publishVia(old, "x", "y")

	w.live = nil
	forwarder := w.start(others[1].Name())
	for _, n := range replicas {
		w.start(n.Name())
	}
	w.SetMember(old, forwarder, true)
	w.SetMember(forwarder, old, true)
	w.Advance(time.Second)
	w.stop(old)
	w.Advance(time.Second)

	w.burst(w.live[1], 1)
	w.expectWhole("x", "y")
}

func TestRetryIsRecognizedIfAReplicaHasTrimmedTheOriginalBeforeItsPush(t *testing.T) {
	replicas, _ := newWorld(t, two, 0, "a", "b", "c").roles()
	w := newWorld(t, two, 0, replicas[0].Name(), replicas[1].Name())
	first := w.live[0]
	p := w.join(first, 0, tenant)
	p.send(wamp.Publish, once(1), room, []string{"1"})
	p.send(wamp.Publish, dict{}, room, []string{"x"})
	p.await(p.sendAcknowledged("y", dict{}))
	w.kill(first)
	w.declareDead(first)

	w.burst(w.live[0], 1)
	w.expectWhole("x", "y")
}

func TestPeerThatLeavesAfterTheHandoverDoesNotUndoIt(t *testing.T) {
	w := newWorld(t, five, 0, "a", "b", "c")
	replicas, others := w.roles()
	leaving := replicas[0]
	successor := replicas[1]
	other := others[0]
	for _, n := range []*simtest.Node{leaving, other} {
		n.Leave(0)
		n.Drain()
	}
	w.Advance(time.Second)

	w.Hold(successor.Name(), leaving.Name())
	leaving.Retire()
	w.stop(other)
	w.Advance(2 * time.Second)
	if err := leaving.Cluster().HandoverError(); err != nil {
		t.Error(err)
	}
	w.kill(leaving)
	expect(t, w.readRoom(successor).texts(), "0")
}

// The successor has confirmed the events and passes them on, so it does not matter that the next
// one is too slow.
func TestSuccessorThatLeavesTooDoesNotUndoTheHandover(t *testing.T) {
	w := newWorld(t, five, 0, "a", "b", "c", "d")
	replicas, others := w.roles()
	leaving := replicas[0]
	leaving.Leave(0)
	leaving.Drain()
	w.Advance(time.Second)

	successors := slices.DeleteFunc(w.holders(), func(n *simtest.Node) bool { return n == leaving })
	last := others[slices.IndexFunc(others, func(n *simtest.Node) bool { return !slices.Contains(successors, n) })]
	w.Latency = 300 * time.Millisecond
	leaving.Retire()
	for _, n := range successors {
		n.Leave(0)
	}
	w.Advance(2 * time.Second)
	if err := leaving.Cluster().HandoverError(); err != nil {
		t.Error(err)
	}
	w.kill(leaving)
	w.Advance(3 * time.Second)
	for _, n := range successors {
		w.stop(n)
	}
	expect(t, w.readRoom(last).texts(), "0")
}

// SWIM still reports the peer as alive, but its link is down.
func TestLeavingNodeWaitsForTheLinkToItsOnlyPeer(t *testing.T) {
	for _, linkReturns := range []bool{true, false} {
		w := newWorld(t, five, 0, "a", "b")
		leaving := w.live[0]
		w.Isolated["a"] = true
		w.Advance(simtest.IdleDetection + time.Minute)
		w.publishVia(leaving, "1")

		hasFinished := false
		leaving.SetLeaving()
		leaving.Later(0, func() { leaving.Cluster().Leave(cluster.HandoverTimeout, func() { hasFinished = true }) })
		w.Advance(time.Second)
		if hasFinished {
			t.Fatal("the node does not wait")
		}
		w.Isolated["a"] = !linkReturns
		w.until("the handover has ended", func() bool { return hasFinished })
		leaving.Drain()
		leaving.Retire()
		w.Advance(2 * time.Second)
		w.kill(leaving)

		if err := leaving.Cluster().HandoverError(); (err == nil) != linkReturns {
			t.Errorf("the link returns: %v, but the error is %v", linkReturns, err)
		}
		if linkReturns {
			w.expectWhole("1")
		}
	}
}

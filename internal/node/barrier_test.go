package node

import (
	"fmt"
	"testing"

	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// TestBarrier checks that every other node has applied the earlier changes when a barrier
// completes.
func TestBarrier(t *testing.T) {
	nodes := sharedCluster(t, 2)
	sub := join(t, nodes[0])
	for i := range 20 {
		topic := fmt.Sprint("t.barrier.", i)
		sub.subscribe(topic, wamp.Exact)
		over := make(chan [2]int, 1)
		h := nodes[0].executors[0]
		h.runAndWait(func() { h.cluster.Barrier(patience, func(acked, of int) { over <- [2]int{acked, of} }) })
		if got := <-over; got != [2]int{2, 2} {
			t.Fatalf("%d of %d nodes have the change", got[0], got[1])
		}
		for _, n := range nodes[1:] {
			if n.realms.Get("realm1").Cell.Load().Broker.Get(topics.Key{Match: wamp.Exact, Topic: topic}) == nil {
				t.Fatalf("%s does not route %s", n.name, topic)
			}
		}
	}
}

// In a realm with a barrier, a client without x_barrier can be reached from another node as soon as
// it has its response.
func TestRealmBarrier(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster of its own")
	}
	t.Parallel()
	nodes := runCluster(t, 2, "--realm", "realm1,barrier=1m")
	receiver := join(t, nodes[0])
	sender := join(t, nodes[1])
	for i := range uint64(200) {
		uri := fmt.Sprint("t.immediate.", i)
		receiver.subscribe(uri, wamp.Exact)
		sender.publish(uri, i)
		receiver.event(i)

		// The registration of a further callee is not a claim, so only the barrier delays its
		// response.
		first := join(t, nodes[0])
		first.register(uri, &codec.RegisterOptions{Invoke: wamp.Last})
		receiver.register(uri, &codec.RegisterOptions{Invoke: wamp.Last})
		sender.send(codec.AppendCall(nil, ser, sender.next(), nil, uri, number(i, 0)))
		receiver.send(codec.AppendYield(nil, ser, receiver.expect(wamp.Invocation).Request, false, number(i, 0)))
		sender.expect(wamp.Result)
		first.conn.Close()
	}
}

// A realm's barrier must not count against the limit on pending x_barrier requests.
func TestRealmBarrierRefusesNoRequest(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster of its own")
	}
	t.Parallel()
	const count = 6000 // more than the pending requests with x_barrier that a session may have
	c := join(t, runCluster(t, 2, "--realm", "realm1,barrier=1m")[0])
	for i := range count {
		c.queue(codec.AppendSubscribe(nil, ser, c.next(), fmt.Sprint("t.", i), wamp.Exact))
	}
	if err := c.write(); err != nil {
		t.Fatal(err)
	}
	for range count {
		c.expect(wamp.Subscribed)
	}
}

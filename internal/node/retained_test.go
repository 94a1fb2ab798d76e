package node

import (
	"fmt"
	"testing"

	"kleeblatt/internal/ops/metaapi"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A follower stops reading while more values are published than its send queue holds.
func TestFollowerGetsTheValueThatItsFullQueueHasDropped(t *testing.T) {
	t.Parallel()
	const values = 1000
	config := "slow_consumer: drop\nlimits: {outbox: 1MiB, pause: 10ms}\n"
	n := runCluster(t, 1, "--config", configFile(t, config))[0]
	backend := join(t, n)
	follower := join(t, n)
	follower.sendMessage(wamp.Subscribe, follower.next(), codec.Dict{{Key: "get_retained", Value: true}}, "price")
	follower.expect(wamp.Subscribed)

	retain := &codec.PublishOptions{Acknowledge: true, Retain: true}
	for value := uint64(1); value <= values; value++ {
		backend.send(codec.AppendPublish(nil, ser, backend.next(), retain, "price", number(value, 16<<10)))
		backend.expect(wamp.Published)
	}
	if stats(n).EventsDropped == 0 {
		t.Fatal("the node has dropped no event")
	}

	for last := uint64(0); last < values; {
		value := numberOf(follower.expect(wamp.Event))
		if value <= last {
			t.Fatalf("the follower gets the value %d after %d", value, last)
		}
		last = value
	}
}

// Sessions on all workers send a clear and a publication together.
func TestClearKeepsThePublicationBehindIt(t *testing.T) {
	t.Parallel()
	const workers, topics = 3, 24
	config := `
history: ["realm1,door.,match=prefix,per_topic=5"]
roles:
  anonymous:
    - {uri: door., match: prefix, allow: publish}
    - {uri: kleeblatt.history.clear, allow: call}
`
	nodes := runCluster(t, 2, "--config", configFile(t, config), "--workers", fmt.Sprint(workers))
	var services []*client
	for range workers {
		services = append(services, join(t, nodes[0]))
	}

	retain := &codec.PublishOptions{Acknowledge: true, Retain: true}
	clearAndPublish := func(c *client, procedure, topic string) {
		c.send(codec.AppendPublish(nil, ser, c.next(), retain, topic, number(1, 0)))
		c.expect(wamp.Published)

		_, args := codec.AppendPayload(nil, ser, []any{topic}, nil)
		c.queue(codec.AppendCall(nil, ser, c.next(), nil, procedure, args))
		c.send(codec.AppendPublish(nil, ser, c.next(), retain, topic, number(2, 0)))
		for range 2 {
			if m, err := c.read(); err != nil || m.Type == wamp.Error {
				t.Fatalf("%s and a publication to %s: got %+v, %v", procedure, topic, m, err)
			}
		}
	}

	for i := range topics {
		topic := fmt.Sprint("door.retained.", i)
		clearAndPublish(services[i%workers], wamp.ProcedureRetainedClear, topic)

		if _, err := (metaapi.RetainedAdmin{Realms: nodes[1].realms}).Get("realm1", topic); err != nil {
			t.Errorf("after a clear and a publication: %v", err)
		}
	}

	histories := metaapi.HistoryAdmin{
		Realms:      nodes[1].realms,
		ClusterLoop: metaapi.ClusterAdmin{RunOnClusterLoop: nodes[1].runMetaOnClusterLoop},
	}
	for i := range topics {
		topic := fmt.Sprint("door.history.", i)
		clearAndPublish(services[i%workers], wamp.ProcedureHistoryClear, topic)

		h, err := histories.Get("realm1", topic)
		if err != nil || len(h.Events) != 1 {
			t.Errorf("after a clear and a publication, the history of %s is %+v, %v; want one event", topic, h, err)
		}
	}
}

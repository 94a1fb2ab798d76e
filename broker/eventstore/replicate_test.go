package eventstore

import "testing"

// A node forwards its copy of a log while the source counts as crashed. A firewall or a duplicate
// name can make that flap.
func TestFlappingSourceCausesOneBatchAtATime(t *testing.T) {
	source := newTestNode(1, DefaultMaxBytes)
	holder := newTestNode(2, DefaultMaxBytes)
	replica := newTestNode(3, DefaultMaxBytes)
	node := func(id uint64, slot uint8) Node {
		return Node{Status: Status{ID: id, Workers: 1}, Slot: slot, Up: true}
	}
	setNodes := func(n *testNode, all ...Node) {
		n.store.SetRosterView(n.now, &RosterView{Nodes: &Nodes{All: all, Replicas: []uint64{all[1].ID}}})
		n.run(millisecond)
	}
	const eventBytes = 10_000
	deliver := func(from, to *testNode) (batchesWithEvent int) {
		for _, msg := range from.sent {
			if err := to.store.Receive(to.now, 1, msg); err != nil {
				t.Fatal(err)
			}
			if len(msg) > eventBytes {
				batchesWithEvent++
			}
		}
		from.sent = nil
		to.run(millisecond)
		return batchesWithEvent
	}
	source.publish(topic.key(), eventBytes)
	setNodes(source, node(1, 0), node(2, 1))
	deliver(source, holder)

	crashed := node(1, 2)
	crashed.Up = false
	crashed.Ended = true
	crashed.EndedAt = holder.now
	for range 10 {
		setNodes(holder, node(2, 0), node(3, 1), node(1, 2))
		setNodes(holder, node(2, 0), node(3, 1), crashed)
	}
	if n := deliver(holder, replica); n != 1 {
		t.Errorf("%d copies of the batch were in flight", n)
	}
	deliver(replica, holder)
	if deliver(holder, replica) == 0 {
		t.Error("the forwarding does not continue after the acknowledgement")
	}
}

package eventstore

import (
	"slices"
	"testing"

	"kleeblatt/internal/route/wire"
)

// testPair is two nodes between which the test passes the messages. b is the replica of a.
type testPair struct {
	t    *testing.T
	a, b *testNode
}

func newTestPair(t *testing.T) testPair {
	p := testPair{t, newTestNode(1, DefaultMaxBytes), newTestNode(2, DefaultMaxBytes)}
	p.a.setPeer(2, 0, 2)
	p.b.setPeer(1, 0)
	p.settle()
	return p
}

func (n *testNode) setPeer(id, resets uint64, replicas ...uint64) {
	v := n.store.rosterView
	peer := Node{Status: Status{ID: id, Workers: 1}, Slot: 1, Up: true, Resets: resets}
	v.Nodes = &Nodes{All: []Node{v.Nodes.All[0], peer}, Replicas: replicas, AckFrom: replicas}
	n.store.SetRosterView(n.now, &v)
	n.run(0)
}

func (n *testNode) takeSent() (sent [][]byte) {
	sent = n.sent
	n.sent = nil
	return sent
}

func (p testPair) deliver(to *testNode, messages ...[]byte) {
	for _, msg := range messages {
		if err := to.store.Receive(to.now, 1, msg); err != nil {
			p.t.Fatal(err)
		}
	}
	to.run(0)
}

func (p testPair) settle() {
	for len(p.a.sent)+len(p.b.sent) > 0 {
		p.deliver(p.b, p.a.takeSent()...)
		p.deliver(p.a, p.b.takeSent()...)
	}
}

// threeBatches returns batches of one event each, which are in flight together.
func (p testPair) threeBatches() [][]byte {
	for range 3 {
		p.a.publish(topic.key(), 100)
		p.a.run(overlapDelay)
	}
	if len(p.a.sent) != 3 {
		p.t.Fatalf("%d batches are in flight", len(p.a.sent))
	}
	return p.a.takeSent()
}

func (p testPair) replica() *publicationLog { return p.b.store.replicaLogOf(p.a.store.Source()) }

func TestAcknowledgementCoversOnlyItsOwnBatch(t *testing.T) {
	p := newTestPair(t)
	p.deliver(p.b, p.threeBatches()[0])
	p.deliver(p.a, p.b.takeSent()...)
	p.a.run(overlapDelay)
	if s := p.a.store; !s.IsReplicated(s.ownLog.latestNumber-2) || s.IsReplicated(s.ownLog.latestNumber-1) ||
		len(p.a.sent) > 0 {
		t.Errorf("wrong events count as replicated, or %d batches are repeated", len(p.a.sent))
	}
}

func TestLostBatchIsSentAgain(t *testing.T) {
	for lost := range 3 {
		p := newTestPair(t)
		p.deliver(p.b, slices.Delete(p.threeBatches(), lost, lost+1)...)
		if lost == 2 { // only the link's reset reveals it
			p.a.setPeer(2, 1, 2)
		}
		s := p.a.store
		p.deliver(p.a, p.b.takeSent()...)
		if s.IsReplicated(s.ownLog.latestNumber) {
			t.Errorf("batch %d is lost, but all events count as replicated", lost)
		}
		p.settle()
		if len(p.replica().records) != 3 || !s.IsReplicated(s.ownLog.latestNumber) || s.Stats().RejectedBatches != 1 {
			t.Errorf("batch %d is lost: the replica has %d events after %d rejections",
				lost, len(p.replica().records), s.Stats().RejectedBatches)
		}
	}
}

func TestReplicaLearnsOfLossesDespiteALostReport(t *testing.T) {
	p := newTestPair(t)
	for key := range uint64(maxExpirationsPerTick + 1) { // more than one batch reports
		l := p.a.store.ownLog
		l.evictUpTo(l.getOrCreateBuffer(key), timedPublicationNumber{p.a.store.NextPublicationNumber(), p.a.now})
	}
	p.a.publish(topic.key(), 100)
	p.a.run(overlapDelay)
	p.a.run(overlapDelay)
	p.deliver(p.b, p.a.takeSent()[1:]...)
	p.a.setPeer(2, 1, 2)
	p.settle()
	if p.replica().lostUpTo(0).number == 0 {
		t.Error("the replica considers its copy complete")
	}
}

func TestNewSenderWaitsForAllBatchesOfItsPredecessor(t *testing.T) {
	p := newTestPair(t)
	batches := p.threeBatches()
	p.a.setPeer(2, 0)
	p.a.setPeer(2, 0, 2)
	for i, batch := range batches {
		p.deliver(p.b, batch)
		p.deliver(p.a, p.b.takeSent()...)
		if (len(p.a.sent) > 0) != (i == 2) {
			t.Errorf("%d batches follow the response %d", len(p.a.sent), i)
		}
	}
}

// Many busy workers share a link with a round trip of 200 ms and 2.5 MB/s.
func TestWindowsDoNotFillASlowLink(t *testing.T) {
	const roundTrip, timePerPage = 200 * millisecond, 100 * millisecond
	var windows [32]batchWindow
	type response struct {
		window *batchWindow
		serial uint64
		at     int64
	}
	var queue []response
	var serial uint64
	var busyUntil int64
	for i := range windows { // a sender begins with an empty batch
		windows[i].add(sentBatch{}, maxPageBytes)
		windows[i].take(roundTrip, 0, maxPageBytes)
	}
	for now := second; now < minute; now += overlapDelay {
		for ; len(queue) > 0 && queue[0].at <= now; queue = queue[1:] {
			queue[0].window.take(now, queue[0].serial, maxPageBytes)
		}
		for i := range windows {
			if w := &windows[i]; !w.isFull {
				serial = serial + 1
				busyUntil = max(busyUntil, now) + timePerPage
				w.add(sentBatch{serial: serial, sentAt: now, bytes: maxPageBytes}, maxPageBytes)
				queue = append(queue, response{w, serial, busyUntil + roundTrip})
			}
		}
		if len(queue) > 2*len(windows) {
			t.Fatalf("%d workers have %d pages in flight", len(windows), len(queue))
		}
	}
}

func TestLateConfirmationDoesNotUndoAReset(t *testing.T) {
	for resets := range uint64(2) {
		p := newTestPair(t)
		var ticket wire.ConfirmationSerial
		for range 2 {
			ticket = p.b.store.RequestConfirmations(p.b.now, p.b.now+second)
			p.b.run(overlapDelay)
		}
		p.deliver(p.a, p.b.takeSent()...)
		p.b.setPeer(1, resets)
		p.deliver(p.b, p.a.takeSent()...)
		if p.b.store.SourcesConfirmed(ticket) != (resets == 0) {
			t.Errorf("wrong result after one round trip and %d resets", resets)
		}
	}
}

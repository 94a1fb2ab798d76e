package eventstore

import (
	"slices"
	"testing"

	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// newBatchingNode returns a node whose changes reach one reader per tick, and its readers.
func newBatchingNode(readers int) (n *testNode, all []*SessionReader) {
	n = newTestNode(1, DefaultMaxBytes)
	n.store.config.ReadersPerBatch = 1
	for range readers {
		all = append(all, n.resume(nil))
	}
	return n, all
}

// loseEvent publishes an event that does not reach the readers, and interrupts the source. It
// returns the event's id.
func (n *testNode) loseEvent() uint64 {
	n.publish(topic.key(), 1)
	n.store.interruptLiveDelivery(n.store.feedOf(n.store.Source()))
	return n.store.ownLog.latestNumber % wamp.MaxID
}

// arrive publishes an event and offers it to the readers. It returns the event's id.
func (n *testNode) arrive(readers []*SessionReader) uint64 {
	n.publish(topic.key(), 1)
	number := n.store.ownLog.latestNumber
	f := wire.Frame{
		Kind:   wire.Publish,
		Flags:  wire.FlagInReplayBuffer,
		ID:     number % wamp.MaxID,
		Node:   n.store.Source().Node,
		Number: number,
	}
	n.store.BeginLivePublication(n.now, 0, &f)
	for _, r := range readers {
		if r.AdmitEvent(&f, 1) {
			n.events = append(n.events, f.ID)
		}
	}
	n.store.FinishLivePublication()
	return f.ID
}

func TestSourceResumesBeforeAllReadersHaveACursor(t *testing.T) {
	for name, offered := range map[string]int{"the next event is for all readers": 5, "it is for two of them": 2} {
		n, readers := newBatchingNode(5)
		lost := n.loseEvent()
		next := n.arrive(readers[:offered])
		if len(n.events) > 0 {
			t.Errorf("%s: %d readers have skipped the lost event", name, len(n.events))
		}
		n.run(0)
		if want := slices.Repeat([]uint64{lost, next}, len(readers)); !slices.Equal(n.events, want) || len(n.gaps) > 0 {
			t.Errorf("%s: events %v and gaps %v, want %v", name, n.events, n.gaps, want)
		}
	}
}

func TestPositionOfAReaderWithoutACursorDoesNotPassWhatItMissed(t *testing.T) {
	n, readers := newBatchingNode(3)
	lost := n.loseEvent()
	next := n.arrive(nil)
	readers[2].sendPosition()
	position, err := n.store.ParsePosition(n.now, "ann", n.position)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range readers {
		r.Close()
	}
	n.resume(position)
	if want := []uint64{lost, next}; !slices.Equal(n.events, want) {
		t.Errorf("the resumed session got %v, want %v", n.events, want)
	}
}

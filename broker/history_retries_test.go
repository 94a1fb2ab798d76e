package broker

import (
	"testing"

	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route/wire"
)

// idleHost serves a store that has no readers and no replicas.
type idleHost struct{ eventstore.Host }

func (idleHost) OnProgress()  {}
func (idleHost) WakeAt(int64) {}

func TestAwaitedRetriesAreRefusedAtTheLimitUntilASubscriberLeaves(t *testing.T) {
	const entriesPerSubscription, id = 1024, 1
	self := eventstore.Node{Status: eventstore.Status{ID: 1, Workers: 1}, Up: true}
	peer := eventstore.Node{Status: eventstore.Status{ID: 2, Workers: 1}, Slot: 1, Up: true}
	store := eventstore.New(eventstore.Config{}, idleHost{})
	store.SetRosterView(1, &eventstore.RosterView{Nodes: &eventstore.Nodes{All: []eventstore.Node{self, peer}}})
	var past []wire.PublicationKey
	for sequence := uint64(1); sequence < entriesPerSubscription; sequence++ {
		store.RecordArrival(1, &wire.OnceSequencePosition{Sequence: sequence, N: 2}, peer.Slot)
		past = append(past, wire.PublicationKey{Sequence: sequence, N: 1})
	}
	unrecorded := &wire.Frame{
		Flags: wire.FlagOnceSequence | wire.FlagRecordedInHistory,
		Once:  wire.OnceSequencePosition{Sequence: entriesPerSubscription, N: 1},
	}
	store.RecordArrival(1, &unrecorded.Once, peer.Slot)
	store.SetRosterView(2, &eventstore.RosterView{Nodes: &eventstore.Nodes{All: []eventstore.Node{self}}})

	var retries awaitedRetries
	var nextSlot uint32
	expectSpaceFor := func(subscriptions int) {
		t.Helper()
		for i := range subscriptions + 1 {
			if accepted := retries.add(store, nextSlot, id, func() []wire.PublicationKey {
				return past
			}); accepted != (i < subscriptions) {
				t.Fatalf("subscription %d with space for %d: accepted is %t", i+1, subscriptions, accepted)
			}
			nextSlot++
		}
	}
	expectSpaceFor(maxAwaitedRetryEntries / entriesPerSubscription)
	if !retries.has(store, 0, id, unrecorded, store.RecordArrival(3, &unrecorded.Once, 0)) {
		t.Fatal("a full table loses an awaited retry")
	}
	retries.recordDelivery(0, id, unrecorded)
	if retries.has(store, 0, id, unrecorded, store.RecordArrival(4, &unrecorded.Once, 0)) {
		t.Fatal("a full table delivers a retry twice")
	}
	retries.remove(0, id)
	expectSpaceFor(1)
	retries.dropSession(1)
	expectSpaceFor(1)
}

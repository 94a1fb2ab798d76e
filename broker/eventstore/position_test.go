package eventstore

import (
	"slices"
	"testing"
)

// Such a room's positions accompany fewer events, so their share of the traffic does not grow.
func TestPositionBytesPerEventInALargeRoom(t *testing.T) {
	const events, limit = 10_000, 20
	c := newCrowd(t, 1)
	publish := c.writersInTurn(1000)
	before := c.store.sessionReaders.positionBytes

	for range events {
		publish()
	}

	if got := (c.store.sessionReaders.positionBytes - before) / events; got > limit {
		t.Errorf("positions take %d bytes per event, want at most %d", got, limit)
	}
}

func TestFloorsTravelBesideManySequences(t *testing.T) {
	const writers, floors = 1000, 10
	c := newCrowd(t, 2)
	for _, r := range c.readers {
		c.store.floors.RecordPast(c.now, r.subscriber(1), r, pastOfSequences(floors))
	}
	c.writers = 1 << 20 // these are not the sequences of the past
	c.chat(writers)

	for i, r := range c.readers {
		want := slices.Clone(r.floorsForPosition(maxFloorsInPosition))
		r.sendPosition()
		c.store.floors = Floors{store: c.store}
		c.reconnect(i)

		if got := c.readers[i].onceSequences.count; got != writers {
			t.Errorf("the next session of viewer %d has %d streams, want %d", i, got, writers)
		}
		got := c.readers[i].floorsForPosition(maxFloorsInPosition)
		if len(got) != floors || !slices.Equal(got, want) {
			t.Errorf("the next session of viewer %d has the floors %v, want %v", i, got, want)
		}
	}
}

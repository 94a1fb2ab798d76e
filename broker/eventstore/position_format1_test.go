package eventstore

import (
	"reflect"
	"slices"
	"testing"
)

func TestFormatsHoldTheSameData(t *testing.T) {
	c := newPartsClient(t)
	r := c.reader
	c.subscribeToMany(3)
	r.useSequence(1, func(x *onceSequenceState) {
		x.highestDeliveredSeq = 9
		r.recordSkipped(x, skippedRange{2, 3, 4})
	})
	c.store.floors.RecordPast(c.now, r.subscriber(1), r, pastOfSequences(2))
	r.receivedEvents.add(1, 2, c.now-second)
	cursor := r.newCursor(c.store.feedOf(c.store.Source()), 10)
	cursor.skipUpTo = map[uint64]uint64{1: 20}
	cursor.earlyUpTo = map[uint64]uint64{2: 30}

	r.sendPosition()
	current := c.parse()
	r.acceptsParts = false
	r.sendPosition()
	previous := c.parse()

	if !reflect.DeepEqual(current, previous) {
		t.Errorf("format 2 gives\n%+v\nand format 1 gives\n%+v", current, previous)
	}
	for name, count := range map[string]int{
		"skipped ranges": len(current.onceSequences[0].skippedRanges),
		"floors":         len(current.floors),
		"seen events":    len(current.seenEvents),
		"order markers":  len(current.orderMarkers),
		"skipUpTo":       len(current.cursors[0].skipUpTo),
		"earlyUpTo":      len(current.cursors[0].earlyUpTo),
	} {
		if count == 0 {
			t.Errorf("the position has no %s", name)
		}
	}
}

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

func TestPackedSequencesLeaveTheirSpaceToSeenEvents(t *testing.T) {
	for seen := maxSeenEntriesInPosition - 8; seen <= maxSeenEntriesInPosition; seen++ {
		c := newCrowd(t, 1)
		c.chat(1000)
		for n := range uint64(seen) {
			c.readers[0].receivedEvents.add(1, n+1, c.now)
		}

		c.readers[0].sendPosition()
		c.reconnect(0)

		if got := c.readers[0].receivedEvents.unmatchedCount; got != seen {
			t.Errorf("the next session has %d seen events, want %d", got, seen)
		}
	}
}

func FuzzPackedSequences(f *testing.F) {
	c := newCrowd(f, 1)
	c.chat(10)
	f.Add(slices.Clone(c.readers[0].encodePackedSequences(0, 10, maxSeenEntriesInPosition)[8:]))

	f.Fuzz(func(t *testing.T, sequences []byte) {
		var list, e messageEncoder
		list.writeID(1)
		list.buf = append(list.buf, sequences...)
		chunks := append(list.buf, make([]byte, chunkBytes-len(list.buf)%chunkBytes)...)
		e.writeCount(0)
		e.writeCount(len(chunks) / chunkBytes)
		e.writeChunks(chunks)

		p := Position{issuerNodeID: 1}
		p.readFormat1Lists(&messageDecoder{unread: e.buf}, second)

		if got := len(p.onceSequences); got > maxSequencesPerReader {
			t.Errorf("the position has %d streams, want at most %d", got, maxSequencesPerReader)
		}
	})
}

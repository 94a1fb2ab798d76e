package history

import (
	"slices"
	"testing"

	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

func someEvents(n, bytes int) (events []*topics.HistoryEvent) {
	for i := range n {
		f := wire.Frame{Kind: wire.Publish, ID: uint64(i + 1), Serializer: wamp.MsgPack}
		f.Payload.N = 1
		f.Payload.Raw = make([]byte, bytes)
		events = append(events, parseEvent(1, 0, string(wire.AppendFrame(nil, &f))))
	}
	return events
}

func TestTransferFetchesTheMissingEventsInPieces(t *testing.T) {
	for _, size := range []struct{ events, bytes int }{{3 * maxTransferBatchEvents, 1}, {100, 20_000}} {
		all := someEvents(size.events, size.bytes)
		// the peer drops five events after it has listed them
		own := all[50:60]
		remaining := all[5:]
		x := NewTransfer(AppendIDs(nil, all))
		x.AddKnownEvents(own)
		fetched := 0
		for !x.IsComplete() {
			batch := EncodeRequestedBatch(remaining, x.AppendRequest(nil))
			if len(batch) > maxTransferBatchBytes+size.bytes+100 {
				t.Fatalf("a piece has %d bytes", len(batch))
			}
			fetched += len(ParseEvents(batch[1:]))
			x.ReceiveBatch(batch)
		}
		if !slices.Equal(AppendIDs(nil, x.Events()), AppendIDs(nil, remaining)) || fetched != len(remaining)-len(own) {
			t.Errorf("%+v: %d events were fetched, and the result has %d", size, fetched, len(x.Events()))
		}
	}
}

// FuzzTransfer checks that a transfer ends, whatever the peer sends.
func FuzzTransfer(f *testing.F) {
	events := someEvents(3, 1)
	ids := AppendIDs(nil, events)
	f.Add(ids, EncodeRequestedBatch(events, ids))
	f.Add(ids, []byte{1})
	f.Fuzz(func(t *testing.T, ids, batch []byte) {
		EncodeRequestedBatch(events, ids)
		x := NewTransfer(ids)
		for rounds := 0; !x.IsComplete(); rounds++ {
			if rounds > len(ids) {
				t.Fatal("the transfer does not end")
			}
			x.ReceiveBatch(batch)
		}
	})
}

package history

import (
	"slices"
	"testing"

	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

// Two peers interleave two publishers differently, and only one of them has event 101. Each hundred
// ids have another publisher.
func TestHistoriesOfPeersMergeInPublisherOrder(t *testing.T) {
	fromPeer := func(ids ...uint64) []*topics.HistoryEvent {
		var events []*topics.HistoryEvent
		for _, id := range ids {
			f := numberedFrame(id)
			f.From.Session = id / 100
			events = append(events, &topics.HistoryEvent{Body: string(wire.AppendFrame(nil, f))})
		}
		return ParseEvents(AppendEvents(nil, events))
	}
	var got []uint64
	for _, e := range topics.MergeHistories(fromPeer(102, 201), fromPeer(201, 101, 102)) {
		got = append(got, e.ID)
	}
	if want := []uint64{101, 201, 102}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

package history

import (
	"slices"
	"testing"

	"kleeblatt/broker"
	"kleeblatt/internal/router/wire"
)

// Two peers interleave two publishers differently, and only one of them has event 101. Each hundred
// ids have another publisher.
func TestHistoriesOfPeersMergeInPublisherOrder(t *testing.T) {
	fromPeer := func(ids ...uint64) []*broker.HistoryEvent {
		var events []*broker.HistoryEvent
		for _, id := range ids {
			f := numberedFrame(id)
			f.From.Session = id / 100
			events = append(events, &broker.HistoryEvent{Body: string(wire.AppendFrame(nil, f))})
		}
		return ParseEvents(AppendEvents(nil, events))
	}
	var got []uint64
	for _, e := range broker.MergeHistories(fromPeer(102, 201), fromPeer(201, 101, 102)) {
		got = append(got, e.ID)
	}
	if want := []uint64{101, 201, 102}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

package history

import (
	"slices"
	"testing"

	"kleeblatt/broker"
	"kleeblatt/internal/router/route"
	"kleeblatt/internal/router/wire"
	"kleeblatt/internal/store/eventstore"
	"kleeblatt/internal/wamp"
)

const callTicket eventstore.ConfirmationSerial = 7

// caughtUp is a subscriber that will get no further event of any source.
type caughtUp struct{}

func (caughtUp) ConfirmationSerial() eventstore.ConfirmationSerial { return callTicket }
func (caughtUp) HasSeen(uint64) bool                               { return false }

func (caughtUp) ProgressOf(wire.Source) eventstore.DeliveryProgress {
	return eventstore.DeliveryProgress{ProcessedUpTo: 1000, WillDeliverLaterEvents: true}
}

// numberedFrame returns a publication whose id is also its number. Each hundred ids have another source.
func numberedFrame(id uint64) *wire.Frame {
	return &wire.Frame{
		Kind: wire.Publish, Flags: wire.FlagRecordedInHistory, Realm: []byte("chat"), URI: []byte("room"),
		ID: id, Number: id, Node: 1 + id/100, Serializer: wamp.JSON,
	}
}

func TestJoinDistinguishesBacklogFromNewEvents(t *testing.T) {
	limits := route.TopicLimits{Events: 3, Bytes: 1 << 20}
	for _, c := range []struct {
		name string
		// backlog arrives before its source confirms the call, and live after that.
		stored, backlog, live, want []uint64
	}{
		{name: "new events follow", stored: []uint64{11, 12, 13}, live: []uint64{13, 14}, want: []uint64{11, 12, 13, 14}},
		{name: "new events displace the history", stored: []uint64{11, 12, 13}, live: []uint64{14, 15, 16, 17}, want: []uint64{15, 16, 17}},
		{name: "a short backlog leaves no hole", stored: []uint64{11, 12, 13}, backlog: []uint64{1, 2}, want: []uint64{11, 12, 13}},
		{name: "a long backlog displaces nothing", stored: []uint64{11, 12, 13}, backlog: []uint64{1, 2, 3, 4}, want: []uint64{11, 12, 13}},
		{
			name:   "a backlog of another source displaces nothing",
			stored: []uint64{11, 12, 13}, backlog: []uint64{101, 102, 103, 104}, want: []uint64{11, 12, 13, 102, 103, 104},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			var stored []wire.HistoryRecord
			for _, id := range c.stored {
				stored = append(stored, wire.HistoryRecord{Stamp: int64(id), ID: id, Frame: string(wire.AppendFrame(nil, numberedFrame(id)))})
			}
			var tail LiveEventBuffer
			for _, id := range c.backlog {
				tail.Add(0, numberedFrame(id), callTicket, limits)
			}
			for _, id := range c.live {
				tail.Add(0, numberedFrame(id), callTicket+1, limits)
			}

			past := tail.MergeWithStored(0, stored, wire.HistoryTruncation{Truncated: true}, &broker.HistoryQuery{Limit: 100}, caughtUp{})
			var got []uint64
			for _, e := range past.Events {
				got = append(got, e.ID)
			}
			if !slices.Equal(got, c.want) || !past.HasOlder {
				t.Errorf("got %v with more: %v, want %v with more", got, past.HasOlder, c.want)
			}
		})
	}
}

func TestRetriesDuringReadDoNotDisplaceHistory(t *testing.T) {
	onceFrame := func(id, number uint64) *wire.Frame {
		f := numberedFrame(id)
		f.Flags |= wire.FlagOnceStream
		f.Once.Stream, f.Once.N = 9, number
		return f
	}
	frameBytes := len(wire.AppendFrame(nil, onceFrame(11, 1)))
	for name, limits := range map[string]route.TopicLimits{
		"limit on events": {Events: 3, Bytes: 1 << 20},
		"limit on bytes":  {Events: 100, Bytes: 3 * frameBytes},
	} {
		t.Run(name, func(t *testing.T) {
			var stored []wire.HistoryRecord
			for number := uint64(1); number <= 3; number++ {
				f := onceFrame(10+number, number)
				stored = append(stored, wire.HistoryRecord{Stamp: int64(f.ID), ID: f.ID, Frame: string(wire.AppendFrame(nil, f))})
			}
			var tail LiveEventBuffer
			for _, f := range []*wire.Frame{onceFrame(12, 2), onceFrame(13, 3), onceFrame(14, 2), onceFrame(15, 3)} {
				tail.Add(0, f, callTicket+1, limits)
			}

			past := tail.MergeWithStored(0, stored, wire.HistoryTruncation{}, &broker.HistoryQuery{Limit: 100}, caughtUp{})
			var got []uint64
			for _, e := range past.Events {
				got = append(got, e.ID)
			}
			if want := []uint64{11, 12, 13}; !slices.Equal(got, want) || past.HasOlder {
				t.Errorf("got %v with more: %v, want %v without more", got, past.HasOlder, want)
			}

			for id := range uint64(1000) {
				tail.Add(0, onceFrame(16+id, 3), callTicket+1, limits)
			}
			if n := len(tail.records); n > 20 {
				t.Errorf("after 1,000 retries, the buffer has %d records", n)
			}
		})
	}
}

// The history was fetched before the burst. The buffer drops the original before or after its late copy arrives.
func TestLateCopyOfABurstDuringReadIsOmitted(t *testing.T) {
	for _, numbers := range [][]uint64{{1, 2, 3, 4, 1}, {1, 2, 3, 1, 4}} {
		var tail LiveEventBuffer
		for i, number := range numbers {
			f := numberedFrame(uint64(11 + i))
			f.Flags |= wire.FlagOnceStream
			f.Once.Stream, f.Once.N = 9, number
			tail.Add(0, f, callTicket+1, route.TopicLimits{Events: 3, Bytes: 1 << 20})
		}
		past := tail.MergeWithStored(0, nil, wire.HistoryTruncation{}, &broker.HistoryQuery{Limit: 100}, caughtUp{})
		var got []uint64
		for _, e := range past.Events {
			got = append(got, numbers[e.ID-11])
		}
		if want := []uint64{2, 3, 4}; !slices.Equal(got, want) {
			t.Errorf("after %v, got %v, want %v", numbers, got, want)
		}
	}
}

// The history keeps two events. Each publication is named by its id, and has the x_once stream and the number of its last
// two digits. Ids above 100 are retries through another node. The history has dropped stream 1 up to number 5.
func TestRetriesThatOverflowTheBufferLoseNothingSilently(t *testing.T) {
	limits := route.TopicLimits{Events: 2, Bytes: 1 << 20}
	truncation := wire.HistoryTruncation{Truncated: true, LastDropped: &[]wire.PublicationKey{{Stream: 1, N: 5}}}
	frame := func(id uint64) *wire.Frame {
		f := numberedFrame(id)
		f.Flags |= wire.FlagOnceStream
		f.Once.Stream, f.Once.N = id/10%10, id%10
		return f
	}
	for _, c := range []struct {
		name               string
		stored, live, want []uint64
		hasNotice          bool
	}{
		{name: "retries of dropped events", stored: []uint64{21, 22}, live: []uint64{113, 114, 115}, want: []uint64{21, 22}},
		{name: "a retry of a stored event comes first", stored: []uint64{21, 22}, live: []uint64{122, 114, 115}, want: []uint64{21, 22}},
		{name: "retries follow a stored event", stored: []uint64{21, 22}, live: []uint64{22, 114, 115}, want: []uint64{21, 22}},
		{name: "retries follow a new event", stored: []uint64{21, 22}, live: []uint64{31, 114, 115}, hasNotice: true},
		{name: "stored events are retried after a new one", stored: []uint64{21, 22}, live: []uint64{31, 121, 122}, want: []uint64{21, 22}, hasNotice: true},
		{name: "new events follow the retries", stored: []uint64{21, 22}, live: []uint64{115, 31, 32, 33}, want: []uint64{32, 33}},
		{name: "the history has another order", stored: []uint64{21, 22}, live: []uint64{31, 21, 22, 15}, want: []uint64{21, 22}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var stored []wire.HistoryRecord
			for _, id := range c.stored {
				stored = append(stored, wire.HistoryRecord{Stamp: int64(id), ID: id, Frame: string(wire.AppendFrame(nil, frame(id)))})
			}
			var tail LiveEventBuffer
			for _, id := range c.live {
				tail.Add(0, frame(id), callTicket+1, limits)
			}

			past := tail.MergeWithStored(0, stored, truncation, &broker.HistoryQuery{Limit: 100}, caughtUp{})
			var got []uint64
			for _, e := range past.Events {
				got = append(got, e.ID)
			}
			if !slices.Equal(got, c.want) || past.MayLackEvictedEvents != c.hasNotice {
				t.Errorf("got %v with a notice: %v, want %v with a notice: %v", got, past.MayLackEvictedEvents, c.want, c.hasNotice)
			}
		})
	}
}

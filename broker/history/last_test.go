package history

import (
	"cmp"
	"slices"
	"testing"

	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

const callTicket wire.ConfirmationSerial = 7

// caughtUp is a subscriber that will get no further event of any source.
type caughtUp struct{}

func (caughtUp) ConfirmationSerial() wire.ConfirmationSerial { return callTicket }
func (caughtUp) HasPassed(wire.PublicationKey) bool          { return false }
func (caughtUp) HasSeen(uint64) bool                         { return false }

func (caughtUp) ProgressOf(wire.Source) eventstore.DeliveryProgress {
	return eventstore.DeliveryProgress{ProcessedUpTo: 1000, WillDeliverLaterEvents: true}
}

// numberedFrame returns a publication whose id is also its number. Each hundred ids have another
// source.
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
		{
			name:   "new events follow",
			stored: []uint64{11, 12, 13},
			live:   []uint64{13, 14},
			want:   []uint64{11, 12, 13, 14},
		},
		{
			name:   "new events exceed the history",
			stored: []uint64{12, 13},
			live:   []uint64{14, 15, 16, 17},
			want:   []uint64{12, 13, 14, 15, 16, 17},
		},
		{
			name:    "a short backlog leaves no hole",
			stored:  []uint64{11, 12, 13},
			backlog: []uint64{1, 2},
			want:    []uint64{11, 12, 13},
		},
		{
			name:    "a long backlog displaces nothing",
			stored:  []uint64{11, 12, 13},
			backlog: []uint64{1, 2, 3, 4},
			want:    []uint64{11, 12, 13},
		},
		{
			name:   "a backlog of another source displaces nothing",
			stored: []uint64{11, 12, 13}, backlog: []uint64{101, 102, 103, 104},
			want: []uint64{11, 12, 13, 101, 102, 103, 104},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			var stored []wire.HistoryRecord
			for _, id := range c.stored {
				stored = append(stored, wire.HistoryRecord{
					Stamp: int64(id),
					ID:    id,
					Frame: string(wire.AppendFrame(nil, numberedFrame(id))),
				})
			}
			var tail LiveEventBuffer
			for _, id := range c.backlog {
				tail.Add(0, numberedFrame(id), callTicket, limits)
			}
			for _, id := range c.live {
				tail.Add(0, numberedFrame(id), callTicket+1, limits)
			}

			past := tail.MergeWithStored(0, fetchedHistoryOf(stored), wire.HistoryTruncation{Truncated: true},
				&topics.HistoryQuery{Limit: 100}, caughtUp{})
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
	attempt := func(id, number uint64) *wire.Frame {
		f := numberedFrame(id)
		f.Flags |= wire.FlagOnceSequence
		f.Once.Sequence = 9
		f.Once.N = number
		return f
	}
	frameBytes := len(wire.AppendFrame(nil, attempt(11, 1)))
	for name, limits := range map[string]route.TopicLimits{
		"limit on events": {Events: 3, Bytes: 1 << 20},
		"limit on bytes":  {Events: 100, Bytes: 3 * frameBytes},
	} {
		t.Run(name, func(t *testing.T) {
			var stored []wire.HistoryRecord
			for number := uint64(1); number <= 3; number++ {
				f := attempt(10+number, number)
				stored = append(stored,
					wire.HistoryRecord{Stamp: int64(f.ID), ID: f.ID, Frame: string(wire.AppendFrame(nil, f))})
			}
			var tail LiveEventBuffer
			for _, f := range []*wire.Frame{attempt(12, 2), attempt(13, 3), attempt(14, 2), attempt(15, 3)} {
				tail.Add(0, f, callTicket+1, limits)
			}

			past := tail.MergeWithStored(0, fetchedHistoryOf(stored), wire.HistoryTruncation{},
				&topics.HistoryQuery{Limit: 100}, caughtUp{})
			var got []uint64
			for _, e := range past.Events {
				got = append(got, e.ID)
			}
			if want := []uint64{11, 12, 13}; !slices.Equal(got, want) || past.HasOlder {
				t.Errorf("got %v with more: %v, want %v without more", got, past.HasOlder, want)
			}

			for id := range uint64(1000) {
				tail.Add(0, attempt(16+id, 3), callTicket+1, limits)
			}
			if n := len(tail.records); n > 2*limits.Events+spareLiveEvents ||
				tail.bytes/liveBytesFactor > limits.Bytes {
				t.Errorf("after 1,000 retries, the buffer has %d records", n)
			}
		})
	}
}

// onceFrame returns a publication whose publisher sequence and number are the last two digits of
// its id. Sequence 0 stands for no x_once. Ids above 100 are thus retries through another node.
func onceFrame(id uint64) *wire.Frame {
	f := numberedFrame(id)
	if sequence := id / 10 % 10; sequence != 0 {
		f.Flags |= wire.FlagOnceSequence
		f.Once.Sequence = sequence
		f.Once.N = id % 10
	}
	return f
}

// untracked is a subscriber to a topic that nobody keeps, so the event store knows only the numbers
// of the confirmations.
type untracked struct{ caughtUp }

func (untracked) ProgressOf(wire.Source) eventstore.DeliveryProgress {
	return eventstore.DeliveryProgress{ProcessedUpTo: 1, WillDeliverLaterEvents: true}
}

// The buffer holds four events. The history has dropped sequence 1 up to number 5.
func TestMergeLosesNothingSilently(t *testing.T) {
	limits := route.TopicLimits{Events: 100, Bytes: len(AppendRecordFrame(nil, onceFrame(199)))}
	truncation := wire.HistoryTruncation{Truncated: true, LastDropped: &[]wire.PublicationKey{{Sequence: 1, N: 5}}}
	type ids = []uint64
	for _, c := range []struct {
		name               string
		stored, live, want ids
		subscriber         Subscriber
		hasNotice          bool
	}{
		{
			name:   "new events displace the history",
			stored: ids{21, 22},
			live:   ids{31, 32, 33, 34, 35},
			want:   ids{32, 33, 34, 35},
		},
		{name: "retries of dropped events", stored: ids{21, 22}, live: ids{111, 112, 113, 114, 115}, want: ids{21, 22}},
		{
			name:   "a retry of a stored event comes first",
			stored: ids{21, 22},
			live:   ids{122, 112, 113, 114, 115},
			want:   ids{21, 22},
		},
		{
			name:   "a retry overtakes earlier events of its stream",
			stored: ids{21, 22},
			live:   ids{133, 31, 32, 33},
			want:   ids{21, 22, 31, 32, 133},
		},
		{name: "retries follow a new event", stored: ids{21, 22}, live: ids{31, 113, 114, 115}, want: ids{21, 22, 31}},
		{name: "retries displace a new event", stored: ids{21, 22}, live: ids{31, 112, 113, 114, 115}, hasNotice: true},
		{
			name:      "retries of stored events displace one",
			stored:    ids{21, 22, 23, 24},
			live:      ids{31, 121, 122, 123, 124},
			hasNotice: true,
		},
		{
			name:   "new events follow a retry",
			stored: ids{21, 22},
			live:   ids{115, 31, 32, 33, 34},
			want:   ids{21, 22, 31, 32, 33, 34},
		},
		{name: "a late copy follows a burst", live: ids{31, 32, 33, 34, 35, 131}, want: ids{32, 33, 34, 35}},
		{name: "a late copy is part of a burst", live: ids{31, 32, 33, 34, 131, 35}, want: ids{33, 34, 35}},
		{
			name:   "the fetch has missed events of a stream",
			stored: ids{21, 24},
			live:   ids{22, 23, 24},
			want:   ids{21, 22, 23, 24},
		},
		{name: "the fetch has missed events of a source", stored: ids{1, 4}, live: ids{2, 3, 4}, want: ids{1, 2, 3, 4}},
		{
			name:   "the fetch has missed a source's first events",
			stored: ids{21, 104},
			live:   ids{103, 104},
			want:   ids{21, 103, 104},
		},
		{
			name: "the buffer has dropped a stored event", subscriber: untracked{},
			stored: ids{1, 2, 3}, live: ids{2, 3, 4, 5, 6}, want: ids{1, 2, 3, 4, 5, 6},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			var stored []wire.HistoryRecord
			for _, id := range c.stored {
				stored = append(stored,
					wire.HistoryRecord{Stamp: int64(id), ID: id, Frame: string(wire.AppendFrame(nil, onceFrame(id)))})
			}
			var tail LiveEventBuffer
			for _, id := range c.live {
				tail.Add(0, onceFrame(id), callTicket+1, limits)
			}

			past := tail.MergeWithStored(0, fetchedHistoryOf(stored), truncation, &topics.HistoryQuery{Limit: 100},
				cmp.Or[Subscriber](c.subscriber, caughtUp{}))
			var got []uint64
			for _, e := range past.Events {
				got = append(got, e.ID)
			}
			if !slices.Equal(got, c.want) || past.MayLackEvictedEvents != c.hasNotice {
				t.Errorf("got %v with a notice: %v, want %v with a notice: %v",
					got, past.MayLackEvictedEvents, c.want, c.hasNotice)
			}
		})
	}
}

// lagging is a subscriber that will still get the events after number 11.
type lagging struct {
	caughtUp
	isDelayed bool
}

func (l lagging) ProgressOf(wire.Source) eventstore.DeliveryProgress {
	return eventstore.DeliveryProgress{ProcessedUpTo: 11, WillDeliverLaterEvents: true, IsDelayed: l.isDelayed}
}

func TestOmittedEventOfDelayedSourceCausesNotice(t *testing.T) {
	for _, c := range []struct {
		storedID              uint64
		isDelayed, wantNotice bool
	}{
		{storedID: 12, isDelayed: true, wantNotice: true},
		{storedID: 11, isDelayed: true},
		{storedID: 12},
	} {
		stored := fetchedHistoryOf([]wire.HistoryRecord{
			{Stamp: 1, ID: c.storedID, Frame: string(wire.AppendFrame(nil, numberedFrame(c.storedID)))},
		})
		q := &route.Query{Serializer: wamp.JSON, MaxBytes: 1 << 20, History: topics.HistoryQuery{Limit: 100}}
		past := new(LiveEventBuffer).MergeWithStored(0, stored, wire.HistoryTruncation{}, &q.History,
			lagging{isDelayed: c.isDelayed})
		if got := stored.Respond(q, &past).Incomplete; got != c.wantNotice {
			t.Errorf("%+v: the result has a notice: %v", c, got)
		}
	}
}

// A slow clock has stamped the retry 12, so the history stores it in place of the original, which
// preceded the subscription.
func TestPastIncludesARetryInTransitBeforeItsSuccessor(t *testing.T) {
	var stored []wire.HistoryRecord
	for i, id := range []uint64{12, 11, 13} {
		f := numberedFrame(id)
		f.Flags |= wire.FlagOnceSequence
		f.Once = wire.OnceSequencePosition{Sequence: 1, N: uint64(i + 1)}
		stored = append(stored,
			wire.HistoryRecord{Stamp: int64(i + 1), ID: id, Frame: string(wire.AppendFrame(nil, f))})
	}
	past := new(LiveEventBuffer).MergeWithStored(0, fetchedHistoryOf(stored), wire.HistoryTruncation{},
		&topics.HistoryQuery{Limit: 100}, lagging{})
	if d := past.PossibleDuplicates; len(past.Events) != 2 || len(d) != 2 || d[0].N != 1 || d[1].N != 2 {
		t.Errorf("the past has %d events, and suppresses the live copies of %v",
			len(past.Events), past.PossibleDuplicates)
	}
}

// Event 101 is the only one of its source, and the fetched history does not have it.
func TestEventThatIsDisplacedDuringTheReadDoesNotEndThePast(t *testing.T) {
	const storedAt = 1000
	type ids = []uint64
	for _, c := range []struct {
		name       string
		live, want ids
		arrivedAt  int64
	}{
		{name: "it is displaced", live: ids{101, 11, 12}, arrivedAt: storedAt - 1, want: ids{11, 12}},
		{name: "it overtakes a slow link", live: ids{101, 11, 12}, arrivedAt: storedAt + 1, want: ids{11, 12, 101}},
		{name: "the reader's clock is slow", live: ids{11, 12, 101}, arrivedAt: storedAt - 1, want: ids{11, 12, 101}},
	} {
		var stored []wire.HistoryRecord
		for id := uint64(11); id <= 12; id++ {
			stored = append(stored, wire.HistoryRecord{
				At:    storedAt,
				Stamp: int64(id),
				ID:    id,
				Frame: string(wire.AppendFrame(nil, numberedFrame(id))),
			})
		}
		var tail LiveEventBuffer
		for _, id := range c.live {
			tail.Add(c.arrivedAt, numberedFrame(id), callTicket+1, route.TopicLimits{Events: 2, Bytes: 1 << 20})
		}
		past := tail.MergeWithStored(0, fetchedHistoryOf(stored), wire.HistoryTruncation{Truncated: true},
			&topics.HistoryQuery{Limit: 100}, caughtUp{})
		var got ids
		for _, e := range past.Events {
			got = append(got, e.ID)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

// The fetch has come too early to find the event's mark, and the client discards the live event.
func TestOversizedEventDuringTheReadCausesNotice(t *testing.T) {
	limits := route.TopicLimits{Events: 10, Bytes: 1 << 10}
	oversized := numberedFrame(2)
	oversized.Payload.N = 1
	oversized.Payload.Raw = make([]byte, 2<<10)

	var live LiveEventBuffer
	for _, f := range []*wire.Frame{numberedFrame(1), oversized, numberedFrame(3)} {
		live.Add(1, f, callTicket+1, limits)
	}

	for limit, want := range map[int]bool{1: false, 2: true, 10: true} {
		q := &topics.HistoryQuery{Limit: limit}
		past := live.MergeWithStored(0, fetchedHistoryOf(nil), wire.HistoryTruncation{}, q, caughtUp{})
		if got := live.SpansOmission(0, limit, &past); got != want {
			t.Errorf("the last %d events span the oversized one: got %v, want %v", limit, got, want)
		}
	}
}

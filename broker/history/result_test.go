package history

import (
	"strings"
	"testing"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

var serializers = []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR}

func fetchedHistoryOf(records []wire.HistoryRecord) *FetchedHistory {
	h := new(FetchedHistory)
	h.Load(records)
	return h
}

// jsonFrame returns publication n, whose payload has the given JSON values.
func jsonFrame(n uint64, values ...string) *wire.Frame {
	f := numberedFrame(n)
	f.URI, f.Serializer, f.Payload = []byte("a.b"), wamp.JSON,
		codec.Payload{N: uint8(len(values)), Raw: []byte(strings.Join(values, ","))}
	return f
}

func eventOf(f *wire.Frame) *topics.HistoryEvent {
	return parseEvent(1500, 0, string(AppendRecordFrame(nil, f)))
}

func TestResultHasTheSameContentInAllSerializers(t *testing.T) {
	disclosed := jsonFrame(2, `[1]`, `{"k":"v"}`)
	disclosed.Flags |= wire.FlagDisclose
	disclosed.From.Session, disclosed.From.AuthID, disclosed.From.AuthRole = 9, []byte(`a"n`), []byte("user")
	events := []*topics.HistoryEvent{eventOf(jsonFrame(1)), eventOf(disclosed)}
	const head, crossbarHead = `{"timestamp":"1970-01-01T00:00:01.500Z","subscription":7,`, `{"time_ns":1500000000,"realm":"r",`
	for _, c := range []struct {
		match    wamp.Match
		crossbar bool
		events   []*topics.HistoryEvent
		want     string
	}{
		{wamp.Exact, false, nil, ``},
		{wamp.Exact, true, nil, `[[]]`},
		{wamp.Prefix, false, events[:1], `[` + head + `"publication":1,"details":{"topic":"a.b"}}]`},
		{wamp.Exact, false, events, `[` + head + `"publication":1,"details":{}},` +
			head +
			`"publication":2,"details":{"publisher":9,"publisher_authid":"a\"n","publisher_authrole":"user"},"args":[1],"kwargs":{"k":"v"}}]`},
		{wamp.Exact, true, events,
			`[[` + crossbarHead +
				`"session_id":null,"authid":null,"authrole":null,"publication":1,"topic":"a.b","args":null,"kwargs":null},` +
				crossbarHead +
				`"session_id":9,"authid":"a\"n","authrole":"user","publication":2,"topic":"a.b","args":[1],"kwargs":{"k":"v"}}]]`},
	} {
		for _, s := range serializers {
			a := encodeSelectedEvents(&route.Query{
				Realm:          "r",
				ID:             7,
				Serializer:     s,
				MaxBytes:       1 << 20,
				CrossbarEvents: c.crossbar,
			}, c.match, c.events)
			if got, err := new(codec.Transcoder).TranscodePayload(nil, s, wamp.JSON, a.Payload); err != nil ||
				string(got) != c.want {
				t.Errorf("%v: got %s (%v), want %s", s, got, err, c.want)
			}
		}
	}
}

func TestResultCountsOnlyTheEventsThatItIncludes(t *testing.T) {
	valid := eventOf(jsonFrame(1, `[1]`))
	for _, n := range []int{0, 15, 16, 23, 24, 256, 1 << 16} {
		events := []*topics.HistoryEvent{{ID: 2, Body: "not a frame"}}
		for range n {
			events = append(events, valid)
		}
		for _, s := range serializers {
			a := encodeSelectedEvents(&route.Query{Serializer: s, MaxBytes: 1 << 24, CrossbarEvents: true}, wamp.Exact,
				events)
			list := codec.Payload{N: 1, Raw: codec.EncodedArguments(s, a.Payload)[0]}
			if got := len(codec.EncodedArguments(s, list)); got != n || !a.Incomplete {
				t.Errorf("%v: got %d of %d events, incomplete: %v", s, got, n, a.Incomplete)
			}
		}
	}
}

func TestEncodingAResultDoesNotAllocate(t *testing.T) {
	events := []*topics.HistoryEvent{eventOf(jsonFrame(1, `[{"a":1}]`)), eventOf(jsonFrame(2, `[]`, `{"k":"v"}`))}
	var x resultEncoder
	for _, s := range serializers {
		q := &route.Query{Serializer: s, MaxBytes: 1 << 20}
		if n := testing.AllocsPerRun(10, func() { x.encode(q, wamp.Exact, events) }); n != 0 {
			t.Errorf("%v: %v allocations", s, n)
		}
	}
}

func TestCallersThatShareAReadGetTheirOwnResults(t *testing.T) {
	recordsWith := func(args string) (records []wire.HistoryRecord) {
		for i, user := range []string{"ann", "bob", "ann", "bob"} {
			f := jsonFrame(uint64(i+1), args)
			f.Filter = topics.Filter{Has: topics.HasEligibleAuthID, EligibleAuthID: [][]byte{[]byte(user)}}
			records = append(records, wire.HistoryRecord{ID: f.ID, Frame: string(AppendRecordFrame(nil, f))})
		}
		return records
	}
	records := recordsWith(`[1]`)
	q := route.Query{
		ID:         7,
		Serializer: wamp.JSON,
		MaxBytes:   1 << 20,
		History:    topics.HistoryQuery{Limit: 9, AuthID: "ann"},
	}
	respond := func(h *FetchedHistory) string {
		h.Load(records)
		past := new(LiveEventBuffer).MergeWithStored(0, h, wire.HistoryTruncation{}, &q.History, caughtUp{})
		a := h.Respond(&q, &past)
		return a.Err + string(a.Payload.Raw)
	}
	var shared FetchedHistory
	for i, change := range []func(){
		func() { q.History.AuthID = "bob" },
		func() { records = recordsWith(`[2]`) },
		func() { q.History.Limit = 1 },
		func() { q.Serializer = wamp.CBOR },
		func() { q.ID++ },
		func() { q.MaxBytes = 10 },
	} {
		before := respond(&shared)
		change()
		if got, want := respond(&shared), respond(new(FetchedHistory)); got != want || got == before {
			t.Errorf("change %d: got %q after %q, want %q", i, got, before, want)
		}
	}
}

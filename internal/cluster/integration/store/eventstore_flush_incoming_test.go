package integration

import (
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

func TestFlushWaitsForIncomingEvents(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 2, "a", "b")
	sub := w.session("a", 1)
	pub := w.session("b", 1)
	sub.await(sub.ask(wamp.Subscribe, codec.Dict{{Key: "x_barrier", Value: 1000}}, "t"))
	flush := func() uint64 {
		return sub.ask(wamp.Call, codec.Dict{}, wamp.ProcedureFlush, []any{},
			codec.Dict{{Key: "incoming", Value: true}})
	}
	for value := range 2 { // the confirmations of the first call must not count for the second
		w.Hold("b", "a")
		pub.publish("t", value)
		start := len(sub.messages)
		request := flush()
		w.Advance(200 * time.Millisecond)
		w.Release("b", "a")
		result := sub.await(request)
		var types []any
		for _, m := range sub.messages[start:] {
			types = append(types, m[0])
		}
		if !slices.Equal(types, []any{uint64(wamp.Event), uint64(wamp.Result)}) ||
			lookup(result[2], "complete") != nil {
			t.Errorf("got %v, want the event and then a complete result", sub.messages[start:])
		}
	}
	w.Hold("b", "a")
	sub.await(flush()) // a stalled link delays it only until the timeout
}

// The session that replaces this one has subscribed too late for the waiting values.
func TestWaitingNewestValuesPrecedeTheEndOfASession(t *testing.T) {
	t.Parallel()
	for _, end := range []wamp.MessageType{wamp.Result, wamp.Goodbye} {
		w := newResumeWorld(t, 1, "a", "b")
		sub := w.session("a", 0)
		pub := w.session("b", 0)
		options := codec.Dict{
			{Key: "match", Value: "prefix"}, {Key: "x_barrier", Value: 1000}, {Key: "x_newest", Value: 60_000},
		}
		sub.await(sub.ask(wamp.Subscribe, options, "t."))
		for value, topic := range []string{"t.a", "t.b", "t.a", "t.b", "t.a"} {
			pub.publish(topic, value)
		}
		w.Advance(time.Second)
		start := len(sub.messages)
		if end == wamp.Result {
			sub.await(sub.ask(wamp.Call, codec.Dict{}, wamp.ProcedureFlush, []any{},
				codec.Dict{{Key: "incoming", Value: true}}))
			w.Advance(time.Minute) // the end of the intervals must not repeat the values
		} else {
			w.stop("a")
		}
		var got []any
		for _, m := range sub.messages[start:] {
			if m[0] == uint64(wamp.Event) {
				got = append(got, m[4].([]any)[0])
			} else {
				got = append(got, wamp.MessageType(m[0].(uint64)))
			}
		}
		if want := []any{uint64(3), uint64(4), end}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}

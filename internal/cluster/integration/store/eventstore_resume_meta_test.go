package integration

import (
	"slices"
	"testing"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

func TestKeptMetaEventsReportAGapAfterEachReconnect(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 2, "a", "b", "c")
	sub := w.subscriber("a", wamp.TopicRegister, "t")
	sub.has("")

	sub.close()
	callee := w.session("c", 0)
	callee.await(callee.ask(wamp.Register, codec.Dict{}, "missed"))
	callee.publish("t", 1, 2)
	sub.connect("b")

	const gap = "not_resumed " + wamp.TopicRegister
	sub.has("1 2", gap)
	if lookup(sub.result, "complete") != false {
		t.Errorf("resume returned %v, want it to be incomplete", sub.result)
	}

	callee.await(callee.ask(wamp.Register, codec.Dict{}, "live"))
	if len(sub.events) != 3 {
		t.Errorf("after a further registration, the events are %v, want its meta event as the third", sub.events)
	}

	sub.connect("a")
	if want := []string{gap, gap}; !slices.Equal(sub.gaps, want) {
		t.Errorf("after two reconnects, the gaps are %q, want %q", sub.gaps, want)
	}
}

func TestOnlySubscriptionsToMetaEventsAreNotResumed(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		match, topic string
		wantsGap     bool
	}{
		{"exact", wamp.TopicUserOffline, true},
		{"exact", wamp.TopicDrain, true},
		{"prefix", "kleeblatt.user.", true},
		{"prefix", "wamp", true},
		{"wildcard", "wamp..on_join", true},
		{"wildcard", "..on_offline", true},

		{"exact", wamp.TopicPosition, false},
		{"exact", "wampum.on_join", false},
		{"prefix", "app.", false},
		{"wildcard", "..on_message", false},
		{"prefix", "", false},
		{"wildcard", "..", false},
	} {
		t.Run(c.match+" "+c.topic, func(t *testing.T) {
			w := newResumeWorld(t, 1, "a")
			var position any
			var gaps []any
			connect := func() {
				s := w.session("a", 0)
				defer s.close()

				positions := s.await(s.ask(wamp.Subscribe, codec.Dict{}, wamp.TopicPosition))[2]
				s.onEvent = func(subscription, _ uint64, args []any) {
					if subscription == positions {
						position = args[0]
						gaps = append(gaps, args[1].([]any)...)
					}
				}

				id := s.await(s.ask(wamp.Subscribe, codec.Dict{{Key: "match", Value: c.match}}, c.topic))[2]
				s.await(s.ask(wamp.Call, codec.Dict{}, wamp.ProcedureResume, []any{position, []any{}, []any{id}}))
			}

			connect()
			if len(gaps) > 0 {
				t.Errorf("the first session has the gaps %v, want none", gaps)
			}

			connect()
			if hasGap := len(gaps) > 0; hasGap != c.wantsGap {
				t.Errorf("the second session has the gaps %v, want a gap: %v", gaps, c.wantsGap)
			}
		})
	}
}

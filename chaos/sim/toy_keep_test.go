package sim

import (
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The toy router's replay buffers for subscriptions with x_keep.

// toyBuffer is the replay buffer of one subscription.
type toyBuffer struct {
	pattern
	events []toyKept
}

type toyKept struct {
	toyRetained
	at int64
}

// keepFor creates a replay buffer if the SUBSCRIBE message has x_keep.
func (t *toy) keepFor(id uint64, p pattern, s wamp.Serializer, m *codec.Message) {
	wanted := t.flaw == "kept without x_keep"
	codec.EachDictEntry(s, m.Dict, func(key string, value []byte) {
		wanted = wanted || (key == "x_keep" && codec.ReadValue(s, value) == true)
	})
	if wanted && t.buffers[id] == nil {
		t.buffers[id] = &toyBuffer{pattern: p}
	}
}

func (t *toy) keep(x toyRetained, topic string) {
	for _, buffer := range t.buffers {
		if buffer.matches(topic) {
			buffer.events = append(buffer.events, toyKept{x, t.now})
		}
	}
}

// byAge returns the events that a subscription has buffered in the last ago milliseconds.
func (tc *toyConn) byAge(id, ago uint64) (events []any) {
	t := tc.t
	if _, subscribed := tc.subs[id]; t.buffers[id] == nil || (!subscribed && t.flaw != "kept without a subscription") {
		return nil
	}

	for _, x := range t.buffers[id].events {
		if x.at < t.now-int64(ago)*int64(time.Millisecond) {
			continue
		}
		if t.flaw == "kept under another id" {
			x.id += 1 << 40
		}
		events = append(events, codec.Dict{
			{Key: "publication", Value: x.id}, {Key: "args", Value: []any{uint64(x.sender), uint64(x.number)}},
		})
	}

	if t.flaw == "kept in reverse" {
		slices.Reverse(events)
	}
	return events
}

func (t *toy) writeTrace(string, ...any) {}

// TestLedgerDetectsFlawsInEventsByAge checks the rules for get_events with ago.
func TestLedgerDetectsFlawsInEventsByAge(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	for _, c := range []struct{ flaw, rule string }{
		{"kept under another id", "ids are unique"},
		{"kept in reverse", "order per pair"},
		{"kept without a subscription", ruleKeptForSubscribers},
		{"kept without x_keep", ruleKeptOnlyIfRequested},
	} {
		t.Run(c.flaw, func(t *testing.T) {
			for seed := range uint64(5) {
				breaksRule := func(v violation) bool { return v.rule == c.rule }
				if slices.ContainsFunc(play(seed, c.flaw).violations, breaksRule) {
					return
				}
			}
			t.Errorf("no run of the flawed router violated the rule %q, want at least one", c.rule)
		})
	}
}

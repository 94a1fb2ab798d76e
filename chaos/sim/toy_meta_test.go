package sim

import (
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/wamp/codec"
)

// The toy router's session meta events.

func (t *toy) joined(e *toyConn) {
	switch {
	case t.flaw == "no on_join" && t.rnd.IntN(10) == 0:
		return
	case t.flaw == "on_join twice" && t.rnd.IntN(10) == 0:
		t.publishMeta(topicJoin, e.id, e)
	case t.flaw == "on_join of an unknown session":
		t.publishMeta(topicJoin, e.id+1<<40, e)
	case t.flaw == "on_join of oneself":
		e = nil
		t.publishMeta(topicJoin, t.ends[0].id, e)
		return
	case t.flaw == "on_join after the end" && t.rnd.IntN(10) == 0:
		id := e.id
		t.scheduleAfter(30*time.Second, func() { t.publishMeta(topicJoin, id, nil) })
		return
	}

	t.publishMeta(topicJoin, e.id, e)
	if t.flaw == "on_leave of the living" && t.rnd.IntN(10) == 0 {
		t.publishMeta(topicLeave, e.id, e)
	}
}

func (t *toy) left(e *toyConn) {
	switch {
	case t.flaw == "no on_leave" && t.rnd.IntN(10) == 0:
		return
	case t.flaw == "on_leave twice" && t.rnd.IntN(10) == 0:
		t.publishMeta(topicLeave, e.id, e)
	}
	t.publishMeta(topicLeave, e.id, e)
}

// publishMeta publishes a session meta event to all subscribers except about.
func (t *toy) publishMeta(topic string, session uint64, about *toyConn) {
	t.lastPublication++
	id := t.lastPublication

	for _, o := range t.ends {
		if !o.open || o.gone || o == about {
			continue
		}
		for _, sub := range o.order {
			if o.subs[sub].uri != topic {
				continue
			}
			if t.flaw == "ids of meta events differ" {
				t.lastPublication++
				id = t.lastPublication
			}

			args := []any{session, "who", "role"}
			if topic == topicJoin {
				args = []any{codec.Dict{{Key: "authid", Value: "who"}, {Key: "session", Value: session}}}
			}
			_, p := codec.AppendPayload(nil, o.s.serializer, args, nil)
			o.reply(codec.AppendEvent(nil, o.s.serializer, sub, id, &codec.EventDetails{}, p))
		}
	}
}

// Each flaw in the toy router's meta events must violate the matching rule.
func TestWatchersFindEachFlaw(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	for _, c := range []struct{ flaw, rule, text string }{
		{"no on_join", ruleJoinsAndLeaves, "never received on_join"},
		{"no on_join", ruleJoinsAndLeaves, "without an on_join"},
		{"no on_leave", ruleJoinsAndLeaves, "never received on_leave"},
		{"on_join twice", ruleJoinsAndLeaves, "twice for session"},
		{"on_leave twice", ruleJoinsAndLeaves, "twice for session"},
		{"on_join of an unknown session", ruleJoinsAndLeaves, "unknown sessions"},
		{"on_join of oneself", "exclusion", "about itself"},
		{"on_join after the end", ruleJoinsAndLeaves, "on_join at"},
		{"on_leave of the living", ruleJoinsAndLeaves, "whose node was not declared gone"},
		{"on_leave of the living", ruleJoinsAndLeaves, "is still open"},
		{"ids of meta events differ", "ids are unique", "of session"},
	} {
		t.Run(c.flaw+", "+c.text, func(t *testing.T) {
			for seed := range uint64(5) {
				for _, v := range play(seed, c.flaw).violations {
					if v.rule == c.rule && strings.Contains(v.text, c.text) {
						return
					}
				}
			}
			t.Errorf("no run of the flawed router violated the rule %q with %q, want at least one", c.rule, c.text)
		})
	}
}

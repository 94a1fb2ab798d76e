package integration

import (
	"testing"
	"time"

	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/testing/simnode"

	"github.com/tinylib/msgp/msgp"
)

func TestRetainedEventsSurviveOneWrongClockWhileANodeIsAbsent(t *testing.T) {
	t.Parallel()
	var savedRoll []byte
	newExpiryWorld(t, time.Minute, func(c *simnode.Config) {
		c.SaveRoll = func(b []byte) { savedRoll = b }
	}, "a", "b", "c")
	for name, clock := range map[string]time.Duration{"behind": today - 48*time.Hour, "ahead": yearsAhead} {
		t.Run(name, func(t *testing.T) {
			w := newExpiryWorld(t, time.Minute, func(c *simnode.Config) { c.SavedRoll = savedRoll }, "a")
			w.add("b", clock)
			w.retain(0, "t.1", "a", "")
			w.retain(1, "t.2", "b", "")
			w.add("c", today)
			w.Advance(55 * time.Second)
			w.expect("a b", 0, 1, 2)
			w.Advance(10 * time.Second)
			w.expect("", 0, 1, 2)
		})
	}
}

func TestRetainedEventsSurviveOneSlowClockOfTwo(t *testing.T) {
	t.Parallel()
	w := newExpiryWorld(t, time.Minute, nil, "a")
	w.add("b", today-48*time.Hour)
	w.retain(0, "t.1", "a", "")
	w.retain(1, "t.2", "b", "")
	w.add("c", today)
	w.Advance(55 * time.Second)
	w.expect("a b", 0, 1, 2)
	w.Advance(10 * time.Second)
	w.expect("", 0, 1, 2)
}

func TestFailedClockReadingIsRepeatedInTheFirstMinute(t *testing.T) {
	t.Parallel()
	w := newExpiryWorld(t, time.Hour, nil, "a")
	w.retain(0, "t.1", "kept", "")
	mesh := w.Nodes[0].Cluster().Mesh()
	mesh.RemoveHandler(wire.RequestSettingsChecksums)
	w.add("b", yearsAhead)
	w.Advance(10 * time.Second)
	w.expect("", 1)

	mesh.Handle(wire.RequestSettingsChecksums, func(_ string, _ []byte, respond func([]byte, bool)) {
		wall := today + time.Duration(w.Now)
		respond(msgp.AppendMapHeader(msgp.AppendInt64(nil, wall.Milliseconds()), 0), true)
	})
	b := w.Nodes[1]
	b.Later(0, func() { b.Cluster().CompareSettings(false) })
	w.Advance(time.Second)
	w.expect("kept", 0, 1)
}

func TestNodeWithAFastClockKeepsItsEventsAfterItsOnlyPeerIsForgotten(t *testing.T) {
	t.Parallel()
	w := newExpiryWorld(t, time.Hour, nil, "a")
	w.retain(0, "t.1", "kept", "")
	w.add("b", yearsAhead)
	a := w.Nodes[0]
	b := w.Nodes[1]
	w.Kill(a)
	w.SetMember(b, a, false)
	w.Advance(time.Minute)
	b.Later(0, func() {
		if !b.Cluster().Forget("a") {
			t.Error("b cannot forget a")
		}
	})
	w.Advance(58 * time.Minute)
	w.expect("kept", 1)
	w.Advance(2 * time.Minute)
	w.expect("", 1)
}

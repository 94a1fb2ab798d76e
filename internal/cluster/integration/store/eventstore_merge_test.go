package integration

import (
	"testing"
	"time"

	"kleeblatt/broker/eventstore"
	"kleeblatt/transport"
)

func (s *session) storeStats() eventstore.Stats { return s.Loop.Worker().Stats().Store }

func (s *session) setPressure(level transport.Level) {
	s.Loop.Later(func() { s.Loop.Handler.Pressure(s.Conn, level) })
	s.World.Run()
}

// takeTurns publishes the values from 1 to n through the given sessions in turn.
func (w *resumeWorld) takeTurns(n int, pause time.Duration, sessions ...*session) {
	for i := range n {
		sessions[i%len(sessions)].publish("t", i+1)
		w.Advance(pause)
	}
}

func TestMergeIgnoresWallClocks(t *testing.T) {
	t.Parallel()
	for _, skew := range []time.Duration{0, 100 * time.Millisecond, time.Hour} {
		w := newResumeWorld(t, 2, "a", "b", "c")
		w.Skew = map[string]time.Duration{"a": skew, "b": -skew}
		sub := w.subscriber("a", "t")
		sub.close()
		w.takeTurns(12, 50*time.Microsecond, w.session("a", 0), w.session("b", 1), w.session("c", 0), w.session("a", 1))

		sub.connect("c")

		sub.has(count(1, 12))
	}
}

func TestMergeWaitsOnceForASilentSource(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	first, second := w.subscriber("a", "t"), w.subscriber("a", "t")
	first.close()
	second.close()
	w.takeTurns(6, time.Millisecond, w.session("a", 0), w.session("b", 0), w.session("c", 0))

	w.Hold("c", "a")
	first.beginResume("a")
	w.Advance(240 * time.Millisecond)
	first.has("")
	w.Advance(20 * time.Millisecond)
	first.has("1 2 4 5")
	second.beginResume("a")
	second.has("1 2 4 5")

	w.Release("c", "a")
	w.Advance(time.Second)
	first.has("1 2 4 5 3 6")
	second.has("1 2 4 5 3 6")
	if got := first.storeStats().MergeTimeouts; got != 2 {
		t.Errorf("got %d merges with a timeout, want 2", got)
	}
}

func TestLiveEventsFollowTheMergedReplay(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	sub := w.subscriber("a", "t")
	sub.close()
	a, b := w.session("a", 0), w.session("b", 0)
	w.takeTurns(3, time.Millisecond, a, b, w.session("c", 0))

	w.Hold("c", "a")
	sub.beginResume("a")
	for i, pub := range []*session{b, a, b} {
		w.Advance(10 * time.Millisecond)
		pub.emit("t", 4+i, 0)
	}
	w.Release("c", "a")
	w.Advance(time.Millisecond)
	a.publish("t", 7)
	sub.has(count(1, 7))
}

// The distant source needs several round trips for its pages, which take longer than the wait for a
// silent one.
func TestMergeWaitsWhilePagesArrive(t *testing.T) {
	t.Parallel()
	const events = 16
	w := newResumeWorld(t, 1, "a", "b")
	sub := w.subscriber("a", "t")
	sub.close()
	users := []*session{w.session("a", 0), w.session("b", 0)}
	for i := range events {
		users[i%2].await(users[i%2].emit("t", i+1, 100<<10))
		w.Advance(10 * time.Millisecond)
	}

	w.Latency = 75 * time.Millisecond
	sub.connect("a")

	sub.has(count(1, events))
	if got := sub.storeStats().MergeTimeouts; got != 0 {
		t.Errorf("got %d merges with a timeout, want none", got)
	}
}

func TestCongestionPausesAMerge(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	sub := w.subscriber("a", "t")
	sub.close()
	w.takeTurns(6, time.Millisecond, w.session("a", 0), w.session("b", 0), w.session("c", 0))

	w.Hold("c", "a")
	sub.beginResume("a")
	sub.setPressure(transport.HalfFull)
	w.Release("c", "a")
	w.Advance(2 * time.Second)
	if got := sub.storeStats().HeldBytes; got != 0 {
		t.Errorf("the worker holds %d bytes for a congested session, want none", got)
	}

	sub.setPressure(transport.Drained)
	w.Advance(time.Second)
	sub.has(count(1, 6))
}

func TestMergesShareLiveEventsUpToTheMemoryLimit(t *testing.T) {
	t.Parallel()
	const eventBytes, limit = 200 << 10, 8 << 20
	w := newResumeWorld(t, 1, "a", "b")
	subscribers := []*subscriber{w.subscriber("a", "t"), w.subscriber("a", "t")}
	pub := w.session("a", 0)
	w.Hold("b", "a")
	for _, sub := range subscribers {
		sub.close()
	}
	for _, sub := range subscribers {
		sub.beginResume("a")
	}

	pub.emit("t", 1, eventBytes)
	if got := pub.storeStats().HeldBytes; got < eventBytes || got >= 2*eventBytes {
		t.Errorf("two merges hold %d bytes for an event of %d, want one copy", got, eventBytes)
	}

	const events = limit/eventBytes + 2
	for n := 2; n <= events; n++ {
		pub.emit("t", n, eventBytes)
		if got := pub.storeStats().HeldBytes; got > limit+2*eventBytes {
			t.Fatalf("the merges hold %d bytes after event %d, want about %d at most", got, n, limit)
		}
		w.Advance(time.Millisecond)
	}
	w.Advance(100 * time.Millisecond)

	for _, sub := range subscribers {
		sub.has(count(1, events))
	}
	stats := pub.storeStats()
	if stats.MergeOverflows == 0 {
		t.Error("no merge has counted the memory limit")
	}
	if stats.HeldBytes != 0 {
		t.Errorf("the worker still holds %d bytes, want none", stats.HeldBytes)
	}
}

package integration

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp/codec"
)

// awaitPosition lets time pass until the subscriber gets a new position. It calls each once a
// second, and returns the seconds.
func (s *subscriber) awaitPosition(each func()) (seconds int) {
	for before := s.position; s.position == before && seconds < 100; seconds++ {
		each()
		s.w.Advance(time.Second)
	}
	return seconds
}

func TestPositionsFollowTheSessionsOwnEvents(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	quiet := w.subscriber("a", "t")
	busy := w.subscriber("a", "u")
	pub := w.session("b", 0)
	publish := func() { pub.emit("u", 1, 0) }
	for sub, want := range map[*subscriber]int{quiet: 58, busy: 8} {
		sub.awaitPosition(publish)
		if got := sub.awaitPosition(publish); got < want || got > want+1 {
			t.Errorf("the subscriber of %v got a position after %d s, want %d s", sub.topics, got, want)
		}
	}
}

func TestPositionsOfManySessionsAreSpreadOverThePeriod(t *testing.T) {
	t.Parallel()
	const sessions, step = 300, 100 * time.Millisecond
	w := newResumeWorld(t, 1, "a")
	var subs []*subscriber
	for range sessions {
		subs = append(subs, w.subscriber("a", "t"))
	}
	w.session("a", 0).publish("t", 1)
	received := map[*subscriber]int{}
	for elapsed := time.Duration(0); elapsed < 12*time.Second; elapsed += step {
		var before []any
		for _, sub := range subs {
			before = append(before, sub.position)
		}
		w.Advance(step)
		count := 0
		for i, sub := range subs {
			if sub.position != before[i] {
				received[sub]++
				count++
			}
		}
		if count > sessions/20 {
			t.Fatalf("%d of %d sessions got a position within %v, after %v", count, sessions, step, elapsed)
		}
	}
	if len(received) != sessions {
		t.Errorf("only %d of %d sessions got a position", len(received), sessions)
	}
}

func TestManyQuietSessionsGetNoExtraPosition(t *testing.T) {
	t.Parallel()
	const sessions = 300
	w := newResumeWorld(t, 1, "a")
	positions := map[*subscriber]any{}
	for range sessions {
		positions[w.subscriber("a", "t")] = nil
	}
	w.Advance(time.Second)
	for sub := range positions {
		positions[sub] = sub.position
	}

	other := w.session("a", 0)
	w.subscriber("a", "other")
	for second := 2; second <= 60; second++ {
		other.publish("other", second)
		w.Advance(time.Second)
		count := 0
		for sub, position := range positions {
			if sub.position != position {
				delete(positions, sub)
				count++
			}
		}
		if count > sessions/5 || (count > 0 && second < 45) {
			t.Fatalf("%d of %d quiet sessions got a position in second %d", count, sessions, second)
		}
	}
	if len(positions) > 0 {
		t.Errorf("%d sessions got no position within a minute", len(positions))
	}
}

// A copy vouches for a cursor only if no topic has lapsed that lost its subscribers after it.
func TestOldPositionOutlastsOtherTopics(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	sub := w.subscriber("a", "t")
	pub := w.session("b", 0)
	pub.publish("t", 1)
	sub.awaitPosition(func() {})
	position := sub.position
	for i := range 55 {
		w.subscriber("c", fmt.Sprint("other", i)).close()
		w.Advance(time.Second)
	}
	if sub.position != position {
		t.Fatal("the quiet session got a position within 55 s")
	}
	sub.close()
	w.Advance(27 * time.Second)
	pub.publish("t", 2)
	w.Kill(w.node("b"))
	w.Advance(time.Second)
	sub.connect("c")
	sub.has("1 2", "crashed b t")
}

func TestWithheldEventIsPassedBeforeItExpires(t *testing.T) {
	t.Parallel()
	for name, withhold := range map[string]func(w *resumeWorld, sub *subscriber){
		"exclude_me": func(_ *resumeWorld, sub *subscriber) { sub.publish("t", 1) },
		"exclude": func(w *resumeWorld, sub *subscriber) {
			w.session("b", 0).emit("t", 1, 0, codec.DictEntry{Key: "exclude", Value: []uint64{sub.id}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newResumeWorld(t, 1, "a", "b")
			sub := w.subscriber("a", "t")
			sub.awaitPosition(func() {})
			withhold(w, sub)
			w.Advance(45 * time.Second)
			sub.close()
			w.Advance(20 * time.Second)
			sub.connect("b")
			sub.has("")
		})
	}
}

func TestShortResumeGraceCausesNoFalseEviction(t *testing.T) {
	t.Parallel()
	for _, grace := range []time.Duration{300 * time.Millisecond, time.Second, 3 * time.Second, 5 * time.Second} {
		for age := time.Second; age <= 11*time.Second; age += 2 * time.Second {
			t.Run(fmt.Sprintf("grace %v, %v after a position", grace, age), func(t *testing.T) {
				w := newResumeWorld(t, 1)
				w.Configure = func(c *simnode.Config) { c.Config = func(c *config.Config) { c.ResumeGrace = grace } }
				w.StartCluster(1, "a", "b", "c")
				w.Advance(time.Second)
				sub := w.subscriber("a", "t")
				pub := w.session("b", 0)
				pub.publish("t", 1)
				sub.awaitPosition(func() {})
				w.subscriber("c", "other").close()
				w.Advance(age)
				sub.close()
				w.Advance(grace - 200*time.Millisecond)
				pub.publish("t", 2)
				w.Kill(w.node("b"))
				w.Advance(100 * time.Millisecond)
				sub.connect("c")
				sub.has("1 2", "crashed b t")
			})
		}
	}
}

func TestPositionFollowsTheReplayOfOldEvents(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	sub := w.subscriber("a", "t")
	pub := w.session("b", 0)
	w.SetPartitioned(w.node("b"), true)
	pub.emit("t", 1, 0)
	w.Advance(50 * time.Second)
	w.SetPartitioned(w.node("b"), false)
	for i := 0; i < 100 && len(sub.events) == 0; i++ {
		w.Advance(100 * time.Millisecond)
	}
	w.Advance(time.Second)
	sub.close()
	w.Advance(20 * time.Second)
	sub.connect("b")
	sub.has("1", "unreachable b t")
}

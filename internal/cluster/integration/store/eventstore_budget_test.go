package integration

import (
	"testing"
	"time"

	"kleeblatt/internal/wamp/codec"
)

// largestPadding makes a PUBLISH almost as large as a node accepts.
const largestPadding = 16<<20 - 200

func TestReplayHasEventsOfAnySize(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		meanwhile func(w *resumeWorld)
		gaps      []string
	}{
		"from the source":  {meanwhile: func(*resumeWorld) {}},
		"after a shutdown": {meanwhile: func(w *resumeWorld) { w.stop("b") }},
		"after a crash":    {func(w *resumeWorld) { w.Kill(w.node("b")) }, []string{"crashed b t"}},
		"from a forwarded copy": {meanwhile: func(w *resumeWorld) {
			w.stop("b")
			w.add("c")
			w.stop("a")
			w.add("a")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newResumeWorld(t, 2, "a", "b")
			sub := w.subscriber("a", "t")
			pub := w.session("b", 1)
			sub.close()

			for n, padding := range []int{0, 200 << 10, 300 << 10, 0, 3 << 20, largestPadding} {
				pub.await(pub.emit("t", n, padding))
			}
			test.meanwhile(w)
			w.Advance(time.Second)
			sub.connect("a")

			sub.has(count(0, 5), test.gaps...)
		})
	}
}

func TestLargeEventDelaysNoSmallOne(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 2, "a", "b")
	w.subscriber("b", "pictures")
	sub := w.subscriber("a", "t")
	camera, pub := w.session("b", 1), w.session("b", 1)
	w.Latency = roundTrip / 2

	picture := camera.emit("pictures", 0, 8<<20)
	for n := 1; n <= 3; n++ {
		if got := w.roundTrips(func() { pub.publish("t", n) }); got != 1 {
			t.Errorf("small event %d is acknowledged after %d round trips, want 1", n, got)
		}
	}

	sub.has("1 2 3")
	if camera.response(picture) != nil {
		t.Error("the picture is acknowledged before it can have been copied")
	}
	camera.await(picture)
}

// The longest replica has only the placeholder of an event that the other replica has confirmed.
func TestReplayFindsTheReplicaWithALargeEvent(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	sub := w.subscriber("a", "t")
	pub := w.session("b", 0)
	sub.close()

	w.Hold("a", "b") // b sends no parts until a has confirmed the placeholder
	pub.await(pub.emit("t", 1, 1<<20))
	w.Hold("b", "c")
	pub.emit("t", 2, 0)
	w.Advance(50 * time.Millisecond)
	w.Kill(w.node("b"))
	w.Release("a", "b")
	w.Advance(time.Second)
	sub.connect("a")

	sub.has("1 2", "crashed b t")
}

func TestCrashDuringTheCopyOfALargeEventIsReported(t *testing.T) {
	t.Parallel()
	w := newDistantWorld(t)
	sub := w.subscriber("a", "t", "u")
	camera, pub := w.session("b", 0), w.session("b", 0)
	sub.close()

	pub.publish("t", 1)
	camera.emit("t", 2, 8<<20)
	camera.emit("u", 0, 8<<20, codec.DictEntry{Key: "eligible", Value: []uint64{pub.id}})
	pub.publish("t", 3, 4)
	w.Kill(w.node("b"))
	w.Advance(time.Second)
	sub.connect("a")

	sub.has("1 3 4", "evicted b t", "crashed b t,u")
}

func TestRetryReplacesThePlaceholderOfACrashedNode(t *testing.T) {
	t.Parallel()
	w := newDistantWorld(t)
	sub := w.subscriber("a", "t")
	pub := &oncePublisher{w: w}
	pub.connect("b")
	sub.close()

	pub.publish("t", 1)
	pub.emit("t", 2, 8<<20)
	w.Advance(2 * roundTrip)
	w.Kill(w.node("b"))
	w.Advance(time.Second)
	sub.connect("a")

	pub.session = nil
	pub.connect("a")
	pub.publish("t", 2, 3)

	sub.has("1 2 3", "evicted b t", "crashed b t")
}

func TestLaterEventsDoNotDisplaceTheRetryOfAPlaceholder(t *testing.T) {
	t.Parallel()
	w := newDistantWorld(t)
	sub := w.subscriber("a", "t")
	pub := &oncePublisher{w: w}
	pub.connect("b")
	sub.close()

	pub.publish("t", 1)
	pub.emit("t", 2, 8<<20)
	pub.emit("t", 3, 0)
	w.Advance(2 * roundTrip)
	w.Kill(w.node("b"))
	w.Advance(time.Second)
	sub.connect("a")

	pub.session = nil
	pub.connect("a")
	pub.publish("t", 2, 3, 4)

	sub.has("1 2 3 4", "evicted b t", "crashed b t")
}

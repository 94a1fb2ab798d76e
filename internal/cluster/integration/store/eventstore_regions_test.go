package integration

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const roundTrip = 200 * time.Millisecond

func newDistantWorld(t *testing.T) *resumeWorld {
	w := newResumeWorld(t, 1, "a", "b")
	w.Latency = roundTrip / 2
	return w
}

// roundTrips returns how long f takes, rounded to the nearest number of round trips.
func (w *resumeWorld) roundTrips(f func()) int {
	start := w.Now
	f()
	return int((time.Duration(w.Now-start) + roundTrip/2) / roundTrip)
}

func TestRequestsDoNotWaitForEarlierRoundTrips(t *testing.T) {
	t.Parallel()
	w := newDistantWorld(t)
	sub := w.subscriber("a", "t")
	pub := w.session("b", 0)
	sub.ask(wamp.Subscribe, keepOption, "u")
	if n := w.roundTrips(func() { sub.subscribe("v", true) }); n != 1 {
		t.Errorf("SUBSCRIBED takes %d round trips", n)
	}
	pub.emit("t", 1, 0)
	if n := w.roundTrips(func() { pub.publish("t", 2) }); n != 1 {
		t.Errorf("PUBLISHED takes %d round trips", n)
	}
}

func TestKeptTopicIsJoinedLocally(t *testing.T) {
	t.Parallel()
	w := newDistantWorld(t)
	w.subscriber("a", "t")
	pub := w.session("b", 0)
	late := w.subscriber("a")
	pub.publish("t", 1)
	pub.emit("t", 2, 0)
	var first *subscriber
	if n := w.roundTrips(func() {
		first = w.subscriber("a", "t")
		late.subscribe("t", true)
	}); n != 0 {
		t.Errorf("%d round trips", n)
	}
	late.close()
	pub.publish("t", 3)
	late.connect("b")
	first.has("2 3")
	late.has("2 3")
}

func TestBarrierExcludesEventsInTransit(t *testing.T) {
	t.Parallel()
	for _, option := range []codec.DictEntry{{Key: "x_barrier", Value: 1}, {Key: "get_retained", Value: true}} {
		for _, resumesFirst := range []bool{true, false} {
			w := newDistantWorld(t)
			w.subscriber("a", "t")
			s := w.session("a", 0)
			positions := s.await(s.ask(wamp.Subscribe, keepOption, wamp.TopicPosition))[2]
			s.onEvent = func(subscription, _ uint64, _ []any) {
				if subscription != positions {
					t.Errorf("with %s, the subscription begins with an earlier event", option.Key)
				}
			}
			resume := func() { s.await(s.ask(wamp.Call, codec.Dict{}, wamp.ProcedureResume, []any{nil})) }
			if resumesFirst {
				resume()
			}
			w.session("b", 0).emit("t", 1, 0)
			s.await(s.ask(wamp.Subscribe, codec.Dict{keepOption[0], option}, "t"))
			if !resumesFirst {
				resume()
			}
			w.Advance(time.Second)
		}
	}
}

func TestConfirmationEndsWithTheLastSubscriber(t *testing.T) {
	t.Parallel()
	w := newDistantWorld(t)
	sub := w.subscriber("a", "u")
	w.subscriber("a", "t").close()
	w.Advance(time.Second)
	sub.subscribe("t", true)
	w.session("b", 0).publish("t", 1)
	sub.has("1")
}

// A session without positions keeps the topic, but does not make the worker follow the sources.
func TestFirstReaderNeedsANewConfirmation(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	plain := w.session("a", 0)
	plain.await(plain.ask(wamp.Subscribe, keepOption, "t"))
	w.session("b", 0).publish("t", 1)
	sub := w.subscriber("a", "t")
	sub.connect("b")
	sub.has("")
}

func TestReturningClientMayBeAheadOfItsNewNode(t *testing.T) {
	t.Parallel()
	w := newDistantWorld(t)
	w.subscriber("a", "u")
	sub := w.subscriber("b", "t")
	pub := w.session("b", 0)
	pub.emit("u", 1, 0)
	pub.emit("t", 2, 0)
	sub.topics = nil
	sub.connect("a")
	sub.subscribe("u", true)
	pub.publish("u", 3)
	sub.has("2 3", "not_resumed t")
}

func TestLocalStartNeedsReachableSources(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	w.subscriber("a", "t")
	w.Isolated["b"] = true
	w.Advance(5 * time.Second)
	w.subscriber("a", "t")
	if n := w.node("a").Worker(0).Stats().LocalStarts; n != 0 {
		t.Errorf("%d local starts", n)
	}
}

// Live events arrive between the slices of a page, and its later readers must not lose them.
func TestManyReadersCatchUpTogetherInShortSteps(t *testing.T) {
	t.Parallel()
	const readers, missed = 40, 1000
	w := newResumeWorld(t, 1, "a", "b")
	pub := w.session("b", 0)
	all := make([]*subscriber, readers)
	for i := range all {
		all[i] = w.subscriber("a", "t")
		all[i].close()
	}
	for n := range missed {
		pub.emit("t", n+1, 0)
	}
	w.Latency = roundTrip / 2
	loop := w.node("a").Loops[0]
	last := missed
	w.AroundIteration = func(turn func()) {
		before := loop.Sent
		turn()
		if loop.Sent-before > 10_000 {
			t.Errorf("%d messages in one iteration", loop.Sent-before)
		}
	}
	for _, sub := range all {
		sub.beginResume("a")
	}
	for range 50 { // two and a half round trips
		w.Advance(10 * time.Millisecond)
		last++
		pub.emit("t", last, 0)
	}
	if n := len(all[readers-1].events); n < missed {
		t.Errorf("the last reader has only %d events", n)
	}
	w.Advance(time.Second)
	for _, sub := range all {
		sub.has(count(1, last))
	}
}

// The decoders of all releases reject a page with more than 4,096 records.
func TestReplayOfManyTinyEvents(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	sub := w.subscriber("a", "t")
	pub := w.session("b", 0)
	sub.close()
	for n := range 4500 {
		pub.queue(wamp.Publish, codec.Dict{}, "t", []any{n + 1})
	}
	sub.connect("a")
	sub.has(count(1, 4500))
}

func TestDistantReplicaGetsManyPagesPerRoundTrip(t *testing.T) {
	t.Parallel()
	w := newDistantWorld(t)
	sub := w.subscriber("a")
	pub := w.session("a", 0)
	for i := range 10 {
		sub.subscribe(fmt.Sprint("t", i), true)
	}
	w.Advance(5 * time.Second)
	for n := range 80 { // 27 pages
		pub.emit(fmt.Sprint("t", n%10), n, 100<<10)
	}
	if n := w.roundTrips(func() { pub.await(pub.request) }); n > 12 {
		t.Errorf("%d round trips", n)
	}
}

// SUBSCRIBED does not wait for a very late confirmation. The source knows the topic, so its buffer
// is the cause of the gap.
func TestEvictionAfterALateConfirmationIsReportedAsEvicted(t *testing.T) {
	t.Parallel()
	w := newReplayBudgetWorld(t, budgetForFiveEvents, 1, "a", "b")
	sub := w.subscriber("a", "u")
	pub := w.session("b", 0)
	pub.publish("u", 0)
	w.subscriber("b", "t")
	w.Latency = 1600 * time.Millisecond
	sub.subscribe("t", true)
	for n := range 7 {
		pub.emit("t", n+1, 200<<10)
	}
	w.Latency = 0
	w.Advance(10 * time.Second)
	sub.has("0 3 4 5 6 7", "evicted b t")
}

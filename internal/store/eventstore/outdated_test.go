package eventstore_test

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/store/eventstore"
	"kleeblatt/internal/wamp"
)

func TestReplayContinuesWhileSubscriptionsChange(t *testing.T) {
	t.Parallel()
	w := newDistantWorld(t)
	sub, pub := w.subscriber("a", "t"), w.session("b", 0)
	sub.close()
	for n := 1; n <= 4; n++ {
		pub.await(pub.emit("t", n, eventstore.MaxEventBytes/2))
	}
	sub.beginResume("a")
	for range 20 {
		sub.ask(wamp.Subscribe, keepOption, fmt.Sprint("v", sub.request))
		w.Advance(roundTrip / 2)
	}
	sub.has("1 2 3 4")
}

func TestPageDoesNotSkipEventsOfALaterSubscription(t *testing.T) {
	t.Parallel()
	w := newDistantWorld(t)
	sub, pub := w.subscriber("a", "t"), w.session("b", 0)
	sub.close()
	for n := 1; n <= 2; n++ {
		pub.await(pub.emit("t", n, eventstore.MaxEventBytes/2))
	}
	sub.beginResume("a")
	sub.subscribe("u", true) // the second page has just been requested
	pub.emit("u", 3, 0)
	pub.emit("t", 4, 0)
	w.Advance(time.Second)
	sub.has("1 2 3 4")
}

func TestGapNamesItsTopicAfterAnUnsubscribe(t *testing.T) {
	t.Parallel()
	for _, ended := range []string{"t", "u", "v"} {
		w := newDistantWorld(t)
		sub, pub := w.subscriber("a", "t", "u", "v"), w.session("b", 0)
		sub.close()
		for n := 1; n <= 8; n++ {
			pub.await(pub.emit("v", n, eventstore.DefaultBufferBytes/8))
		}
		call := sub.beginResume("a")
		sub.ask(wamp.Unsubscribe, sub.subscribe(ended, false))
		if sub.await(call); ended == "v" {
			sub.has("")
		} else {
			sub.has(count(2, 8), "evicted b v")
		}
	}
}

func TestReplayFromAReplicaContinuesWhileSubscriptionsChange(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	sub, pub := w.subscriber("a", "t"), w.session("b", 0)
	sub.close()
	for n := 1; n <= 4; n++ {
		pub.await(pub.emit("t", n, eventstore.MaxEventBytes/2))
	}
	w.stop("b")
	w.add("c")
	w.Latency = roundTrip / 2
	sub.beginResume("c")
	for range 20 {
		sub.ask(wamp.Subscribe, keepOption, fmt.Sprint("v", sub.request))
		w.Advance(roundTrip / 2)
	}
	sub.has("1 2 3 4")
}

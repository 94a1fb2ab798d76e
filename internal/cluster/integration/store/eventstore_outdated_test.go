package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
)

// halfOfAPage is the padding with which each event needs a fetch of its own.
const halfOfAPage = 128 << 10

func TestReplayContinuesWhileSubscriptionsChange(t *testing.T) {
	t.Parallel()
	w := newDistantWorld(t)
	sub := w.subscriber("a", "t")
	pub := w.session("b", 0)
	sub.close()
	for n := 1; n <= 4; n++ {
		pub.await(pub.emit("t", n, halfOfAPage))
	}
	sub.beginResume("a")
	for range 20 {
		sub.ask(wamp.Subscribe, keepOption, fmt.Sprint("v", sub.request))
		w.Advance(roundTrip / 2)
	}
	sub.has("1 2 3 4")
}

// Every confirmation times out, so each page predates an unconfirmed subscription.
func TestSubscribingOnASlowLinkStopsNoOtherTopic(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		lagSeconds int
		resumes    bool
	}{
		"live":                        {lagSeconds: 5},
		"resumed with unmatched seen": {lagSeconds: 5, resumes: true},
		"beyond the fetch timeout":    {lagSeconds: 13},
	} {
		t.Run(name, func(t *testing.T) {
			w := newResumeWorld(t, 1, "a", "b")
			sub := w.subscriber("a", "t")
			pub := w.session("b", 0)
			w.slowDown(time.Duration(test.lagSeconds) * time.Second)
			if test.resumes {
				sub.seen = append(sub.seen, []any{sub.subscribe("t", false), 1})
				sub.beginResume("a")
			}
			const seconds = 55
			for n := 1; n <= seconds; n++ {
				pub.emit("t", n, 0)
				sub.ask(wamp.Subscribe, keepOption, fmt.Sprint("v", n))
				w.Advance(time.Second)
			}
			if len(sub.events) < seconds-3*test.lagSeconds {
				t.Errorf("only %d of %d events have arrived", len(sub.events), seconds)
			}
			w.Advance(time.Duration(4*test.lagSeconds) * time.Second)
			sub.gaps = slices.DeleteFunc(sub.gaps, func(gap string) bool { return !strings.HasSuffix(gap, "t") })
			sub.has(count(1, seconds))
		})
	}
}

// slowDown raises the round-trip time gradually, so that no link falls silent.
func (w *resumeWorld) slowDown(roundTrip time.Duration) {
	for w.Latency < roundTrip/2 {
		w.Latency += 250 * time.Millisecond
		w.Advance(2 * time.Second)
	}
}

func TestPageDoesNotConfirmALaterSubscription(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	sub := w.subscriber("a", "t")
	pub := w.session("b", 0)
	w.slowDown(8 * time.Second)
	sub.beginResume("a")
	w.Advance(2 * time.Second)
	sub.subscribe("u", true)
	pub.emit("u", 1, 0) // b has sent the page, and does not know of u yet
	w.Advance(30 * time.Second)
	sub.has("", "no_start b u")
}

func TestPageDoesNotSkipEventsOfALaterSubscription(t *testing.T) {
	t.Parallel()
	w := newDistantWorld(t)
	sub := w.subscriber("a", "t")
	pub := w.session("b", 0)
	sub.close()
	for n := 1; n <= 2; n++ {
		pub.await(pub.emit("t", n, halfOfAPage))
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
		w := newReplayBudgetWorld(t, budgetForFiveEvents, 1, "a", "b")
		w.Latency = roundTrip / 2
		sub := w.subscriber("a", "t", "u", "v")
		pub := w.session("b", 0)
		sub.close()
		for n := 1; n <= 6; n++ {
			pub.await(pub.emit("v", n, 200<<10))
		}
		call := sub.beginResume("a")
		sub.ask(wamp.Unsubscribe, sub.subscribe(ended, false))
		sub.await(call)
		if ended == "v" {
			sub.has("")
		} else {
			sub.has(count(2, 6), "evicted b v")
		}
	}
}

func TestReplayFromAReplicaContinuesWhileSubscriptionsChange(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	sub := w.subscriber("a", "t")
	pub := w.session("b", 0)
	sub.close()
	for n := 1; n <= 4; n++ {
		pub.await(pub.emit("t", n, halfOfAPage))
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

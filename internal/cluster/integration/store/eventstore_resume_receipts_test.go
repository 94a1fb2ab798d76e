package integration

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// publishBatch publishes the values in one loop iteration, and returns their receipts.
func (p *oncePublisher) publishBatch(topic string, values ...int) (receipts []any) {
	first := p.request + 1
	for _, n := range values {
		p.queue(wamp.Publish, codec.Dict{
			{Key: "acknowledge", Value: true}, {Key: "x_once", Value: []any{onceSequenceName, n}},
		}, topic, []any{n, ""})
	}
	for request := first; request <= p.request; request++ {
		receipts = append(receipts, lookup(p.await(request)[3], "x_receipt"))
	}
	return receipts
}

func TestOrderHoldsWhenAConnectionBreaksWithinABatch(t *testing.T) {
	t.Parallel()
	for received := 1; received <= 4; received++ {
		t.Run(fmt.Sprint("after ", received), func(t *testing.T) {
			w := newResumeWorld(t, 1, "a", "b", "c", "d")
			sub := w.subscriber("d", "t")
			pub := &oncePublisher{w: w}
			w.Hold("a", "d")
			pub.connect("a")
			receipts := pub.publishBatch("t", 1, 2, 3, 4)
			if receipts[0] != receipts[3] {
				t.Error("the batch does not share its receipt")
			}
			pub.receipt = receipts[received-1]
			pub.connect("b")
			pub.publish("t", []int{1, 2, 3, 4, 5}[received:]...)
			w.Advance(500 * time.Millisecond)
			sub.has("")
			w.Release("a", "d")
			w.Advance(100 * time.Millisecond)
			sub.has("1 2 3 4 5")
		})
	}
}

func TestRetriesDoNotWaitForTheirOriginals(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c", "d")
	sub := w.subscriber("d", "t")
	pub := &oncePublisher{w: w}
	pub.connect("a")
	pub.publish("t", 1)
	w.Hold("a", "d")
	pub.receipt = pub.publishBatch("t", 1, 2, 3)[0]
	pub.connect("b")
	pub.publish("t", 2, 3, 4)
	sub.has("1 2 3 4")
	w.Release("a", "d")
	w.Advance(5 * time.Second)
	sub.has("1 2 3 4")
}

// Event 1 precedes the subscription. Its retry reaches the resumed reader before the replay of
// event 2, which the client has.
func TestRetryFromBeforeTheSubscriptionCausesNoNoticeAfterAResume(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	pub := &oncePublisher{w: w}
	pub.connect("a")
	pub.publish("t", 1)
	sub := w.subscriber("a", "t")
	pub.publish("t", 2)
	sub.close()
	pub.receipt = nil
	pub.connect("b")
	pub.publish("t", 1, 2, 3)
	w.Hold("a", "b")
	sub.beginResume("b")
	w.Advance(100 * time.Millisecond)
	w.Release("a", "b")
	w.Advance(time.Second)
	sub.has("2 3")
}

// The client has event 2, which no replay brings again, and subscribes to the topic of event 1 only
// after its resume.
func TestRetryCausesNoNoticeOnASubscriptionThatFollowsTheResume(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	sub := w.subscriber("a", "other", "ended")
	pub := &oncePublisher{w: w}
	pub.connect("a")
	pub.publish("new", 1)
	pub.publish("ended", 2)
	sub.close()
	sub.topics = []string{"other"}
	sub.connect("b")
	sub.subscribe("new", true)
	sub.gaps = nil // not_resumed
	pub.receipt = nil
	pub.connect("b")
	pub.publish("new", 1, 3)
	w.Advance(time.Second)
	sub.has("2 3")
}

func TestReceiptOfARetryDoesNotReplaceALaterOne(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c", "d")
	sub := w.subscriber("d", "t")
	pub := &oncePublisher{w: w}
	pub.connect("a")
	pub.publish("t", 1)
	w.Hold("a", "d")
	pub.receipt = pub.publishBatch("t", 2, 1)[0]
	pub.connect("b")
	pub.publish("t", 3)
	w.Release("a", "d")
	w.Advance(time.Second)
	sub.has("1 2 3")
}

// The replay from each node has to wait for the other, and the receipts name publications that the
// subscriber does not get.
func TestReplayFollowsAPublisherBackAndForth(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	w.subscriber("a", "other")
	sub := w.subscriber("c", "t")
	pub := &oncePublisher{w: w}
	sub.close()
	for i, node := range []string{"a", "b", "a", "b", "a"} {
		pub.connect(node)
		pub.publish("t", 2*i+1)
		pub.publish("other", 2*i+2)
	}
	sub.beginResume("c")
	w.Advance(time.Second)
	sub.has("1 3 5 7 9")
}

// The replay from a waits for b, and that from b for the long backlog of c.
func TestReplayWaitsForASourceThatIsItselfWaiting(t *testing.T) {
	t.Parallel()
	const backlog = 7 // pages
	w := newResumeWorld(t, 1, "a", "b", "c", "d")
	sub := w.subscriber("d", "t")
	pub := &oncePublisher{w: w}
	sub.close()
	pub.connect("c")
	for n := 1; n <= backlog; n++ {
		pub.receipt = lookup(pub.await(pub.emit("t", n, 130<<10))[3], "x_receipt")
	}
	pub.connect("b")
	pub.publish("t", backlog+1)
	second := &oncePublisher{w: w, sequence: "0123456789abcdef0123456789abcdef"}
	for i, node := range []string{"b", "a"} {
		second.connect(node)
		second.publish("t", backlog+2+i)
	}
	sub.after = func() { w.Hold("c", "d") }
	sub.beginResume("d")
	for range 2 * backlog {
		w.Advance(500 * time.Millisecond)
		w.Release("c", "d")
	}
	sub.has(count(1, backlog+3))
}

// The client has event 2, and resumes twice before the retry of event 1. Its position must record
// whether it has subscribed to the topic of event 1 before or after it got event 2.
func TestPositionRecordsThatASubscriptionFollowsSeenEvents(t *testing.T) {
	t.Parallel()
	for _, subscribesLater := range []bool{true, false} {
		w := newResumeWorld(t, 1, "a", "b")
		sub := w.subscriber("a", "other", "ended")
		pub := &oncePublisher{w: w}
		pub.connect("a")
		pub.publish("new", 1)
		if !subscribesLater {
			sub.subscribe("new", true)
			w.Advance(5 * time.Second)
		}
		pub.publish("ended", 2)

		sub.close()
		sub.topics = slices.DeleteFunc(sub.topics, func(topic string) bool { return topic == "ended" })
		sub.connect("b")
		w.Advance(time.Second)
		if subscribesLater {
			sub.subscribe("new", true)
		}
		for _, node := range []string{"a", "b"} {
			w.Advance(time.Second)
			sub.close()
			sub.connect(node)
		}
		sub.gaps = nil // not_resumed

		pub.receipt = nil
		pub.connect("b")
		pub.publish("new", 1, 3)
		w.Advance(time.Second)
		if subscribesLater {
			sub.has("2 3")
		} else {
			sub.has("2 3", "out_of_order b new")
		}
	}
}

package eventstore_test

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// publishBatch publishes the values in one loop iteration, and returns their receipts.
func (p *oncePublisher) publishBatch(topic string, values ...int) (receipts []any) {
	first := p.request + 1
	for _, n := range values {
		p.queue(wamp.Publish, codec.Dict{{Key: "acknowledge", Value: true}, {Key: "x_once", Value: []any{onceStreamName, n}}}, topic, []any{n, ""})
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
			sub, pub := w.subscriber("d", "t"), &oncePublisher{w: w}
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
	sub, pub := w.subscriber("d", "t"), &oncePublisher{w: w}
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

func TestReceiptOfARetryDoesNotReplaceALaterOne(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c", "d")
	sub, pub := w.subscriber("d", "t"), &oncePublisher{w: w}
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

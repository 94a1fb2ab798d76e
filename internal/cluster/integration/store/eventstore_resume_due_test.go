package integration

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The events exceed what the node can buffer, within the period of the positions.
func TestWithheldEventsDoNotEvictThePosition(t *testing.T) {
	const events, size = 700, 100_000
	for name, publish := range map[string]func(c *subscriber, backend *session, n int){
		"its own": func(c *subscriber, _ *session, n int) { c.emit("feed", n, size) },
		"for other recipients": func(c *subscriber, backend *session, n int) {
			backend.emit("feed", n, size, codec.DictEntry{Key: "exclude", Value: []uint64{c.id}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newResumeWorld(t, 1, "a")
			c := w.subscriber("a", "feed")
			backend := w.session("a", 0)

			for n := range events {
				publish(c, backend, n)
			}
			c.close()
			backend.publish("feed", 1)
			c.connect("a")

			c.has("1")
		})
	}
}

func TestSmallWithheldEventsMakeAPositionDue(t *testing.T) {
	w := newResumeWorld(t, 1, "a")
	c := w.subscriber("a", "feed")
	before := c.position

	for n := range 1024 {
		c.emit("feed", n, 0)
	}

	if c.position == before {
		t.Error("the client has no new position after 1,024 of its own events")
	}
}

// Each position of this client lists all subscriptions, and so takes over 100 KB.
func TestLargePositionFollowsABusyTopic(t *testing.T) {
	const subscriptions, size = 10_000, 10_000
	w := newResumeWorld(t, 1, "a")
	c := w.subscriber("a", "feed")
	var last uint64
	for i := range subscriptions {
		c.queue(wamp.Subscribe, codec.Dict{{Key: "x_keep", Value: true}}, fmt.Sprint("device", i))
		last = c.request
	}
	c.await(last)
	w.Advance(time.Second)
	backend := w.session("a", 0)

	for n := range 200 {
		backend.emit("feed", n, size)

		if behind := len(c.seen) * size; behind > 256<<10 {
			t.Fatalf("the position is %d bytes of events behind, want at most 256 KiB", behind)
		}
	}
}

package integration

import (
	"fmt"
	"testing"
	"time"
)

// Both nodes hand their topics to the other one, which has confirmed them before. Neither has
// committed the events yet.
func TestNodesThatLeaveTogetherStoreTheirTopics(t *testing.T) {
	t.Parallel()
	for _, delay := range []time.Duration{0, 2 * time.Millisecond, 20 * time.Millisecond} {
		for _, lost := range []string{"", "a", "b"} {
			w := newDurableWorld(t, "a", "b")
			for i := range rooms {
				w.publish("a", "realm1", "", fmt.Sprint("room.", i), "1")
			}
			w.Latency = 5 * time.Millisecond
			w.node("a").Leave(0)
			w.Advance(delay)
			w.node("b").Leave(0)
			w.Advance(100 * time.Millisecond)
			w.Latency = 0
			w.stop("a", "b")
			delete(w.disks, lost)
			w.boot("a", "b")
			for i := range rooms {
				w.expectHistory(fmt.Sprint("room.", i), "1")
			}
		}
	}
}

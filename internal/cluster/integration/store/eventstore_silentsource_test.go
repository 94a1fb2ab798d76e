package integration

import (
	"testing"
	"time"
)

// The subscriber's node has had no subscriber, so it does not know how far the silent node had got.
func TestSubscriptionBesideASilentNodeGetsNoEarlierEvents(t *testing.T) {
	t.Parallel()

	for name, end := range map[string]func(*resumeWorld, *subscriber){
		"the node returns": func(w *resumeWorld, _ *subscriber) { w.Isolated["a"] = false },
		"the node is lost": func(w *resumeWorld, _ *subscriber) { w.Advance(40 * time.Second) },
		"after a reconnect": func(w *resumeWorld, s *subscriber) {
			s.connect("b")
			w.Advance(40 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newResumeWorld(t, 1, "a", "b", "c")
			earlier := w.subscriber("b", "t")
			w.session("a", 0).publish("t", 1, 2)
			w.Isolated["a"] = true
			w.Advance(500 * time.Millisecond)

			later := w.subscriber("c", "t")
			w.session("b", 0).publish("t", 3)
			w.Advance(5 * time.Second)

			end(w, later)
			w.Advance(10 * time.Second)

			earlier.hasEvents("1 2 3")
			later.hasEvents("3")
		})
	}
}

func TestSubscriptionBesideASilentNodeGetsItsLaterEvents(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	w.subscriber("b", "t")
	publisher := w.session("a", 0)
	publisher.publish("t", 1)
	w.Isolated["a"] = true
	w.Advance(500 * time.Millisecond)

	later := w.subscriber("c", "t")
	publisher.publish("t", 2, 3)
	w.Isolated["a"] = false
	w.Advance(10 * time.Second)

	later.has("2 3")
}

package integration

import (
	"slices"
	"testing"
	"time"
)

// A subscription that starts during a replay skips the events of the sources that have not
// confirmed it. Only those that had events for it cause a notice.
func TestSkippingAQuietSourceCausesNoGap(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	sub := w.subscriber("b", "t")
	w.subscriber("b", "u", "busy.", "quiet", "quiet.")
	w.SetPartitioned(w.node("a"), true)
	pub := w.session("b", 0)
	pub.publish("u", 1)
	pub.publish("busy.x", 2)
	pub.publish("t", 3)
	sub.connect("a")
	for _, topic := range []string{"u", "busy.", "quiet", "quiet."} {
		sub.subscribe(topic, true)
	}
	w.SetPartitioned(w.node("a"), false)
	w.Advance(5 * time.Second)
	if want := []string{"no_start b busy.,u"}; !slices.Equal(sub.gaps, want) {
		t.Errorf("the client has the gaps %q, want %q", sub.gaps, want)
	}
}

func TestSubscribingDuringAReplayFromADrainedNodeCausesNoGap(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	sub := w.subscriber("a", "t")
	pub := w.session("b", 0)
	w.subscriber("a", "u")
	w.Advance(time.Second)
	pub.publish("u", 1)
	pub.publish("t", 2)
	sub.close()
	w.Hold("c", "b") // b stays reachable while it waits for this replica
	w.node("b").Retire()
	w.Advance(10 * time.Millisecond)
	w.Hold("b", "a")
	sub.beginResume("a")
	sub.subscribe("u", true)
	w.Release("b", "a")
	w.Advance(time.Second)
	sub.has("2")
}

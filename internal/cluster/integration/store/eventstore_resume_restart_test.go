package integration

import (
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/simnode"
)

// The peer lists the kept subscriptions while it is still removing those of the crashed
// incarnation.
func TestRestartedNodeKeepsItsEarlierSubscriptions(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a")
	w.Configure = func(c *simnode.Config) { c.ClusterStepLimit = 1 }
	w.add("b")
	topics := strings.Fields(count(1, 50))
	sub := w.subscriber("a", topics...)
	w.Kill(w.node("a"))
	w.Advance(time.Second)
	w.add("a")
	pub := w.session("a", 0)
	for i, topic := range topics {
		pub.publish(topic, i)
	}
	sub.connect("b")
	if len(sub.events) != len(topics) {
		t.Errorf("the client has %d of %d events, and the gaps %.200q", len(sub.events), len(topics), sub.gaps)
	}
}

func TestNodeStartsAndStopsWhileTheClientIsAway(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 2, "a")
	sub := w.subscriber("a", "t", "u")
	sub.close()
	w.add("b")
	w.session("b", 0).publish("t", 1, 2)
	w.stop("b")
	w.add("c")
	w.stop("a") // forwards its copy
	sub.connect("c")
	sub.has("1 2")
}

func TestStoppedNodeDoesNotConfirmASubscriptionThatItKeptLate(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a")
	sub := w.subscriber("a", "t", "u")
	sub.close()
	w.addAlone("b")
	w.subscriber("b", "u")
	pub := w.session("b", 0)
	pub.publish("t", 1)
	w.introduce("a", "b")
	w.subscriber("a", "t")
	pub.publish("t", 2)
	w.stop("b")
	sub.connect("a")
	sub.has("2", "no_start b t,u")
}

// The last step of a shutdown is too short for a copy that takes several round trips.
func TestCopiesAreForwardedDuringTheDrain(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	sub := w.subscriber("a", "t")
	pub := w.session("b", 0)
	sub.close()
	for n := 1; n <= 4; n++ {
		pub.await(pub.emit("t", n, 200<<10))
	}
	w.stop("b")
	w.add("b")
	a := w.node("a")
	a.Leave(time.Millisecond)
	a.Drain()
	w.Advance(time.Second)
	w.Hold("b", "a")
	a.Retire()
	w.Advance(1100 * time.Millisecond)
	w.Kill(a)
	sub.connect("b")
	w.Advance(5 * time.Second)
	sub.has("1 2 3 4")
}

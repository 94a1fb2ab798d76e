package eventstore_test

import (
	"strings"
	"testing"
	"time"

	"kleeblatt/chaos/simnode"
)

// The peer lists the kept subscriptions while it is still removing those of the crashed incarnation.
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

package cluster_test

import (
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/cluster"
)

// If c left before it had linked to a, only b could tell a that c holds no events. But b leaves too.
func TestNodeThatLeavesRightAfterItsStartIsNotMissed(t *testing.T) {
	t.Parallel()
	w := newDurableWorld(t, "a", "b")
	w.publish("a", "realm1", "", "room.1", "1")
	w.Hold("a", "c")
	w.Hold("c", "a")
	w.boot("c")
	w.Advance(100 * time.Millisecond)
	c, isHandedOver := w.node("c"), false
	c.SetLeaving()
	c.Later(0, func() { c.Cluster().Leave(cluster.HandoverTimeout, func() { isHandedOver = true }) })
	for step := 0; !isHandedOver; step++ {
		if step == 30 {
			w.Release("a", "c")
			w.Release("c", "a")
		}
		w.Advance(10 * time.Millisecond)
	}
	w.stop("b", "c")
	w.Advance(time.Minute)
	if got := w.readHistory("a", "room.1", ""); !strings.Contains(got, `"args":["1"]`) || strings.Contains(got, `"complete":false`) {
		t.Errorf("the history is %s, want the event and no notice", got)
	}
}

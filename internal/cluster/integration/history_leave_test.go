package integration

import (
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/cluster"
)

// newWorldWithPendingLink returns the nodes a, b and c. c has just started, and its link to a is
// not up yet.
func newWorldWithPendingLink(t *testing.T) *durableWorld {
	w := newDurableWorld(t, "a", "b")
	w.publish("a", "realm1", "", "room.1", "1")
	w.Hold("a", "c")
	w.Hold("c", "a")
	w.boot("c")
	w.Advance(100 * time.Millisecond)
	return w
}

// handOverDuringPendingLink returns when a node has finished its handover. The link between a and c
// takes another 300 ms.
func (w *durableWorld) handOverDuringPendingLink(name string) {
	n := w.node(name)
	isHandedOver := false
	n.SetLeaving()
	n.Later(0, func() { n.Cluster().Leave(cluster.HandoverTimeout, func() { isHandedOver = true }) })
	for step := 0; !isHandedOver; step++ {
		if step == 30 {
			w.Release("a", "c")
			w.Release("c", "a")
		}
		w.Advance(10 * time.Millisecond)
	}
}

func (w *durableWorld) expectCompleteRead(node, topic, value string) {
	w.T.Helper()
	w.Advance(time.Minute)
	if got := w.readHistory(node, topic, ""); !strings.Contains(got, `"args":["`+value+`"]`) ||
		strings.Contains(got, `"complete":false`) {
		w.T.Errorf("the history is %s, want the event %s and no notice", got, value)
	}
}

// If c left before it had linked to a, only b could tell a that c holds no events. But b leaves
// too.
func TestNodeThatLeavesRightAfterItsStartIsNotMissed(t *testing.T) {
	t.Parallel()
	w := newWorldWithPendingLink(t)
	w.handOverDuringPendingLink("c")
	w.stop("b", "c")
	w.expectCompleteRead("a", "room.1", "1")
}

func TestLastNodeHandsOverToANodeThatIsJoining(t *testing.T) {
	t.Parallel()
	w := newWorldWithPendingLink(t)
	w.stop("b")
	w.Join(w.running["a"], "realm1").Send([]byte(`[16,1,{},"room.1",["2"]]`))
	w.Run()
	w.handOverDuringPendingLink("a")
	w.stop("a")
	w.expectCompleteRead("c", "room.1", "2")
}

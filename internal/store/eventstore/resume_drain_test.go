package eventstore_test

import (
	"testing"
	"time"

	"kleeblatt/internal/cluster"
)

// A stopping node uses the rest of drain_timeout to copy a backlog, and no more.
func TestDrainWaitsForASlowReplica(t *testing.T) {
	t.Parallel()
	for timeLeft, givesUp := range map[time.Duration]bool{200 * time.Millisecond: true, 5 * time.Second: false} {
		w := newResumeWorld(t, 1, "a", "b")
		a, sub := w.node("a"), w.subscriber("b", "t")
		sub.close()
		sub.session = nil
		w.Advance(time.Second)
		w.Hold("a", "b")
		pub := w.session("a", 0)
		for i := 1; i <= 30; i++ {
			pub.emit("t", i, 30<<10)
		}
		a.Later(0, func() {
			a.Cluster().Seal(100 * time.Millisecond)
			cluster.ExtendSeal(a.Cluster(), timeLeft)
		})
		w.Advance(500 * time.Millisecond)
		if isCopying := cluster.IsCopyingKeptEvents(a.Cluster()); isCopying == givesUp {
			t.Errorf("with %v left: copying after 500 ms = %v", timeLeft, isCopying)
		}
		w.Release("a", "b")
		if w.Advance(500 * time.Millisecond); !a.Cluster().Retired() {
			t.Errorf("with %v left, the node still waits", timeLeft)
		}
		w.Kill(a)
		if sub.connect("b"); !givesUp {
			sub.has(count(1, 30))
		}
	}
}

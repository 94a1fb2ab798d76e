package integration

import (
	"testing"
	"time"

	"kleeblatt/internal/testing/simnode/simtest"
)

// A stopping node uses the rest of drain_timeout to copy its kept events, and no more.
func TestDrainWaitsForASlowReplica(t *testing.T) {
	t.Parallel()
	for timeLeft, wantCopying := range map[time.Duration]bool{200 * time.Millisecond: false, 5 * time.Second: true} {
		w := simtest.NewTenantWorld(t, nil, "a", "b")
		a := w.Nodes[0]
		w.Join(1, "realm1").Request(`[32,1,{"x_keep":true},"t"]`)
		w.Advance(time.Second)
		w.Hold("a", "b")
		a.Later(0, func() {
			a.Cluster().Seal(100 * time.Millisecond)
			a.Cluster().ExtendSeal(timeLeft)
		})
		w.Advance(500 * time.Millisecond)
		if got := a.Cluster().IsCopyingKeptEvents(); got != wantCopying {
			t.Errorf("with %v left: copying after 500 ms = %v", timeLeft, got)
		}
		w.Release("a", "b")
		w.Advance(500 * time.Millisecond)
		if !a.Cluster().Retired() {
			t.Errorf("with %v left, the node waits although its replica has responded", timeLeft)
		}
	}
}

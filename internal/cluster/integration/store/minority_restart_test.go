package integration

import (
	"slices"
	"testing"
	"time"
)

func TestRestartBesideADeadNodeIsNoMinority(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	w.SetPartitioned(w.node("a"), true)
	w.Advance(15 * time.Second)
	m := w.mover("c", 0)

	w.stop("b")
	w.SetMember(w.node("c"), w.node("b"), false)
	w.Advance(time.Second)
	w.Latency = 20 * time.Millisecond
	w.add("b")
	w.Advance(10 * time.Second)

	if len(m.reaches) != 0 {
		t.Errorf("a client of the third node got the notices %v, want none", m.reaches)
	}
}

// Membership never reports the peers as dead here.
func TestMinorityLastsWhileMembershipLags(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	m := w.mover("a", 0)

	w.Isolated["a"] = true
	w.Advance(time.Minute)

	if !slices.Equal(m.reaches, []uint64{1}) {
		t.Errorf("a client of the cut-off node got the notices %v, want one that stays", m.reaches)
	}
}

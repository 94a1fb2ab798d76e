package integration

import (
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
)

func newFinalGapsWorld(t *testing.T) (*resumeWorld, *subscriber) {
	w := newResumeWorld(t, 2, "a", "b", "c")
	w.features = wamp.FeatureFinalGaps
	return w, w.subscriber("a", "t")
}

func hasFinalGap(s *subscriber) bool { return slices.Contains(s.gaps, "node_ended b t") }

func TestFinalGapFollowsTheEndOfAnIsolatedNode(t *testing.T) {
	t.Parallel()
	restart := func(w *resumeWorld) {
		w.Kill(w.node("b"))
		w.add("b")
	}
	forget := func(w *resumeWorld) {
		a := w.node("a")
		w.SetMember(a, w.node("b"), false)
		w.SetMember(w.node("c"), w.node("b"), false)
		w.Advance(5 * time.Second)
		a.Later(0, func() { a.Cluster().Forget("b") })
		w.Run()
	}

	for name, test := range map[string]struct {
		partition time.Duration
		end       func(*resumeWorld)
		isAway    bool // the subscriber has no session when the node ends
	}{
		"an early restart":                 {10 * time.Second, restart, false},
		"a restart after unreachable":      {2 * time.Minute, restart, false},
		"a restart while the client moves": {45 * time.Second, restart, true},
		"forget":                           {time.Minute, forget, false},
	} {
		t.Run(name, func(t *testing.T) {
			w, sub := newFinalGapsWorld(t)
			w.features = 0
			other := w.subscriber("a", "t")
			w.features = wamp.FeatureFinalGaps

			w.Isolated["b"] = true
			w.Advance(test.partition)
			w.session("b", 0).publish("t", 1)
			if hasFinalGap(sub) {
				t.Fatalf("during the partition, the gaps are %q", sub.gaps)
			}

			if test.isAway {
				sub.close()
			}
			test.end(w)
			w.Advance(5 * time.Second)
			if test.isAway {
				sub.connect("c")
			}
			w.Advance(5 * time.Second)

			if !hasFinalGap(sub) {
				t.Errorf("an acknowledged event is lost, and the gaps are %q", sub.gaps)
			}
			other.has("", "unreachable b t")
		})
	}
}

func TestNoFinalGapWithoutALoss(t *testing.T) {
	t.Parallel()
	w, sub := newFinalGapsWorld(t)

	w.Isolated["b"] = true
	w.Advance(10 * time.Second)
	w.session("b", 0).publish("t", 1)
	w.Advance(30 * time.Second)
	w.Restore(w.node("b"))
	w.Advance(15 * time.Second)

	w.stop("b")
	w.add("b")
	w.Advance(10 * time.Second)
	w.session("b", 0).publish("t", 2)
	w.Kill(w.node("b"))
	w.Advance(5 * time.Second)
	w.add("b")
	sub.connect("c")
	w.Advance(time.Minute)

	sub.has("1 2", "unreachable b t", "crashed b t")
}

package integration

import (
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/testing/simnode/simtest"
)

// In these tests, a node that counted as crashed returns, and then ends.

func TestNodeReturnsAndStopsWhileTheClientIsAway(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	early := w.subscriber("a", "t")
	w.Reject(w.node("b"))
	w.Advance(time.Second)
	late := w.subscriber("a", "t")
	early.close()
	late.close()
	w.Restore(w.node("b"))
	w.Advance(10 * time.Second)
	w.session("b", 0).publish("t", 1)
	w.stop("b")
	early.connect("a")
	early.has("1", "crashed b t")
	late.connect("a")
	late.has("1")
}

func TestNodeReturnsAndCrashesBeforeItConfirms(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 2, "a", "b")
	b := w.node("b")
	w.Reject(b)
	w.Advance(time.Second)
	sub := w.subscriber("a", "t")
	w.session("b", 1).publish("t", 1)
	w.Loops = slices.DeleteFunc(w.Loops, func(l *simtest.Loop) bool { return l == b.Loops[1] })
	w.Restore(b)
	w.Advance(8 * time.Second)
	w.Kill(b)
	w.Advance(5 * time.Second)
	if !slices.ContainsFunc(sub.gaps, func(gap string) bool { return gap != "crashed b t" }) {
		t.Errorf("an acknowledged event is lost, and the gaps are %q", sub.gaps)
	}
}

func TestCrashSoonAfterAReturnIsReported(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 2, "a", "b")
	sub := w.subscriber("a", "t")
	w.Reject(w.node("b"))
	w.Advance(time.Second)
	w.Restore(w.node("b"))
	w.Advance(10 * time.Second)
	w.Kill(w.node("b"))
	w.Advance(time.Second)
	sub.has("", "crashed b t", "crashed b t")
}

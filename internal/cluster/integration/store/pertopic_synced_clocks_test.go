package integration

import (
	"testing"
	"time"
)

func TestSlowClockOfOneOfTwoNodesDeletesNoSyncedEvent(t *testing.T) {
	t.Parallel()
	const today = 500_000 * time.Hour
	w := newDiskWorld(t)
	w.Skew = map[string]time.Duration{"a": today, "b": today - 48*time.Hour}
	w.with("a", "b")
	w.expectPublished(w.begin(w.node("a"), "on the correct node"), time.Second)
	w.expectPublished(w.begin(w.node("b"), "on the slow node"), time.Second)
	w.stop(w.node("a"))
	w.Advance(3 * time.Second)
	withheld := w.begin(w.node("b"), "during the restart")
	w.with("a").expectPublished(withheld, 5*time.Second)
	w.Skew["b"] = today
	w.restart("b")
	w.Advance(2 * time.Minute)
	w.expectReadable("app.room.", 2, 3)
}

func TestNodeThatStartsAloneWithASlowClockDeletesNoSyncedEvent(t *testing.T) {
	t.Parallel()
	const today = 500_000 * time.Hour
	w := newDiskWorld(t)
	w.Skew = map[string]time.Duration{"a": today, "b": today}
	w.with("a", "b").expectPublished(w.begin(w.node("a"), "before the stop"), time.Second)
	w.stop(w.node("a"))
	w.stop(w.node("b"))
	w.Skew["b"] -= 48 * time.Hour
	w.with("b").Advance(15 * time.Second)
	withheld := w.begin(w.node("b"), "alone")
	w.with("a").expectPublished(withheld, 5*time.Second)
	w.Skew["b"] = today
	w.restart("b")
	w.expectReadable("app.room.", 2, 2)
}

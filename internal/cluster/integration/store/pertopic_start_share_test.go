package integration

import (
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/simnode"
)

func TestRepairedOwnDiskSufficesWhileThePeerIsUnreachable(t *testing.T) {
	for _, c := range []struct {
		name                            string
		isReplaced, isRepaired, isReady bool
	}{
		{name: "repaired", isRepaired: true, isReady: true},
		{name: "still full"},
		{name: "replaced", isReplaced: true, isRepaired: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newDiskWorld(t).with("a", "b")
			a := w.node("a")
			b := w.node("b")
			w.fill(b)
			w.begin(a, "event")
			w.kill(b)
			if c.isReplaced {
				delete(w.disks, "b")
			}
			b = w.boot("b")
			w.fill(b)
			w.Advance(5 * time.Second)
			if b.Readiness().Ready {
				t.Fatal("the node is ready with a full disk")
			}
			w.Isolated["a"] = true
			if c.isRepaired {
				w.disks["b"].Err = nil
			}
			w.Advance(40 * time.Second) // beyond the join timeout
			if got := b.Readiness(); got.Ready != c.isReady {
				t.Fatalf("the readiness is %+v", got)
			}
		})
	}
}

// Each attempt of the peer repeats the events that b has, and ends with one that b refuses before
// it has committed those.
func TestRepeatedEventsDoNotKeepAFullNodeUnready(t *testing.T) {
	w := newDiskWorld(t)
	w.events = 3
	w.option = map[string]int{"a": 1, "b": 1}
	w.syncedBudget["b"] = 48 << 10
	configure := w.Configure
	w.Configure = func(c *simnode.Config) {
		configure(c)
		c.HistoryBatchBytes = 1 << 10
	}
	text := strings.Repeat("x", 10_000)
	w.with("a", "b").publishVia(w.node("a"), text, text, text)
	w.Advance(time.Second)
	w.kill(w.node("b"))
	w.publishVia(w.node("a"), text)
	b := w.boot("b")
	w.stall(b)
	for range 300 {
		w.Advance(100 * time.Millisecond)
		w.finishCommit(b)
	}
	w.expectReady("b", true)
}

package pertopic_test

import (
	"testing"
	"time"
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
			a, b := w.node("a"), w.node("b")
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

package gossip

import (
	"fmt"
	"maps"
	"testing"

	"pgregory.net/rapid"

	"kleeblatt/crdt"
)

// A peer is shown, changed, replaced by a snapshot and hidden while earlier updates are still
// queued. Each element is added and withdrawn exactly once, no step exceeds the portion, and the
// routing table ends up equal to the replica or empty.
func TestQueuedUpdatesSurviveHidingAtAnyPoint(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		incarnation := Incarnation{Epoch: 1, Nonce: 1}
		portion := rapid.IntRange(1, 6).Draw(t, "portion")
		m := New(Config{Name: "a", Incarnation: incarnation, Portion: portion})
		peer := m.getOrAddNode("b")
		peer.incarnation = incarnation
		peer.set = crdt.NewPart(incarnation)

		routed := map[string]bool{}
		shown := false
		step := func(f func()) {
			m.beginStep(1, nil)
			f()

			count := 0
			for _, e := range m.endStep() {
				switch e.Kind {
				case FxShow, FxHide:
					if shown == (e.Kind == FxShow) {
						t.Fatalf("the effect %q does not change whether the peer is shown", describe(&e))
					}
					if !shown && len(routed) > 0 {
						t.Fatalf("the peer is shown again before %v were unrouted", routed)
					}
					shown = !shown
				case FxAdd, FxRemove, FxUnroute:
					if routed[e.Element] == (e.Kind == FxAdd) {
						t.Fatalf("the effect %q does not change the routing table %v", describe(&e), routed)
					}
					if shown == (e.Kind == FxUnroute) {
						t.Fatalf("the effect %q is invalid while the peer has shown=%v", describe(&e), shown)
					}

					count++
					if e.Kind == FxAdd {
						routed[e.Element] = true
					} else {
						delete(routed, e.Element)
					}
				}
			}

			if count > portion {
				t.Fatalf("one step changed %v elements, want at most %v", count, portion)
			}
		}

		element := rapid.Map(rapid.IntRange(0, 19), func(i int) string { return fmt.Sprint(i) })
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			switch rapid.IntRange(0, 5).Draw(t, "action") {
			case 0:
				step(func() {
					if peer.isRoutedTo() {
						m.stopRouting(peer)
					} else {
						m.startRouting(peer)
					}
				})
			case 1:
				d := crdt.Delta{Incarnation: incarnation, From: peer.set.Version()}
				for _, e := range rapid.SliceOfN(element, 1, 12).Draw(t, "changed") {
					d.Ops = append(d.Ops, crdt.Op{Element: e, Add: rapid.Bool().Draw(t, "add")})
				}
				step(func() { m.applyDelta(peer, &bufferedDelta{delta: d}) })
			case 2:
				p := crdt.NewPart(incarnation)
				for _, e := range rapid.SliceOfN(element, 0, 30).Draw(t, "snapshot") {
					_, _ = p.Add(e)
				}
				step(func() { m.replaceSet(peer, p, "b") })
			default:
				step(func() { m.emitQueuedUpdates(peer) })
			}
		}

		for m.Backlog().Tellings > 0 {
			step(func() { m.emitQueuedUpdates(peer) })
		}

		want := map[string]bool{}
		if peer.isRoutedTo() {
			for _, e := range peer.set.Entries() {
				want[e.Element] = true
			}
		}
		if !maps.Equal(routed, want) {
			t.Fatalf("the routing table has %v, want %v", routed, want)
		}
		if got := len(peer.queuedRoutingUpdates); got > 0 {
			t.Fatalf("%v updates are queued, although the backlog is empty", got)
		}
	})
}

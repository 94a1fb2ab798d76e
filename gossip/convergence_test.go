package gossip

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// healTime is the deadline for convergence after all faults have ended. A lost response costs a
// timeout and a lost delta costs a digest comparison, and either may also hit the peer that would
// have repaired the other.
const healTime = 5 * time.Second

// TestF2b_AllTablesConverge checks these invariants under random faults:
//
//   - The effects agree with the OR-Sets.
//   - Each replica equals its owner's OR-Set at that incarnation and version.
//   - Versions never decrease, unless the OR-Set was forgotten.
//   - Nothing of a tombstoned incarnation is routed.
//   - An incarnation's sessions are reported gone only once.
//   - Digests are equal if and only if the tables are.
//   - The tables converge soon after the faults end.
func TestF2b_AllTablesConverge(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	rapid.Check(t, func(t *rapid.T) {
		names := []string{"a", "b", "c", "d"}[:rapid.IntRange(2, 4).Draw(t, "nodes")]
		w := newNetwork(t, rapid.Uint64().Draw(t, "seed"), names...)
		if rapid.Bool().Draw(t, "hasty") {
			w.cfg = Config{
				LeaveGrace: 500 * time.Millisecond, Retain: 2 * time.Second, HideAfter: time.Second,
				RetainBytes: rapid.SampledFrom([]int{1, 400, 1 << 20}).Draw(t, "retain"),
			}
		}
		w.cfg.Portion = rapid.SampledFrom([]int{1, 3, defaultElementsPerStep}).Draw(t, "portion")
		w.past = map[moment]string{}
		for _, h := range w.hosts {
			w.start(h, w.epoch)
		}

		who := func(label string) string { return rapid.SampledFrom(names).Draw(t, label) }
		for range rapid.IntRange(1, 25).Draw(t, "steps") {
			switch rapid.IntRange(0, 12).Draw(t, "what") {
			case 0, 1, 2, 3, 4:
				for range rapid.IntRange(1, 5).Draw(t, "changes") {
					w.propose(who("proposer"), rapid.IntRange(0, 2).Draw(t, "add") > 0,
						rapid.StringMatching("[a-f]").Draw(t, "element"))
				}
			case 5, 6:
				w.cut(who("from"), who("to"))
			case 7:
				w.heal(who("from"), who("to"))
			case 8:
				w.restart(who("restarted"))
			case 9:
				w.loss = rapid.SampledFrom([]float64{0, 0.3}).Draw(t, "loss")
			case 10:
				h := w.host(who("rival"))
				incarnation := Incarnation{
					Epoch: h.m.Self().Incarnation.Epoch + uint64(rapid.IntRange(0, 2).Draw(t, "ahead")),
					Nonce: 7,
				}
				w.feed(h, Input{Kind: InMember, Name: h.name, Incarnation: incarnation})
			case 11:
				w.probe(w.host(who("prober")), w.host(who("probed")))
			case 12:
				name := who("retired")
				w.feed(w.host(name), Input{Kind: InRetire})
				w.run(20 * time.Millisecond)
				w.restart(name)
			}

			w.run(time.Duration(rapid.SampledFrom([]int{0, 5, 20, 100, 700, 3000, 32000}).Draw(t, "ms")) *
				time.Millisecond)
			w.check()
		}

		w.healAll()
		w.loss = 0
		w.within(healTime)
		for _, h := range w.hosts {
			if h.alarms > 0 {
				t.Fatalf("%s has raised an alarm", h.name)
			}
		}
	})
}

// TestP5_SplitHeal partitions the cluster for ten minutes with churn on both sides. Each side keeps
// working. Within a second of healing, all live routes are back and no stale ones remain.
func TestP5_SplitHeal(t *testing.T) {
	left := []string{"a", "b"}
	right := []string{"c", "d", "e"}
	w := newNetwork(t, 5, append(left, right...)...)
	churn := func() {
		for _, h := range w.hosts {
			for range 3 {
				w.propose(h.name, w.rng.IntN(5) > 1, fmt.Sprint("topic-", w.rng.IntN(50)))
			}
		}
	}
	churn()
	w.within(healTime)

	for _, a := range left {
		for _, b := range right {
			w.cut(a, b)
		}
	}

	for i := range 300 {
		churn()
		w.run(2 * time.Second)
		if i == 20 {
			w.check()
			if got := len(w.host("a").routed); got != 1 {
				t.Fatalf("during the partition, a routes to %v peers, want 1: %v", got, w.dump())
			}
			if got := len(w.host("c").routed); got != 2 {
				t.Fatalf("during the partition, c routes to %v peers, want 2: %v", got, w.dump())
			}
		}
	}

	w.healAll()
	t.Log("converged after", w.within(time.Second))
}

// TestChangesTravelThroughThirdNode checks that a's changes reach c through b when a and c are
// partitioned, whether or not c still routes to a.
func TestChangesTravelThroughThirdNode(t *testing.T) {
	w := newNetwork(t, 7, "a", "b", "c")
	w.propose("a", true, "before")
	w.within(healTime)

	w.cut("a", "c")
	w.run(time.Second)
	w.propose("a", true, "suspect")
	w.run(2 * time.Second)
	c := w.host("c")
	if !c.routed["a"]["suspect"] {
		t.Fatalf("the change did not arrive through b: %v", w.dump())
	}
	if got := c.m.nodes["a"].state; got != Suspect {
		t.Fatalf("c sees a as %v, want %v: %v", got, Suspect, w.dump())
	}

	w.run(time.Minute)
	w.propose("a", true, "hidden")
	w.run(3 * time.Second)
	if c.routed["a"] != nil {
		t.Fatalf("c still routes to a after a minute without a link: %v", w.dump())
	}
	if !c.m.nodes["a"].set.Contains("hidden") {
		t.Fatalf("the replica of a hidden node is not updated: %v", w.dump())
	}
	w.check()

	w.healAll()
	w.within(time.Second)
}

// TestVersionAnnouncedBySWIMTriggersFetch checks that a version announced through membership
// triggers a fetch without waiting for a digest comparison.
func TestVersionAnnouncedBySWIMTriggersFetch(t *testing.T) {
	w := newNetwork(t, 7, "a", "b", "c")
	w.within(healTime)
	w.cut("a", "c")
	w.run(time.Second)
	w.propose("a", true, "x")
	w.run(50 * time.Millisecond)

	self := w.host("a").m.Self()
	w.feed(w.host("c"), Input{Kind: InHead, Name: "a", Incarnation: self.Incarnation, Version: self.Version})
	w.run(100 * time.Millisecond)

	if !w.host("c").routed["a"]["x"] {
		t.Fatal("the change did not arrive", w.dump())
	}
}

// TestJoinLarge checks that a joining node fetches 200,000 changing elements, from their owner or a
// third node, and that served snapshots are released afterwards (P12). A quick run has 20,000,
// which still exceed the log and so force a snapshot.
func TestJoinLarge(t *testing.T) {
	w := newNetwork(t, 9, "a", "b", "c")
	w.cut("a", "c")
	w.cut("b", "c")

	size := atScale(200_000)
	for i := range size {
		w.propose("a", true, fmt.Sprint("com.example.topic-", i))
	}
	for !w.host("b").m.shows("a") || w.host("b").m.nodes["a"].set.Len() != size {
		w.run(20 * time.Millisecond)
	}

	for _, source := range []string{"from its owner", "by a third party"} {
		w.restart("c")
		w.healAll()
		if source != "from its owner" {
			w.cut("a", "c")
		}

		c := w.host("c")
		begin := w.now
		for i := 0; ; i++ {
			w.propose("a", i%2 == 0, "com.example.flapping")
			w.run(20 * time.Millisecond)
			if n := c.m.nodes["a"]; n != nil && n.set != nil && n.set.Len() >= size {
				break
			}
			if w.now-begin > int64(20*time.Second) {
				t.Fatalf("the set did not arrive %v within 20 s: %v", source, w.dump())
			}
		}
		t.Log(source, "after", time.Duration(w.now-begin))
	}

	w.healAll()
	w.run(3 * time.Second)
	if !w.converged() {
		t.Fatalf("the tables differ 3 s after the network healed: %v", w.dump())
	}

	w.run(15 * time.Second)
	for _, h := range w.hosts {
		if len(h.m.servedSnapshots) != 0 {
			t.Errorf("%s still holds %d snapshots", h.name, len(h.m.servedSnapshots))
		}
	}
}

func (m *Machine) shows(name string) bool {
	n := m.nodes[name]
	return n != nil && n.isFullyRouted()
}

// TestReplicaBehindLogReceivesSnapshot checks that a node that has missed more than the log holds
// gets a snapshot, but emits effects only for the differences.
func TestReplicaBehindLogReceivesSnapshot(t *testing.T) {
	w := newNetwork(t, 3, "a", "b")
	for i := range 1000 {
		w.propose("a", true, fmt.Sprint("stays-", i))
	}
	w.propose("a", true, "goes")
	w.within(healTime)

	w.loss = 1
	w.propose("a", false, "goes")
	for i := range 20_000 {
		w.propose("a", i%2 == 0, "flaps")
	}
	w.propose("a", true, "comes")
	w.run(50 * time.Millisecond)

	w.loss = 0
	var reported []string
	w.trace = func(format string, args ...any) { reported = append(reported, fmt.Sprintf(format, args...)) }
	w.within(2 * time.Second)

	reported = slices.DeleteFunc(reported, func(s string) bool { return !strings.HasPrefix(s, "b: ") })
	want := "b: remove a goes, b: add a comes, b: reached a:"
	got := strings.Join(reported, ", ")
	if !strings.HasPrefix(got, want) {
		t.Errorf("the snapshot had the effects %.200s, want %s", got, want)
	}
	if len(reported) != 3 {
		t.Errorf("the snapshot had %v effects, want 3", len(reported))
	}
}

// The old replica stays routed until its replacement snapshot is complete.
func TestF2bOldReplicaIsRoutedWhileSnapshotIsBuilt(t *testing.T) {
	w := newNetwork(t, 3, "a", "b")
	for i := range 3000 {
		w.propose("a", true, fmt.Sprint("old-", i))
	}
	w.within(healTime)

	b := w.host("b")
	w.loss = 1
	for i := range 40_000 {
		w.propose("a", i%2 == 0, "flaps")
	}
	w.propose("a", true, "new")
	w.run(20 * time.Millisecond)

	w.loss = 0
	for !b.routed["a"]["new"] {
		if len(b.routed["a"]) < 3000 {
			t.Fatal("the old replica was dropped early")
		}
		w.run(time.Duration(step))
	}
	w.within(time.Second)
}

package integration

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/testing/simnode/simtest"
)

func TestCopyIsDroppedOnlyAfterBothReplicasHaveCommitted(t *testing.T) {
	for name, fail := range map[string]func(*diskWorld, ...*simtest.Node){
		"full": (*diskWorld).fill,
		"slow": (*diskWorld).stall,
	} {
		t.Run(name, func(t *testing.T) {
			w := newDiskWorld(t).with("a", "b", "c")
			replicas, others := w.placeRoom()
			fail(w, replicas[1])
			w.expectPublished(w.begin(others[0], "event"), 0)
			w.Advance(5 * time.Minute)
			if !slices.Contains(w.disksWith("event"), others[0].Name()) {
				t.Fatalf("the event is only on %q", w.disksWith("event"))
			}
			w.disks[replicas[1].Name()].Err = nil
			w.resume(replicas[1])
			w.Advance(70 * time.Second)
			expect(t, w.disksWith("event"), replicas[0].Name(), replicas[1].Name())
		})
	}
}

// The new nodes get equal copies from both old ones, so the second offer of each topic needs no
// events.
func TestEqualCopyInMemoryConfirmsNoHandover(t *testing.T) {
	for _, fault := range []string{"full", "slow"} {
		w := newDiskWorld(t).with("a", "b")
		c := w.join(w.live[0], 0, tenant)
		for i := range 20 {
			c.publish(fmt.Sprint("app.room.", i), fmt.Sprint(i), nil)
		}
		for _, name := range []string{"c", "d"} {
			if n := w.boot(name); fault == "full" {
				w.fill(n)
			} else {
				w.stall(n)
			}
		}
		w.Advance(5 * time.Minute)
		for i := range 20 {
			expect(t, w.disksWith(fmt.Sprint(i)), "a", "b")
		}
	}
}

func TestNodeLeavesTheRollOnlyAfterTwoZonesHaveCommitted(t *testing.T) {
	for _, c := range []struct {
		name   string
		peers  []string
		full   string
		leaves bool
	}{
		{"two zones", []string{"b1", "c1"}, "", true},
		{"one node", []string{"b1"}, "", false},
		{"one zone", []string{"b1", "b2"}, "", false},
		{"full disk", []string{"b1", "c1"}, "c1", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newDiskWorld(t).with("a1", "b1")
			w.placeRoom()
			for _, name := range c.peers[1:] {
				if n := w.boot(name); name == c.full {
					w.fill(n)
				}
			}
			w.Advance(3 * time.Second)
			leaver := w.live[0]
			w.stop(leaver)
			w.declareDead(leaver)
			if c.leaves {
				w.expectWhole("first")
			} else {
				w.expectAbsent(w.live[0], "a1")
			}
		})
	}
}

func TestRollChangesAreCommittedAtOnce(t *testing.T) {
	w := newDiskWorld(t).with("a", "b")
	storedRoll := func() string {
		records := w.disks["a"].Records()
		return records[slices.IndexFunc(records, func(r durable.Record) bool { return r.Key == durable.RollKey })].Value
	}
	before := storedRoll()
	w.boot("c")
	w.Advance(durable.CommitDelay / 2)
	if len(storedRoll()) <= len(before) {
		t.Fatal("the new node is not on the stored roll")
	}
}

// The leaving node stays on the roll, because its disk is the second copy. That is no failed
// handover, even if the disk is lost later.
func TestHandoverToTheOnlyPeerLeavesNoNoticeAfterAZoneIsReplaced(t *testing.T) {
	for _, outage := range []time.Duration{time.Second, 30 * time.Minute} {
		w := newDiskWorld(t).with("a1", "b1", "b2")
		w.placeRoom()
		crashed := w.node("b1")
		leaver := w.node("b2")
		w.Isolated[crashed.Name()] = true
		w.SetMember(leaver, crashed, false) // the survivor notices it later, so that the two losses overlap
		w.Advance(simtest.IdleDetection)
		w.stop(leaver)
		w.kill(crashed)
		w.Restore(crashed)
		w.declareDead(crashed)
		if err := leaver.Cluster().HandoverError(); err != nil {
			t.Fatal(err)
		}
		w.Advance(outage)
		for _, name := range []string{"b1", "b2"} {
			delete(w.disks, name)
			w.boot(name)
		}
		w.Advance(time.Minute)
		w.expectWhole("first")
	}
}

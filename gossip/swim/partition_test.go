package swim

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// Deadlines in virtual time.
const (
	joinBound  = 15 * time.Second // for nodes started together to see each other
	deathBound = 30 * time.Second // for all to declare an isolated node dead, even with 64 nodes
	healBound  = 10 * time.Second // for all to see each other after any partition (F5)
)

// A partition of any length heals automatically, even after serf has forgotten the members. No node
// is lost permanently, no incarnation is confused with another, and each side stays intact.
//
// The longest runs slow down gossip and widen the deadlines by the same factor. Rejoining, and
// serf's own reconnecting and reaping, keep their normal intervals.
func TestF5_PartitionsHeal(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	type run struct {
		nodes     int
		cut, calm time.Duration
	}
	runs := []run{{5, 30 * time.Second, 1}, {5, 5 * time.Minute, 1}, {5, time.Hour, 10}}
	if !raced {
		runs = append(runs, run{16, 30 * time.Second, 1})
	}
	if long() {
		runs = []run{
			{5, 25 * time.Hour, 10},
			{50, 30 * time.Second, 1}, {50, 5 * time.Minute, 1}, {50, time.Hour, 10}, {50, 25 * time.Hour, 100},
			{64, 30 * time.Second, 1}, {64, 5 * time.Minute, 1}, {64, time.Hour, 10}, {64, 25 * time.Hour, 100},
		}
	}

	for _, r := range runs {
		t.Run(fmt.Sprintf("%d nodes, %v", r.nodes, r.cut), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := newFleet(t, newMemNet(), 3)
				f.calm = r.calm
				f.add(1, r.nodes)
				f.allSee(joinBound * r.calm)

				// all seeds are on the near side
				near := f.fleetNodes[:(r.nodes+1)/2]
				far := f.fleetNodes[(r.nodes+1)/2:]
				f.net.split(addrs(near)...)
				cut := time.Now()
				f.await(deathBound*r.calm, "each side holds the other for dead", func() bool {
					return lost(near, far) && lost(far, near)
				})

				pass(r.cut - time.Since(cut))
				for _, side := range [][]*fleetNode{near, far} {
					if a, b := unseen(side); a != nil {
						t.Errorf("during the partition, %s lost %s on its own side", a.name, b.name)
					}
				}

				f.net.heal()
				t.Logf("healed after %v", f.allSee(healBound*r.calm))
				f.ledgers()
			})
		})
	}
}

// lost reports whether every node in these has declared every node in those dead.
func lost(these, those []*fleetNode) bool {
	for _, a := range these {
		for _, b := range those {
			if !a.isDead(b.name) {
				return false
			}
		}
	}
	return true
}

// After a partition too short for the cluster to agree on, all views are correct once the
// suspicions have expired, because false deaths were refuted.
func TestF1_ShortBreaksAreRefuted(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := launch(t, newMemNet(), 1, 9)
		for i := range 10 {
			f.net.split(f.fleetNodes[i%9].addr)
			pass(time.Duration(500+i*137%1500) * time.Millisecond)
			f.net.heal()

			// all suspicions from the partition have expired
			pass(2 * suspicionMult * suspicionMaxTimeoutMult * probeInterval)
			f.allSee(0)
		}
		f.ledgers()
	})
}

// A node that can only send, or only receive, is declared dead at most while the fault lasts. The
// views across the fault are unspecified during it, because only half of each exchange arrives.
func TestOneWayPartition(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	for nodes, cuts := range map[int][]time.Duration{
		// long enough to be declared dead
		5: {4 * time.Second, 20 * time.Second, 2 * time.Minute}, 16: {20 * time.Second},
	} {
		if long() {
			cuts = []time.Duration{4 * time.Second, 20 * time.Second, 2 * time.Minute, 10 * time.Minute}
		}
		for _, deaf := range []bool{true, false} {
			for _, cut := range cuts {
				t.Run(fmt.Sprintf("%d nodes, deaf %v, %v", nodes, deaf, cut), func(t *testing.T) {
					bubble(t, func(t *testing.T) {
						f := launch(t, newMemNet(), 1, nodes)
						one := f.fleetNodes[nodes-1:]
						rest := f.fleetNodes[:nodes-1]

						if deaf {
							f.net.deafen(addrs(one)...)
						} else {
							f.net.deafen(addrs(rest)...)
						}
						pass(cut)

						if a, b := unseen(rest); a != nil {
							t.Errorf("%s lost %s, although both are unaffected", a.name, b.name)
						}

						f.net.heal()
						t.Logf("healed after %v", f.allSee(healBound))
						f.ledgers()
					})
				})
			}
		}
	}
}

// The cluster recovers from partitions that change faster than it can agree on them.
func TestFlapping(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	bubble(t, func(t *testing.T) {
		f := launch(t, newMemNet(), 1, 7)
		for i := range 40 {
			side := f.fleetNodes[i%7 : min(7, i%7+1+i%3)]
			if i%5 == 0 {
				f.net.deafen(addrs(side)...)
			} else {
				f.net.split(addrs(side)...)
			}
			pass(time.Duration(1+i*5%11) * time.Second)

			f.net.heal()
			pass(time.Duration(i*3%7) * time.Second / 2)
		}

		t.Logf("healed after %v", f.allSee(healBound))
		f.ledgers()
	})
}

// Every node detects a crash within crashBound, at every cluster size, and no other node is
// declared dead.
func TestF1_CrashIsSeenByAll(t *testing.T) {
	sizes := []int{5, 16}
	if long() {
		sizes = []int{5, 50}
	}

	for _, nodes := range sizes {
		bubble(t, func(t *testing.T) {
			f := launch(t, newMemNet(), 1, nodes)
			f.died()

			dead := f.fleetNodes[nodes-1]
			f.net.split(dead.addr) // like a power failure: packets are dropped, not refused
			f.kill(dead)
			t.Logf("%d nodes: seen by all after %v", nodes, f.await(crashBound, "all see the crash", func() bool {
				return lost(f.up(), f.fleetNodes[nodes-1:])
			}))

			deaths := f.died()
			if len(deaths) != nodes-1 {
				t.Errorf("the reported deaths are %v, want one from each of %v survivors", deaths, nodes-1)
			}
			for _, death := range deaths {
				if !strings.HasSuffix(death, dead.name) {
					t.Errorf("%v, although only %v has crashed", death, dead.name)
				}
			}
			f.ledgers()
		})
	}
}

// crashBound covers a few probes, and the suspicionMult × max(1, log10 n) × probeInterval that a
// confirmed suspicion lasts.
const crashBound = 8 * time.Second

package swim

import (
	"fmt"
	"testing"
	"time"
)

// F2: no live node is declared dead on a poor WAN with a round trip of 300 ms ± 100 ms and 2 %
// packet loss.
func TestF2SlowAndLossyNetwork(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	sizes := []int{5}
	watch := 4 * time.Minute
	if long() {
		sizes = []int{5, 16}
		watch = 10 * time.Minute
	}
	if raced {
		watch = 2 * time.Minute
	}

	for _, nodes := range sizes {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				net := newMemNet()
				net.slow(150*time.Millisecond, 50*time.Millisecond, 0.02)
				f := launch(t, net, 1, nodes)

				pass(watch)

				if d := f.died(); len(d) > 0 {
					t.Errorf("live nodes were declared dead: %v", d)
				}
				f.allSee(0)
				f.ledgers()
			})
		})
	}
}

// These budgets limit a node's gossip in bytes per second, including packet headers but without
// encryption.
//
// quietBudget applies to an idle cluster, which sends probes and a full state sync that grows with
// the cluster. againBudget applies at rest after many announcements, because each sync still
// includes the latest heads. busyBudget applies under any load, and is a fifth of 1 Mbit/s.
func quietBudget(nodes int) int64 { return 1000 + 40*int64(nodes) }
func againBudget(nodes int) int64 { return quietBudget(nodes) + 400*int64(nodes) }

const busyBudget = 1_000_000 / 8 / 5

// F3: each node's gossip stays within its budget at rest, while all nodes announce heads as fast as
// they can, and during a partition.
func TestF3BytesPerNode(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	sizes := []int{5}
	if long() {
		sizes = []int{20, 64}
	}

	for _, nodes := range sizes {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := launch(t, newMemNet(), 1, nodes)
				pass(10 * time.Second)

				measure := func(what string, budget int64, over time.Duration, do func()) {
					before := f.bytes()
					do()

					worst := int64(0)
					sum := int64(0)
					for i, b := range f.bytes() {
						worst = max(worst, b-before[i])
						sum = sum + b - before[i]
					}

					s := int64(over / time.Second)
					t.Logf("%s: %d bytes/s per node, maximum %d", what, sum/s/int64(nodes), worst/s)
					if worst/s > budget {
						t.Errorf("%s: a node sent %d bytes/s, the budget is %d", what, worst/s, budget)
					}
				}

				measure("at rest", quietBudget(nodes), time.Minute, func() { pass(time.Minute) })
				measure("with heads", busyBudget, time.Minute, func() {
					for v := range uint64(600) {
						for _, s := range f.fleetNodes {
							s.Announce(v + 1)
						}
						pass(100 * time.Millisecond)
					}
				})
				measure("at rest again", againBudget(nodes), time.Minute, func() { pass(time.Minute) })
				measure("cut and healed", busyBudget, time.Minute, func() {
					f.net.split(addrs(f.fleetNodes[:nodes/2])...)
					pass(40 * time.Second)
					f.net.heal()
					pass(20 * time.Second)
				})

				f.allSee(0)
				f.ledgers()
			})
		})
	}
}

package swim

import (
	"fmt"
	"testing"
	"time"
)

// rejoinBound is the deadline for a restarted node, or a whole restarted cluster, to form one
// cluster again.
const rejoinBound = 15 * time.Second

// movedRejoinBound replaces rejoinBound for nodes that return at other addresses before their
// failure is detected. A peer accepts a new address only after it has declared the old one dead,
// and a peer that has lost most of the cluster probes up to four times less often.
const movedRejoinBound = 30 * time.Second

// A crashed seed is found again after any downtime, at its old address or at a new one behind its
// DNS name. Its new incarnation replaces the old one on all nodes.
func TestF5_SeedReturns(t *testing.T) {
	downs := []time.Duration{10 * time.Millisecond, time.Second, 3 * time.Second, 20 * time.Second, 2 * time.Minute}
	if long() {
		downs = append(downs, time.Hour)
	}

	for i, down := range downs {
		for _, moves := range []bool{true, false} {
			t.Run(fmt.Sprintf("%v, moves %v", down, moves), func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					f := launch(t, newMemNet(), 1, 5)
					s := f.fleetNodes[i%3]

					f.kill(s)
					pass(down)
					if moves {
						f.move(s, "10.9.0.1:7946")
					}
					f.boot(s)

					t.Logf("seen by all after %v", f.allSee(rejoinBound))
					f.ledgers()
				})
			})
		}
	}
}

// When all seeds restart at once, at the same or new addresses, they rejoin the existing cluster
// instead of forming a second one.
func TestF5_AllSeedsRestartAtOnce(t *testing.T) {
	sizes := []int{5}
	if long() {
		sizes = []int{16, 50, 64}
	}

	for _, nodes := range sizes {
		for _, moves := range []bool{true, false} {
			for _, down := range []time.Duration{100 * time.Millisecond, 3 * time.Second, time.Minute} {
				t.Run(fmt.Sprintf("%d nodes, moves %v, %v", nodes, moves, down), func(t *testing.T) {
					bubble(t, func(t *testing.T) {
						f := launch(t, newMemNet(), 1, nodes)

						for _, s := range f.fleetNodes[:3] {
							f.kill(s)
						}
						pass(down)

						for i, s := range f.fleetNodes[:3] {
							if moves {
								f.move(s, fmt.Sprintf("10.9.0.%d:7946", i+1))
							}
							f.boot(s)
						}

						bound := rejoinBound
						if moves && down < rejoinBound {
							bound = movedRejoinBound
						}
						t.Logf("one cluster after %v", f.allSee(bound))
						f.ledgers()
					})
				})
			}
		}
	}
}

// After a power failure, all nodes restart at new addresses and find each other through DNS alone.
func TestAllRestartElsewhere(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	for _, nodes := range []int{3, 5, 20} {
		bubble(t, func(t *testing.T) {
			f := launch(t, newMemNet(), 1, nodes)

			for _, s := range f.fleetNodes {
				f.kill(s)
			}
			pass(10 * time.Second)

			for i, s := range f.fleetNodes {
				f.move(s, fmt.Sprintf("10.9.0.%d:7946", i+1))
			}
			for _, s := range f.fleetNodes {
				f.boot(s)
			}

			t.Logf("%d nodes are one cluster after %v", nodes, f.allSee(rejoinBound))
			f.ledgers()
		})
	}
}

// A restarted seed rejoins even while its DNS record is missing or stale.
func TestSeedMovesBeforeDNS(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := launch(t, newMemNet(), 1, 5)
		s := f.fleetNodes[0]
		old := s.addr

		f.kill(s)
		pass(5 * time.Second)
		f.dns.set("seed0.example") // no such host
		pass(time.Minute)

		s.addr = "10.9.0.1:7946"
		f.boot(s) // joins through the other seeds
		f.allSee(rejoinBound)

		f.kill(s)
		pass(time.Minute)
		s.addr = old
		f.name(s)
		f.boot(s)
		f.allSee(rejoinBound)
		f.ledgers()
	})
}

// A node restarts or changes sides during a partition. After the partition heals, all nodes see
// only its newest incarnation.
func TestRestartDuringPartition(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	for _, cut := range []time.Duration{6 * time.Second, 40 * time.Second, 3 * time.Minute} {
		for _, where := range []string{"same address", "other address", "other side"} {
			t.Run(fmt.Sprintf("%v, %s", cut, where), func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					f := launch(t, newMemNet(), 1, 7)
					near := addrs(f.fleetNodes[:4])
					f.net.split(near...)
					pass(cut / 3)

					s := f.fleetNodes[2]
					f.kill(s)
					pass(cut / 3)

					switch where {
					case "other address":
						f.move(s, "10.9.0.1:7946")
						f.net.split(append(near, s.addr)...)
					case "other side":
						f.move(s, "10.9.0.1:7946")
					}
					f.boot(s)
					pass(cut / 3)

					f.net.heal()
					t.Logf("healed after %v", f.allSee(rejoinBound))
					f.ledgers()
				})
			})
		}
	}
}

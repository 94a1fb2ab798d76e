package swim

import (
	"net/netip"
	"slices"
	"testing"
	"time"
)

// meet makes two clusters discover each other, by adding an address of each to the DNS name of the
// other's first seed.
func meet(a, b *fleet) {
	for _, f := range [][2]*fleet{{a, b}, {b, a}} {
		var ips []netip.Addr
		for _, of := range f {
			ips = append(ips, netip.MustParseAddrPort(of.fleetNodes[0].addr).Addr())
		}
		f[0].dns.set("seed0.example", ips...)
	}
}

// Two clusters that discover each other stay separate if their keys differ or only one has a key.
// Neither loses a member, and the mismatch is reported.
func TestClustersWithDifferentKeysDoNotMerge(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	for what, keys := range map[string][2][]byte{
		"two keys": {DeriveKey([]byte("one")), DeriveKey([]byte("two"))},
		"one key":  {DeriveKey([]byte("one")), nil},
	} {
		t.Run(what, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				net := newMemNet()
				a := newFleet(t, net, 3)
				b := newFleet(t, net, 3)
				a.key = keys[0]
				b.key = keys[1]

				a.add(1, 5)
				b.add(2, 5)
				a.allSee(joinBound)
				b.allSee(joinBound)

				meet(a, b)
				pass(90 * time.Second)

				// A node takes over the address of a dead node of the other cluster, as can happen
				// in a container network.
				gone := a.fleetNodes[4]
				moved := b.fleetNodes[4]
				a.kill(gone)
				b.kill(moved)
				pass(time.Minute)
				b.move(moved, gone.addr)
				b.boot(moved)
				b.allSee(rejoinBound)
				pass(90 * time.Second)

				for _, f := range []*fleet{a, b} {
					f.ledgers()
					f.allSee(0)

					reported := 0
					for _, s := range f.up() {
						if want := len(f.fleetNodes) - 1; len(s.entries) != want {
							t.Errorf("%s knows %d members, want %d", s.name, len(s.entries), want)
						}
						reported += s.heard(EvRefused)
					}
					if reported == 0 {
						t.Error("no node reported the key mismatch")
					}
				}

				for _, s := range a.up() {
					if slices.Contains(s.died(), moved.name) {
						t.Errorf("%v reported the death of %v, which belongs to the other cluster", s.name, moved.name)
					}
					if s.knows(moved.name) {
						t.Errorf("%v knows %v, which belongs to the other cluster", s.name, moved.name)
					}
				}
			})
		})
	}
}

// Two clusters with the same key merge as soon as one learns an address of the other.
func TestClustersWithSameKeyMerge(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	bubble(t, func(t *testing.T) {
		net := newMemNet()
		a := newFleet(t, net, 3)
		b := newFleet(t, net, 3)
		a.key = DeriveKey([]byte("one"))
		b.key = a.key

		a.add(1, 6)
		b.add(2, 5)
		a.allSee(joinBound)
		b.allSee(joinBound)
		pass(5 * time.Minute)

		meet(a, b)
		both := &fleet{t: t, net: net, fleetNodes: slices.Concat(a.fleetNodes, b.fleetNodes)}
		t.Logf("merged after %v", both.allSee(2*idleRetryInterval))

		if d := both.died(); len(d) > 0 {
			t.Errorf("members reported dead during the merge: %v", d)
		}
		both.ledgers()
	})
}

package swim

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/serf/serf"
)

// deadAddrs returns count addresses for dead nodes.
func deadAddrs(count int) (list []string) {
	for i := range count {
		list = append(list, fmt.Sprintf("10.66.%d.%d:7946", i/250, 1+i%250))
	}
	return list
}

// silence drops all traffic to and from deadAddrs, and partitions side from the other addresses.
func silence(m *memNet, deadAddrs []string, side ...string) {
	dead := set(deadAddrs)
	in := set(side)
	m.setCut(func(from, to string) bool { return dead[from] || dead[to] || in[from] != in[to] })
}

// addDeadAddresses records a member at each of the addresses, and then its failure.
func addDeadAddresses(n *Swim, deadAddrs []string) {
	for _, g := range deadAddrs {
		at := netip.MustParseAddrPort(g)
		sm := serf.Member{
			Name: "dead-" + at.Addr().String(), Addr: at.Addr().AsSlice(), Port: at.Port(),
			Tags: tags{
				Tags:               Tags{Incarnation: Incarnation{Epoch: 1, Nonce: 1}},
				initialIncarnation: Incarnation{Epoch: 1, Nonce: 1},
			}.encode(),
		}
		n.handleMemberEvent(serf.EventMemberJoin, &sm)
		n.handleMemberEvent(serf.EventMemberFailed, &sm)
	}
}

// TestRestartWithManyDeadAddresses restarts a node whose saved addresses are mostly dead. It
// rejoins at once because it tries the most recently alive first, and within seconds even if the
// live ones come last.
func TestRestartWithManyDeadAddresses(t *testing.T) {
	for what, within := range map[string]time.Duration{
		"alive at the end": time.Second,
		"alive long ago":   20 * time.Second,
	} {
		t.Run(what, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				m := newMemNet()
				d := &disk{}
				dead := deadAddrs(KnownMax - 3)
				silence(m, dead)
				a := start(t, m, "a", addrA, nil, nil)
				b := start(t, m, "b", addrB, []string{addrA}, nil)
				c := start(t, m, "c", addrC, []string{addrA}, d.in)
				allSee(t, 5*time.Second, a, b, c)

				addDeadAddresses(c.Swim, dead)
				eventually(t, 3*time.Second, "the addresses are saved", func() bool {
					return len(d.read()) == len(dead)+2
				})

				c.Shutdown()
				eventually(t, time.Minute, "the other nodes detect the crash", func() bool {
					return !a.sees("c", c.incarnation()) && !b.sees("c", c.incarnation())
				})

				if what == "alive long ago" {
					d.keep(append(dead, addrA, addrB))
				}
				c = start(t, m, "c", addrC, []string{dead[0]}, d.in)
				eventually(t, within, "the restarted node rejoins", c.joined)
				allSee(t, 5*time.Second, a, b, c)
			})
		})
	}
}

// TestMostRecentlyLostMembersAreSaved checks that when failed members exceed the limit, the most
// recent ones are saved, newest first.
func TestMostRecentlyLostMembersAreSaved(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		d := &disk{}
		dead := deadAddrs(maxFailedMembers + KnownMax)
		a := start(t, m, "a", addrA, nil, d.in)

		for i := range dead {
			addDeadAddresses(a.Swim, dead[i:i+1])
			pass(time.Millisecond)
		}
		pass(2 * minAddrSaveInterval)

		want := slices.Clone(dead[maxFailedMembers:])
		slices.Reverse(want)
		if got := d.read(); !slices.Equal(got, want) {
			t.Errorf("the node saved the addresses %v, want %v", got, want)
		}
	})
}

// TestDeadAddressesDoNotDelayRunningAlone checks that a node starts alone on time even if all of
// its saved addresses are silent.
func TestDeadAddressesDoNotDelayRunningAlone(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		d := &disk{known: deadAddrs(KnownMax)}
		silence(m, d.known)

		a := start(t, m, "a", addrA, nil, d.in)
		eventually(t, AloneAfter+time.Second, "the node runs alone", func() bool { return len(a.events(EvJoined)) > 0 })
		if !a.events(EvJoined)[0].Alone {
			t.Error("reported a join, although no peer exists")
		}
	})
}

// A cluster with many crashed members heals from a partition within the usual bound.
func TestF5_PartitionsHealWithManyDeadAddresses(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	bubble(t, func(t *testing.T) {
		f := launch(t, newMemNet(), 1, 5)
		var dead []string
		for i := range 5 {
			f.add(2+i, 12)
			f.allSee(joinBound)
			// Three crash at a time. If most members crashed at once, a survivor could have to
			// probe them one after the other.
			for survivors := len(f.fleetNodes) - 3; survivors >= 5; survivors -= 3 {
				doomed := f.fleetNodes[survivors:]
				dead = append(dead, addrs(doomed)...)
				silence(f.net, dead)
				for _, s := range doomed {
					f.kill(s)
				}

				f.fleetNodes = f.fleetNodes[:survivors]
				f.await(deathBound, "all see the crash", func() bool { return lost(f.fleetNodes, doomed) })
			}
		}

		// all seeds are on the near side
		near := f.fleetNodes[:3]
		far := f.fleetNodes[3:]
		for range 6 {
			silence(f.net, dead, addrs(near)...)
			f.await(deathBound, "each side declares the other dead", func() bool {
				return lost(near, far) && lost(far, near)
			})

			pass(time.Minute)
			silence(f.net, dead)
			t.Logf("healed after %v", f.allSee(healBound))
		}
		f.ledgers()
	})
}

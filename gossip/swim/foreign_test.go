package swim

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/testutil"
)

// threesome starts the cluster n1, n2 and n3 at 10.SUBNET.0.1 to 10.SUBNET.0.3, with all three as
// seeds.
func threesome(t *testing.T, m *memNet, subnet int) (all []*probe) {
	t.Helper()
	seeds := []string{trioAddr(subnet, 1), trioAddr(subnet, 2), trioAddr(subnet, 3)}
	for i := range seeds {
		all = append(all, start(t, m, fmt.Sprintf("n%d", i+1), seeds[i], seeds, nil))
	}

	allSee(t, 12*time.Second, all...)
	pass(2 * time.Second)
	return all
}

func trioAddr(subnet, i int) string { return fmt.Sprintf("10.%d.0.%d:7946", subnet, i) }

// apart checks that the clusters are intact and separate: no node had to yield its name, and none
// has a member of another cluster.
func apart(t *testing.T, clusters ...[]*probe) {
	t.Helper()
	for _, these := range clusters {
		for _, p := range these {
			if slices.ContainsFunc(p.events(EvConflict), func(e Event) bool { return e.Yield }) {
				t.Errorf("%s at %s had to yield its name", p.name, p.addr)
			}

			p.Swim.mu.Lock()
			for name, m := range p.members {
				if !slices.ContainsFunc(these, func(o *probe) bool {
					return o.name == name && o.addr == m.addr.String()
				}) {
					t.Errorf("%s at %s has the foreign member %s at %s", p.name, p.addr, name, m.addr)
				}
			}
			p.Swim.mu.Unlock()
		}

		allSee(t, time.Second, these...)
	}
}

// warned reports whether a node got EvRefused with an address in subnet and the remedy.
func warned(subnet int, ps ...*probe) bool {
	return slices.ContainsFunc(ps, func(p *probe) bool {
		return slices.ContainsFunc(p.events(EvRefused), func(e Event) bool {
			return strings.Contains(e.Text, fmt.Sprintf("10.%d.0.", subnet)) && strings.Contains(e.Text, "--join")
		})
	})
}

// Two running clusters have the same node names, and one node finds an address of the other cluster
// in DNS. They stay separate, and both report the reason.
func TestForeignClusterOfTheSameNames(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		ours := threesome(t, m, 1)
		theirs := threesome(t, m, 2)

		names := &fakeDNS{hosts: map[string][]netip.Addr{}}
		wrong := start(t, m, "n4", trioAddr(1, 4), []string{trioAddr(1, 1), "more.example:7946"}, func(c *Config) {
			c.dnsResolver = names
		})
		ours = append(ours, wrong)
		allSee(t, 5*time.Second, ours...)

		names.set("more.example", netip.MustParseAddr("10.2.0.2"))
		pass(3 * time.Minute)

		apart(t, ours, theirs)
		if !warned(2, wrong) {
			t.Error("the node with the foreign seed did not report the other cluster")
		}
		if !warned(1, theirs...) {
			t.Error("the contacted cluster did not report the foreign node")
		}
	})
}

// A node that restarts with a foreign seed next to its own rejoins its cluster, regardless of which
// seed it contacts first.
func TestRestartWithAForeignSeed(t *testing.T) {
	for round := range testutil.Workload(6, 2) {
		bubble(t, func(t *testing.T) {
			m := newMemNet()
			ours := threesome(t, m, 1)
			theirs := threesome(t, m, 2)

			ours[2].Shutdown()
			pass(time.Duration(round) * 2 * time.Second) // its old incarnation may not have been declared dead yet
			ours[2] = start(t, m, "n3", trioAddr(1, 3), []string{trioAddr(2, 1), trioAddr(1, 1)}, nil)
			allSee(t, 15*time.Second, ours...)
			pass(time.Minute)

			apart(t, ours, theirs)
			if !warned(2, ours[2]) {
				t.Error("the node did not report the foreign seed")
			}
		})
	}
}

// A node whose seeds all belong to a cluster that already has its name must yield, and that cluster
// is unaffected.
func TestStartInAForeignCluster(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		theirs := threesome(t, m, 2)

		lost := start(t, m, "n3", trioAddr(1, 3), []string{trioAddr(2, 1), trioAddr(2, 2)}, nil)
		eventually(t, 8*time.Second, "the node has to yield", func() bool {
			es := lost.events(EvConflict)
			return len(es) == 1 && es[0].Yield && strings.Contains(es[0].Text, "--name") &&
				strings.Contains(es[0].Text, "--join")
		})
		if lost.joined() {
			t.Error("the node has joined a cluster that already has its name")
		}

		lost.Shutdown()
		pass(30 * time.Second)
		apart(t, theirs)
	})
}

// A newcomer has two single-node clusters with the same node name as seeds. Both keep running.
func TestForeignClustersOfOne(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		one := start(t, m, "n0", addrA, nil, nil)
		pass(5 * time.Second)
		other := start(t, m, "n0", addrB, nil, nil)
		pass(5 * time.Second)

		between := start(t, m, "new", addrC, []string{addrA, addrB}, nil)
		pass(2 * time.Minute)

		for _, p := range []*probe{one, other, between} {
			if slices.ContainsFunc(p.events(EvConflict), func(e Event) bool { return e.Yield }) {
				t.Errorf("%s at %s had to yield its name", p.name, p.addr)
			}
		}
		if len(between.events(EvRefused)) == 0 {
			t.Error("the newcomer reported no refusal")
		}
		for _, p := range []*probe{one, other} {
			if ghosts := p.events(EvGhost); len(ghosts) != 0 {
				t.Errorf("the node at %v got the ghosts %+v, want none; the newcomer got %+v",
					p.addr, ghosts, between.all)
			}
		}
	})
}

// A foreign cluster lists one of our members as having left it. That member must still be able to
// report that it is alive.
func TestRefusedClusterDoesNotTakeOwnMembersAlong(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		ours := threesome(t, m, 1)
		theirs := threesome(t, m, 2)

		local := ours[0]
		isN3 := func(p listedProcess) bool { return p.name == "n3" }
		list := slices.DeleteFunc(local.mustReadList(theirs[0]), isN3)
		members := local.mustReadList(ours[1])
		own := members[slices.IndexFunc(members, isN3)]
		own.isAlive = false
		own.hasLeft = true

		if err := local.checkMemberList(append(list, own)); !errors.Is(err, errForeignCluster) {
			t.Fatalf("the other cluster was not refused: %v", err)
		}
		if !local.acceptAliveReport(own.name, own.tags, own.addr) {
			t.Error("the node ignores its own member")
		}
	})
}

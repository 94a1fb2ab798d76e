package swim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/testing/testutil"
)

// deployment is one of two clusters with the same key and the names n1, n2 and so on.
type deployment struct {
	t      *testing.T
	net    *memNet
	subnet int // also the nonce of all its incarnations
	nodes  []*probe

	aloneAfter time.Duration // applies to the nodes that start next
}

// start runs a node whose seed is n1.
func (d *deployment) start(name, addr string) *probe {
	pass(time.Millisecond) // gives each process its own epoch
	return start(d.t, d.net, name, addr, []string{trioAddr(d.subnet, 1)}, func(c *Config) {
		c.Key = deploymentKey
		c.Tags.Incarnation.Nonce = uint64(d.subnet)
		c.AloneAfter = d.aloneAfter
	})
}

var deploymentKey = make([]byte, 32)

// deploy starts a cluster without n2.
func deploy(t *testing.T, m *memNet, subnet, size int) *deployment {
	d := &deployment{t: t, net: m, subnet: subnet}
	for i := 1; i <= size; i++ {
		if i != 2 {
			d.add(fmt.Sprint("n", i), trioAddr(subnet, i))
		}
	}
	return d
}

func (d *deployment) add(name, addr string) { d.nodes = append(d.nodes, d.start(name, addr)) }

// restart crashes the nodes in d.nodes[from:to] one by one, and starts each again without its data.
func (d *deployment) restart(from, to int) {
	for i := from; i < to; i++ {
		p := d.nodes[i]
		p.Shutdown()
		d.nodes[i] = d.start(p.name, p.addr)
	}
}

// checkIsolated checks that the cluster is whole, and has never had a member of the other one.
func (d *deployment) checkIsolated() {
	d.t.Helper()
	for _, p := range d.nodes {
		for _, e := range p.events(EvMember) {
			if e.Incarnation.Nonce != uint64(d.subnet) {
				d.t.Fatalf("%s of cluster %d got the foreign member %s at %s", p.name, d.subnet, e.Name, e.Addr)
			}
		}
		if conflicts := p.events(EvConflict); len(conflicts) > 0 {
			d.t.Fatalf("%v of cluster %v reported an unexpected name conflict: %v", p.name, d.subnet, conflicts[0].Text)
		}
	}

	allSee(d.t, 30*time.Second, d.nodes...)
}

// addressReuse is a scenario in which production's n2 crashes, and staging's n2 takes its address.
type addressReuse struct {
	productionSize, stagingSize int
	hasNoUDP                    bool
	hasFirewall                 bool // the other nodes of the two clusters cannot reach each other
	returnsAtOnce               bool // production's n2 restarts elsewhere before its failure is detected
	isGrowing                   bool // production gains a node, which may never have known n2
	isStagingGrowing            bool
	restartsOthers              bool // n3 and above restart without data in both clusters

	seedOutage time.Duration // how long the new node cannot reach its seed
	aloneAfter time.Duration // how long the new node waits for its seed, or 0 for the default
}

func TestReusedAddressKeepsClustersApart(t *testing.T) {
	for name, c := range map[string]addressReuse{
		"three nodes":       {productionSize: 3, stagingSize: 3},
		"two nodes":         {productionSize: 2, stagingSize: 2},
		"larger production": {productionSize: 5, stagingSize: 2},
		"larger staging":    {productionSize: 2, stagingSize: 5},
		"no UDP":            {productionSize: 3, stagingSize: 3, hasNoUDP: true},
		"late seed":         {productionSize: 3, stagingSize: 3, seedOutage: time.Second},
		"silent seed":       {productionSize: 3, stagingSize: 3, seedOutage: 4 * time.Second},
		"long wait": {
			productionSize: 3,
			stagingSize:    3,
			seedOutage:     30 * time.Second,
			aloneAfter:     40 * time.Second,
		},
		"firewall":     {productionSize: 3, stagingSize: 3, hasFirewall: true},
		"new member":   {productionSize: 3, stagingSize: 2, isGrowing: true},
		"quick return": {productionSize: 3, stagingSize: 3, returnsAtOnce: true},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.ShortSample(t, "three nodes", "no UDP", "silent seed", "firewall", "new member")
			delays := []time.Duration{0, 2 * time.Second, time.Second, 5 * time.Second, time.Minute}
			for _, delay := range delays[:testutil.Workload(len(delays), 2)] {
				bubble(t, func(t *testing.T) { c.play(t, delay) })
			}
		})
	}
}

func TestReusedAddressWithCombinedFaults(t *testing.T) {
	for seed := range uint64(testutil.Workload(30, 2)) {
		rng := rand.New(rand.NewPCG(seed, 0))
		sometimes := func() bool { return rng.IntN(3) == 0 }
		r := addressReuse{
			productionSize:   2 + rng.IntN(4),
			stagingSize:      2 + rng.IntN(4),
			hasNoUDP:         sometimes(),
			hasFirewall:      sometimes(),
			returnsAtOnce:    sometimes(),
			isGrowing:        sometimes(),
			isStagingGrowing: sometimes(),
			restartsOthers:   sometimes(),
			seedOutage:       time.Duration(rng.IntN(3)) * 2 * time.Second,
		}
		delay := time.Duration(rng.IntN(12)) * time.Second / 2

		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Logf("%+v", r)
			bubble(t, func(t *testing.T) { r.play(t, delay) })
		})
	}
}

// play lets the address stay unused for delay.
func (r addressReuse) play(t *testing.T, delay time.Duration) {
	t.Logf("the address is reused after %v", delay)
	m := newMemNet()
	m.hasNoUDP = r.hasNoUDP
	reused := trioAddr(1, 2)
	production := deploy(t, m, 1, r.productionSize)
	staging := deploy(t, m, 2, r.stagingSize)
	lost := production.start("n2", reused)
	allSee(t, 15*time.Second, append(slices.Clone(production.nodes), lost)...)
	pass(rand.N(3 * time.Second)) // varies the phase of the probes, and the gossip in flight

	lost.Shutdown()
	pass(delay)

	reusedAt := time.Now()
	m.setCut(func(from, to string) bool {
		if from == reused || to == reused {
			return to == trioAddr(2, 1) && time.Since(reusedAt) < r.seedOutage
		}
		return r.hasFirewall && from[:len("10.1")] != to[:len("10.1")]
	})
	staging.aloneAfter = r.aloneAfter
	staging.add("n2", reused)

	if r.isGrowing {
		production.add("n9", trioAddr(1, 9))
	}
	if r.isStagingGrowing {
		staging.add("n8", trioAddr(2, 8))
	}
	if r.restartsOthers {
		production.restart(1, r.productionSize-1)
		staging.restart(1, r.stagingSize-1)
	}

	if !r.returnsAtOnce {
		pass(2 * foreignClusterTTL)
		production.checkIsolated()
		if slices.ContainsFunc(production.nodes, func(p *probe) bool { return p.sees("n2", lost.incarnation()) }) {
			t.Error("the foreign node's responses keep the crashed one alive")
		}
		if !slices.ContainsFunc(production.nodes, func(p *probe) bool { return len(p.events(EvRefused)) > 0 }) {
			t.Error("no node has reported the other cluster")
		}
	}

	production.add("n2", trioAddr(1, 99))
	pass(30 * time.Second)
	production.checkIsolated()
	staging.checkIsolated()
}

// Without UDP, each member has to find out by itself that the predecessor is gone.
func TestSuccessorIsAcceptedPromptlyWithoutUDP(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		m.hasNoUDP = true
		production := deploy(t, m, 1, 5)
		staging := deploy(t, m, 2, 3)
		lost := production.start("n2", trioAddr(1, 2))
		pass(15 * time.Second)

		lost.Shutdown()
		staging.add("n2", lost.addr)
		production.add("n2", trioAddr(1, 99))
		allSee(t, 20*time.Second, production.nodes...)
		staging.checkIsolated()
	})
}

func TestOldAddressOfAMovedMemberIsNotInvited(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		production := deploy(t, m, 1, 3)
		lost := production.start("n2", trioAddr(1, 2))
		pass(5 * time.Second)
		lost.Shutdown()
		pass(time.Minute)

		staging := deploy(t, m, 2, 0) // its seed never starts
		staging.add("n7", lost.addr)
		pass(6 * time.Second)
		production.add("n2", trioAddr(1, 99))

		pass(time.Minute)
		production.checkIsolated()
		staging.checkIsolated()
	})
}

// Starting nodes keep contacting each other while they search for the running cluster.
func TestStartingNodeChecksTheAddressOfAMember(t *testing.T) {
	for range testutil.Workload(10, 3) { // a probe often detects the change first
		bubble(t, func(t *testing.T) {
			m := newMemNet()
			m.setCut(func(_, to string) bool { return to == trioAddr(1, 1) }) // production's seed is silent
			staging := deploy(t, m, 2, 3)
			production := deploy(t, m, 1, 0)
			lost := production.start("n2", trioAddr(1, 2))
			production.add("n3", trioAddr(1, 3))
			if _, err := lost.serf.Join([]string{trioAddr(1, 3)}, false); err != nil {
				t.Fatal(err)
			}
			pass(time.Second)

			lost.Shutdown()
			staging.add("n2", lost.addr)
			pass(time.Minute)
			production.checkIsolated()
			staging.checkIsolated()
		})
	}
}

func TestMemberReturnsToAnAddressThatWasForeign(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		production := deploy(t, m, 1, 3)
		staging := deploy(t, m, 2, 3)
		for _, d := range []*deployment{production, staging, production, staging} {
			p := d.start("n2", trioAddr(1, 2))
			all := append(slices.Clone(d.nodes), p)
			allSee(t, 2*time.Second, all...)
			pass(20 * time.Second)
			allSee(t, 0, all...)
			p.Shutdown()
		}

		production.checkIsolated()
		staging.checkIsolated()
	})
}

// A restarted node must not serve clients alone while its cluster can reach it.
func TestRestartedNodeIsFoundWhileItsSeedIsDown(t *testing.T) {
	for name, c := range map[string]struct {
		seed              string
		aloneAfter, limit time.Duration
	}{
		"same seed":             {trioAddr(1, 1), time.Hour, 7 * time.Second},
		"other seed":            {trioAddr(1, 99), AloneAfter, AloneAfter + time.Second},
		"other seed, long wait": {trioAddr(1, 99), time.Minute, time.Minute + time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				d := deploy(t, newMemNet(), 1, 4)
				allSee(t, 2*time.Second, d.nodes...)
				d.nodes[0].Shutdown()
				d.nodes[1].Shutdown()
				pass(time.Minute)

				restarted := start(t, d.net, "n3", trioAddr(1, 3), []string{c.seed}, func(cfg *Config) {
					cfg.Key = deploymentKey
					cfg.AloneAfter = c.aloneAfter
				})
				eventually(t, c.limit, "the node joins", restarted.joined)
				if restarted.events(EvJoined)[0].Alone {
					t.Error("the node has run alone, although its cluster can reach it")
				}
				allSee(t, time.Second, restarted, d.nodes[2])
			})
		})
	}
}

// borrowAddress lets staging's n2 take the address of production's n2 for a while.
func borrowAddress(t *testing.T, size int) (production, staging *deployment) {
	m := newMemNet()
	production = deploy(t, m, 1, size)
	staging = deploy(t, m, 2, size)
	lost := production.start("n2", trioAddr(1, 2))
	pass(5 * time.Second)

	lost.Shutdown()
	staging.add("n2", lost.addr)
	pass(2 * foreignClusterTTL)
	return production, staging
}

func TestMemberWithoutSeedsIsFoundAtAnAddressThatWasForeign(t *testing.T) {
	bubble(t, func(t *testing.T) {
		production, staging := borrowAddress(t, 3)
		for _, p := range staging.nodes {
			p.Shutdown()
		}

		returned := start(t, production.net, "n2", trioAddr(1, 2), nil, func(c *Config) { c.Key = deploymentKey })
		allSee(t, 5*time.Second, append(production.nodes, returned)...)
	})
}

// Two groups with a duplicate name may be parts of one cluster, so stopping the duplicate has to
// merge them. A mere restart of that node must not.
func TestGroupsMergeAMinuteAfterTheirLastSharedNameIsGone(t *testing.T) {
	bubble(t, func(t *testing.T) {
		production, staging := borrowAddress(t, 2)
		staging.nodes[0].Shutdown()

		pass(foreignClusterTTL - 10*time.Second)
		production.checkIsolated()
		allSee(t, 30*time.Second, production.nodes[0], staging.nodes[1])
	})
}

// A node is down while another cluster takes the first of its saved addresses.
func TestSavedAddressDoesNotLeadToAnotherCluster(t *testing.T) {
	for _, name := range []string{"n3", "only-in-production"} {
		bubble(t, func(t *testing.T) {
			m := newMemNet()
			production := deploy(t, m, 1, 1)
			staging := deploy(t, m, 2, 3)
			lost := production.start("n2", addrA)
			var saved disk
			startWithDisk := func(seeds ...string) *probe {
				return start(t, m, name, addrB, seeds, func(c *Config) {
					saved.in(c)
					c.Key = deploymentKey
					c.Tags.Incarnation.Nonce = uint64(production.subnet)
				})
			}

			pass(time.Second)
			p := startWithDisk(trioAddr(1, 1))
			pass(5 * time.Second)

			p.Shutdown()
			lost.Shutdown()
			staging.add("n2", lost.addr)
			pass(10 * time.Second)

			production.nodes = append(production.nodes, startWithDisk())
			pass(2 * foreignClusterTTL)
			production.checkIsolated()
			staging.checkIsolated()
		})
	}
}

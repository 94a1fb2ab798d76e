package swim

import (
	"fmt"
	"maps"
	"net/netip"
	"testing"
	"time"
)

func newNetWithoutUDP() *memNet {
	m := newMemNet()
	m.hasNoUDP = true
	return m
}

func withClusterKey(key string) func(*Config) {
	return func(c *Config) { c.Key = DeriveKey([]byte(key)) }
}

// expectJoinedAfter checks that p has reported a member before its first EvJoined.
func (p *probe) expectJoinedAfter(member string) {
	p.t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, e := range p.all {
		if e.Kind == EvMember && e.Name == member {
			return
		}
		if e.Kind == EvJoined {
			break
		}
	}
	p.t.Errorf("%s has joined without %s", p.name, member)
}

func TestNodesThatStartTogetherFindTheRunningCluster(t *testing.T) {
	all := []string{addrA, addrB, addrC}
	for name, c := range map[string]struct {
		seedsOfB, seedsOfC, known []string
		outage                    time.Duration
		hasNoUDP                  bool
	}{
		"the same seeds":   {seedsOfB: all, seedsOfC: all},
		"saved addresses":  {known: []string{addrC, addrB, addrA}},
		"a silent cluster": {seedsOfB: all, seedsOfC: all, outage: 5 * time.Second},
		"a chain of seeds": {seedsOfB: []string{addrA}, seedsOfC: []string{addrB}, outage: 5 * time.Second},
		"a chain without UDP": {
			seedsOfB: []string{addrA},
			seedsOfC: []string{addrB},
			outage:   5 * time.Second,
			hasNoUDP: true,
		},
		"the same without UDP": {seedsOfB: all, seedsOfC: all, hasNoUDP: true},
	} {
		t.Run(name, func(t *testing.T) {
			for range 10 { // the order of the seeds is random
				bubble(t, func(t *testing.T) {
					m := newMemNet()
					m.hasNoUDP = c.hasNoUDP
					start(t, m, "old", addrA, nil, nil)
					if c.outage > 0 {
						m.split(addrA)
					}

					withKnown := func(cfg *Config) { cfg.Known = c.known }
					first := start(t, m, "b", addrB, c.seedsOfB, withKnown)
					second := start(t, m, "c", addrC, c.seedsOfC, withKnown)
					pass(c.outage)
					m.heal()

					eventually(t, 5*time.Second, "both join", func() bool { return first.joined() && second.joined() })
					first.expectJoinedAfter("old")
					second.expectJoinedAfter("old")
				})
			}
		})
	}
}

func TestColdStartWaitsOnlyForSilentSeeds(t *testing.T) {
	for _, isSilent := range []bool{false, true} {
		bubble(t, func(t *testing.T) {
			m := newMemNet()
			limit := 300 * time.Millisecond
			if isSilent {
				m.split(addrC)
				limit = AloneAfter + 2*time.Second
			}

			seeds := []string{addrA, addrB, addrC}
			a := start(t, m, "a", addrA, seeds, nil)
			b := start(t, m, "b", addrB, seeds, nil)
			eventually(t, limit, "both join", func() bool { return a.joined() && b.joined() })
		})
	}
}

func TestDisposableNodeOutlastsADNSCache(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newPlatform(t)
		f.list(addrA)
		old := f.start("old", addrA, true)
		eventually(t, 100*time.Millisecond, "a node that is listed alone joins at once", old.joined)

		f.list()
		b := f.start("b", addrB, true)
		pass(31 * time.Second)
		f.list(addrA, addrB)
		eventually(t, 3*time.Second, "the new node joins", b.joined)
		b.expectJoinedAfter("old")

		f.list()
		c := f.start("c", addrC, true)
		eventually(t, AloneAfterWithFullList+2*time.Second, "a node without a list runs alone", func() bool {
			return len(c.events(EvJoined)) > 0
		})
	})
}

func TestNewNodesAreKnownToAllWithoutUDP(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newNetWithoutUDP()
		nodes := []*probe{start(t, m, "n1", addrA, nil, nil)}
		for range 4 { // two at a time, through different seeds
			for _, seed := range []*probe{nodes[0], nodes[len(nodes)-1]} {
				n := len(nodes) + 1
				nodes = append(nodes,
					start(t, m, fmt.Sprint("n", n), fmt.Sprintf("10.0.0.%d:7946", n), []string{seed.addr}, nil))
			}
			allSee(t, 3*time.Second, nodes...)
		}

		nodes[3].Shutdown()
		pass(time.Second)
		nodes[3] = start(t, m, nodes[3].name, nodes[3].addr, []string{addrA}, nil)
		allSee(t, 3*time.Second, nodes...)
	})
}

func TestCopyOfANodeExits(t *testing.T) {
	for name, c := range map[string]struct {
		hasNoUDP  bool
		roundTrip time.Duration
		change    func(*Config)
	}{
		"without UDP":             {hasNoUDP: true},
		"without UDP, with a key": {hasNoUDP: true, change: withClusterKey("key")},
		"distant":                 {roundTrip: 280 * time.Millisecond},
		"distant and without UDP": {hasNoUDP: true, roundTrip: 280 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				m := newMemNet()
				m.hasNoUDP = c.hasNoUDP
				if c.roundTrip > 0 {
					m.slow(c.roundTrip/2, time.Millisecond, 0)
				}
				a := start(t, m, "a", addrA, nil, c.change)
				b := start(t, m, "b", addrB, []string{addrA}, c.change)
				allSee(t, 5*time.Second, a, b)
				pass(5 * time.Second)

				duplicate := start(t, m, "b", addrC, []string{addrA}, c.change)
				pass(5 * time.Second)

				conflicts := duplicate.events(EvConflict)
				if len(conflicts) != 1 {
					t.Fatalf("the copy reported the conflicts %+v, want one", conflicts)
				}
				if !conflicts[0].Yield {
					t.Errorf("the copy reported %+v, want it to yield", conflicts[0])
				}
				if duplicate.joined() {
					t.Error("the copy has joined the cluster")
				}

				b.expectNoEvents(EvGhost, "the start of its copy")
				if !a.sees("b", b.incarnation()) {
					t.Error("a has lost the original after the start of the copy")
				}
			})
		})
	}
}

func TestTCPPingNeedsTheNameAndTheKey(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newNetWithoutUDP()
		a := start(t, m, "a", addrA, nil, withClusterKey("key"))
		start(t, m, "b", addrB, nil, withClusterKey("key"))
		start(t, m, "b", addrC, nil, withClusterKey("another key"))
		start(t, m, "b", addrD, nil, nil)

		for addr, want := range map[string]bool{
			addrA:           false,
			addrB:           true,
			addrC:           false,
			addrD:           false,
			"10.0.0.9:7946": false,
		} {
			if got := a.respondsOverTCP("b", netip.MustParseAddrPort(addr)); got != want {
				t.Errorf("b responds at %s: %t, want %t", addr, got, want)
			}
		}
	})
}

func FuzzOpenMessage(f *testing.F) {
	key := DeriveKey([]byte("key"))
	f.Add(sealMessage(DeriveKey([]byte("another key")), []byte{messageTypeAck}))
	f.Add([]byte{messageTypeEncrypted, 0, 0, 0, 1, encryptionVersion})

	f.Fuzz(func(t *testing.T, b []byte) {
		if message := openMessage([][]byte{key}, b); message != nil {
			t.Errorf("the forged message %q opens as %q, want it rejected", b, message)
		}
	})
}

func TestDistantMembersStayAlive(t *testing.T) {
	for _, hasNoUDP := range []bool{false, true} {
		bubble(t, func(t *testing.T) {
			m := newMemNet()
			m.hasNoUDP = hasNoUDP
			m.slow(140*time.Millisecond, time.Millisecond, 0)
			a := start(t, m, "a", addrA, nil, nil)
			b := start(t, m, "b", addrB, []string{addrA}, nil)
			allSee(t, 5*time.Second, a, b)

			pass(time.Minute)
			for _, e := range append(a.events(EvMember), b.events(EvMember)...) {
				if !e.Alive {
					t.Errorf("%s has failed; without UDP: %t", e.Name, hasNoUDP)
				}
			}
			if !hasNoUDP && len(a.events(EvProbe)) == 0 {
				t.Error("no response to a probe is reported")
			}
		})
	}
}

func TestMissedKeyRotationIsReported(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		a := start(t, m, "a", addrA, nil, withClusterKey("old"))
		b := start(t, m, "b", addrB, []string{addrA}, withClusterKey("old"))
		allSee(t, time.Second, a, b)

		next := DeriveKey([]byte("next"))
		a.SetKeys(next, nil)
		eventually(t, 20*time.Second, "both name the other", func() bool {
			return maps.Equal(a.KeyMismatches(), map[string]string{addrB: "b"}) &&
				maps.Equal(b.KeyMismatches(), map[string]string{addrA: "a"})
		})

		b.SetKeys(next, nil)
		eventually(t, 20*time.Second, "the mismatch ends", func() bool {
			return len(a.KeyMismatches())+len(b.KeyMismatches()) == 0
		})
	})
}

package swim

import (
	"maps"
	"net/netip"
	"slices"
	"testing"
	"time"
)

// platform runs nodes whose only seed is one DNS name.
type platform struct {
	t   *testing.T
	net *memNet
	dns *fakeDNS
}

func newPlatform(t *testing.T) *platform {
	return &platform{t: t, net: newMemNet(), dns: &fakeDNS{hosts: map[string][]netip.Addr{}}}
}

func (p *platform) list(addrs ...string) {
	var ips []netip.Addr
	for _, a := range addrs {
		ips = append(ips, netip.MustParseAddrPort(a).Addr())
	}
	p.dns.set("nodes.example", ips...)
}

func (p *platform) start(name, addr string, listsAll bool) *probe {
	return start(p.t, p.net, name, addr, []string{"nodes.example:7946"}, func(c *Config) {
		c.dnsResolver = p.dns
		c.ReportSeeds = true
		c.SeedsListAll = listsAll
	})
}

func (p *probe) reportedLookup() *SeedLookup {
	all := p.events(EvSeeds)
	return all[len(all)-1].Lookup
}

func (p *probe) expectSeeds(want map[string]SeedState) {
	p.t.Helper()
	got := map[string]SeedState{}
	for _, a := range p.reportedLookup().Addrs {
		got[a.Addr] = a.State
	}
	if !maps.Equal(got, want) {
		p.t.Errorf("the seeds are %v, want %v", got, want)
	}
}

func TestSingleReplicaStopsBeingAloneOnceItIsListed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newPlatform(t)
		a := f.start("a", addrA, false)
		pass(2 * AloneAfter)
		if a.joined() {
			t.Fatal("the node is not alone, although its seed does not resolve")
		}

		f.list(addrA)
		eventually(t, 3*time.Second, "the node is no longer alone", a.joined)
	})
}

func TestRefusingSeedsLeaveANodeAloneUnlessTheyListAll(t *testing.T) {
	for _, listsAll := range []bool{false, true} {
		bubble(t, func(t *testing.T) {
			f := newPlatform(t)
			f.list(addrA, addrB)

			a := f.start("a", addrA, listsAll)
			pass(2 * AloneAfter)

			if a.joined() != listsAll {
				t.Errorf("with SeedsListAll=%v, the node reported %+v, want joined=%v",
					listsAll, a.events(EvJoined), listsAll)
			}
		})
	}
}

func TestNewInstancesDoNotSettleForEachOther(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newPlatform(t)
		f.list(addrA)
		old := f.start("old", addrA, true)
		eventually(t, time.Second, "the first instance joins", old.joined)

		f.net.split(addrA)
		f.list(addrA, addrB, addrC)
		b := f.start("b", addrB, true)
		c := f.start("c", addrC, true)
		pass(3 * time.Second)

		for _, p := range []*probe{b, c} {
			if p.joined() {
				t.Errorf("the new instance %v has joined without the old one", p.name)
			}
		}

		f.net.heal()
		eventually(t, 5*time.Second, "the new instances join", func() bool { return b.joined() && c.joined() })
	})
}

func TestColdStartDoesNotWaitForRefusingInstances(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newPlatform(t)
		f.list(addrA, addrB, addrC)

		a := f.start("a", addrA, true)
		b := f.start("b", addrB, true)
		eventually(t, 4*time.Second, "both join", func() bool { return a.joined() && b.joined() })
	})
}

func TestSecondAddressOfAMemberIsNoSilentSeed(t *testing.T) {
	const ipv6B, ipv6C = "[2001:db8::2]:7946", "[2001:db8::3]:7946"
	for name, c := range map[string]struct {
		listed, cutOff, want []string
		alias                string
	}{
		"both versions work": {listed: []string{ipv6B}, alias: ipv6B},
		"IPv6 refuses":       {listed: []string{ipv6B}},
		"IPv6 is not routed": {listed: []string{ipv6B}, cutOff: []string{ipv6B}},
		"a second network":   {listed: []string{addrD}, alias: addrD},
		"another node is silent": {
			listed: []string{ipv6B, addrC, ipv6C},
			cutOff: []string{addrC, ipv6C},
			want:   []string{addrC},
		},
		"another node has only IPv6": {
			listed: []string{ipv6B, ipv6C},
			alias:  ipv6B,
			cutOff: []string{ipv6C},
			want:   []string{ipv6C},
		},
	} {
		bubble(t, func(t *testing.T) {
			f := newPlatform(t)
			f.list(append(c.listed, addrA, addrB)...)
			f.net.split(c.cutOff...)
			a := f.start("a", addrA, false)
			b := f.start("b", addrB, false)
			allSee(t, AloneAfter, a, b)

			f.net.mu.Lock()
			f.net.ends[c.alias] = f.net.ends[addrB]
			f.net.mu.Unlock()
			pass(20 * time.Second)

			if got := a.SilentSeeds(); !slices.Equal(got, c.want) {
				t.Errorf("%s: the silent seeds are %q, want %q", name, got, c.want)
			}
		})
	}
}

func TestLookupsFollowTheList(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newPlatform(t)
		f.list(addrA, addrB)
		a := f.start("a", addrA, true)
		b := f.start("b", addrB, true)
		allSee(t, AloneAfter, a, b)
		pass(time.Minute)

		f.net.split(addrD)
		f.list(addrA, addrB, addrC, addrD)
		pass(lookupInterval + streamTimeout + time.Second)
		a.expectSeeds(map[string]SeedState{addrA: SeedSelf, addrB: SeedMember, addrC: SeedRefusing, addrD: SeedSilent})

		f.net.split(addrB, addrC)
		pass(20 * time.Second)
		a.expectSeeds(map[string]SeedState{addrA: SeedSelf, addrB: SeedSilent, addrC: SeedSilent, addrD: SeedRefusing})

		f.list()
		pass(lookupInterval + time.Millisecond)
		lookup := a.reportedLookup()
		if !lookup.HasFailed {
			t.Errorf("the lookup of a name without records is %+v, want a failure", lookup)
		}
		if !slices.Equal(lookup.FormerMembers, []string{"b"}) {
			t.Errorf("the lookup lists the former members %v, want only b", lookup.FormerMembers)
		}
	})
}

func TestSeedStaysForgottenUntilAMemberRespondsThere(t *testing.T) {
	for _, forgotten := range []string{"c", addrC} {
		bubble(t, func(t *testing.T) {
			f := newForgetting(t)
			f.b.Shutdown()
			isForgottenAfterRestart := func() bool {
				f.a.Shutdown()
				f.a = start(t, f.net, "a", addrA, []string{addrC}, func(c *Config) {
					f.disks["a"].in(c)
					c.ReportSeeds = true
				})
				pass(time.Second)
				return f.a.reportedLookup().Addrs[0].IsForgotten
			}

			f.a.Forget(forgotten)
			if !isForgottenAfterRestart() {
				t.Errorf("forget %s has not lasted", forgotten)
			}

			d := start(t, f.net, "d", addrC, []string{addrA}, nil)
			pass(10 * time.Second)
			d.Leave()
			d.Shutdown()
			pass(5 * time.Second)

			if isForgottenAfterRestart() {
				t.Errorf("forget %s has outlasted the next node at that address", forgotten)
			}
		})
	}
}

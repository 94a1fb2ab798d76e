package swim

import (
	"net/netip"
	"strings"
	"testing"
)

func TestChooseAddr(t *testing.T) {
	const machine = "10.0.2.15/24 10.9.0.2/24 fe80::2/64 fd00::2/64 127.0.0.1/8"
	for _, c := range []struct {
		name, own, peers string
		want6            bool
		want             string
	}{
		{"seed in the second network", machine, "10.9.0.1:7946", false, "10.9.0.2"},
		{"own network before gateway", machine, "192.0.2.1:7946 10.9.0.1:7946", false, "10.9.0.2"},
		{"only this node as seed", machine, "10.9.0.2:7946", false, "10.9.0.2"},
		{"IPv6 seed", machine, "[fd00::1]:7946", false, "fd00::2"},
		{"both families, 0.0.0.0", machine, "[fd00::1]:7946 10.9.0.1:7946", false, "10.9.0.2"},
		{"both families, [::]", machine, "10.9.0.1:7946 [fd00::1]:7946", true, "fd00::2"},
		{"IPv4 seed, [::]", machine, "10.9.0.1:7946", true, "10.9.0.2"},
		{"seed without a route", machine, "[2001:db8::1]:7946", false, "10.0.2.15"},
		{"loopback seed", machine, "127.0.0.1:7947", false, "10.0.2.15"},
		{"no seeds", machine, "", false, "10.0.2.15"},
		{"no seeds, only IPv6", "fe80::2/64 fd00::2/64 127.0.0.1/8", "", false, "fd00::2"},
		{"no network", "127.0.0.1/8", "", false, "127.0.0.1"},
	} {
		var own []netip.Prefix
		for p := range strings.FieldsSeq(c.own) {
			own = append(own, netip.MustParsePrefix(p))
		}
		var peers []netip.AddrPort
		for p := range strings.FieldsSeq(c.peers) {
			peers = append(peers, netip.MustParseAddrPort(p))
		}

		source := func(peer netip.AddrPort) netip.Addr {
			for _, p := range own {
				if p.Contains(peer.Addr()) {
					return p.Addr()
				}
			}
			if peer.Addr().Is4() { // the default route
				return own[0].Addr()
			}
			return netip.Addr{}
		}

		if got := chooseAdvertisedAddr(own, source, peers, c.want6); got.String() != c.want {
			t.Errorf("%v: the advertised address is %v, want %v", c.name, got, c.want)
		}
	}

	if got := localAddrForRoute(netip.MustParseAddrPort("127.0.0.1:7946")); got.String() != "127.0.0.1" {
		t.Errorf("the route to loopback starts at %v, want 127.0.0.1", got)
	}
}

package swim

import (
	"context"
	"net"
	"net/netip"
	"slices"
)

// initialPeerAddrs returns the addresses that the node will try first: its seeds, and the members
// of an earlier run.
func (s *Swim) initialPeerAddrs() []netip.AddrPort {
	seeds, _ := s.resolveSeeds(context.Background())
	for _, saved := range s.savedAddrs {
		seeds = append(seeds, saved.addr)
	}
	return seeds
}

// chooseAdvertisedAddr returns the address to advertise when gossip listens on all interfaces. Such
// a socket accepts both IPv4 and IPv6, so preferIPv6 is only a preference. The candidates are, in
// order:
//
//  1. The source address of the route to a peer. A peer in one of our own networks wins over one
//     behind a gateway.
//  2. The first address of an interface.
//  3. Loopback.
func chooseAdvertisedAddr(
	localPrefixes []netip.Prefix,
	sourceAddrFor func(netip.AddrPort) netip.Addr,
	peers []netip.AddrPort,
	preferIPv6 bool,
) netip.Addr {
	var onLink, routed, all []netip.Addr
	for _, peer := range peers {
		if slices.ContainsFunc(localPrefixes, func(p netip.Prefix) bool { return p.Contains(peer.Addr()) }) {
			onLink = append(onLink, sourceAddrFor(peer))
		} else {
			routed = append(routed, sourceAddrFor(peer))
		}
	}

	for _, p := range localPrefixes {
		all = append(all, p.Addr())
	}

	for _, candidates := range [][]netip.Addr{append(onLink, routed...), all} {
		candidates = slices.DeleteFunc(candidates, func(a netip.Addr) bool { return !a.IsGlobalUnicast() })
		if len(candidates) > 0 {
			preferred := slices.IndexFunc(candidates, func(a netip.Addr) bool { return a.Is6() == preferIPv6 })
			return candidates[max(0, preferred)]
		}
	}

	if preferIPv6 {
		return netip.IPv6Loopback()
	}
	return netip.AddrFrom4([4]byte{127, 0, 0, 1})
}

// localAddrForRoute returns the local address of the route to a peer, or the zero value if there is
// no route. Connecting a UDP socket sends no packet.
func localAddrForRoute(peer netip.AddrPort) netip.Addr {
	c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(peer))
	if err != nil {
		return netip.Addr{}
	}
	defer c.Close()
	return c.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
}

// interfaceAddrs returns the addresses of the interfaces that are up. Those of the loopback
// interface come last, because they are usually virtual addresses that several machines share.
func interfaceAddrs() []netip.Prefix {
	var first, last []netip.Prefix
	interfaces, _ := net.Interfaces()
	for _, i := range interfaces {
		addrs, _ := i.Addrs()
		for _, a := range addrs {
			switch p, err := netip.ParsePrefix(a.String()); {
			case err != nil || i.Flags&net.FlagUp == 0:
				continue
			case i.Flags&net.FlagLoopback != 0:
				last = append(last, p)
			default:
				first = append(first, p)
			}
		}
	}
	return append(first, last...)
}

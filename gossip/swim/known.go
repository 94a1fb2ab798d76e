package swim

import (
	"bytes"
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// KnownMax is the maximum number of addresses that are saved for the next run, enough for a full
// mesh of 64 nodes. Live members take precedence over former ones.
const KnownMax = 64

// minAddrSaveInterval coalesces the many calls of Config.Keep while a cluster starts or fails. It
// does not delay the removal of a member that has left or was forgotten.
const minAddrSaveInterval = time.Second

// savedAddr is the address of a member in an earlier run.
type savedAddr struct {
	addr        netip.AddrPort
	name        string // "" if Config.Details does not have it
	respondedAt time.Time
	hasRefused  bool   // an EvVacated has reported that the address refuses connections
	origin      origin // noOrigin if it is unknown
}

// saveMemberAddrsLoop passes the members' addresses to Config.Keep whenever they change, so that
// they are available after a restart.
func (s *Swim) saveMemberAddrsLoop() {
	// Do not start from the current members, which may already differ from the saved ones.
	lastKnown := s.cfg.Known
	lastDetails := s.cfg.Details
	// After a wait for former peers, even an empty list is saved, so that the next run need not
	// wait.
	lacksList := s.cfg.contactWait() > 0
	hasJoined := func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.localTags.hasJoined
	}

	save := func() {
		known := s.knownAddrs()
		if !slices.Equal(known, lastKnown) || (lacksList && hasJoined()) {
			s.cfg.Keep(slices.Clone(known))
			lastKnown = known
			lacksList = false
		}
		if details := s.encodeDetails(known); s.cfg.KeepDetails != nil && !bytes.Equal(details, lastDetails) {
			s.cfg.KeepDetails(bytes.Clone(details))
			lastDetails = details
		}
	}

	changed := s.saveAddrsSignal
	var pause <-chan time.Time
	for {
		select {
		case <-changed:
			save()
			changed = nil
			pause = time.After(minAddrSaveInterval)
		case <-pause:
			changed = s.saveAddrsSignal
		case <-s.saveAddrsNowSignal:
			save()
		case <-s.ctx.Done():
			if len(s.saveAddrsNowSignal) > 0 {
				save()
			}
			return
		}
	}
}

// formerMembers returns the members that are not alive, most recently lost first, followed by the
// addresses from the previous run. The caller must hold s.mu.
func (s *Swim) formerMembers() (list []joinTarget) {
	var names []string
	for name, m := range s.members {
		if !m.isAlive {
			names = append(names, name)
		}
	}
	slices.SortFunc(names, func(a, b string) int {
		x := s.members[a]
		y := s.members[b]
		return cmp.Or(y.lostAt.Compare(x.lostAt), x.addr.Compare(y.addr))
	})

	for _, name := range names {
		list = append(list, joinTarget{addr: s.members[name].addr, name: name})
	}
	for _, saved := range s.savedAddrs {
		list = append(list, joinTarget{addr: saved.addr})
	}
	return list
}

// knownAddrs returns the addresses to save: live members first, then those of formerMembers. The
// next run tries them in this order.
func (s *Swim) knownAddrs() []string {
	s.mu.Lock()
	defer s.mu.Unlock()

	var addrs []netip.AddrPort
	for _, m := range s.members {
		if m.isAlive {
			addrs = append(addrs, m.addr)
		}
	}
	slices.SortFunc(addrs, netip.AddrPort.Compare)
	for _, t := range s.formerMembers() {
		addrs = append(addrs, t.addr)
	}

	list := make([]string, 0, min(len(addrs), KnownMax))
	seen := make(map[netip.AddrPort]bool, len(addrs))
	for _, a := range addrs {
		if !seen[a] && len(list) < KnownMax {
			seen[a] = true
			list = append(list, a.String())
		}
	}
	return list
}

// parseSavedAddrs parses the addresses that Config.Keep received in an earlier run. It skips
// malformed ones, because the list is only a hint.
func parseSavedAddrs(list []string) (addrs []savedAddr) {
	for _, s := range list {
		if a, err := netip.ParseAddrPort(s); err == nil && a.Port() != 0 && len(addrs) < KnownMax {
			addrs = append(addrs, savedAddr{addr: netip.AddrPortFrom(a.Addr().Unmap().WithZone(""), a.Port())})
		}
	}
	return addrs
}

// removeSavedAddr removes the address of a member that left gracefully from the addresses saved by
// the previous run. The caller must hold s.mu.
func (s *Swim) removeSavedAddr(addr netip.AddrPort) {
	s.savedAddrs = slices.DeleteFunc(s.savedAddrs, func(saved savedAddr) bool { return saved.addr == addr })
}

// isConnectionRefused reports whether a failed attempt to join shows that no process listens at the
// address. The error is matched as text, because memberlist does not wrap it.
func isConnectionRefused(err error) bool {
	return strings.Contains(err.Error(), "connection refused") || strings.Contains(err.Error(), "actively refused")
}

// reportRefusal reports EvVacated if an address that refuses connections is a saved one.
func (s *Swim) reportRefusal(addr netip.AddrPort) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.savedAddrs {
		if saved := &s.savedAddrs[i]; saved.addr == addr && saved.name != "" && !saved.hasRefused {
			saved.hasRefused = true
			s.mailbox.put(Event{Kind: EvVacated, Name: saved.name, Addr: addr.String()})
		}
	}
}

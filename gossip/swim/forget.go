package swim

import (
	"encoding/json"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
)

// A node contacts a failed member's address for ever, because no timeout can tell a lost machine
// from a long partition. It stops when an operator forgets the member, or when another process has
// taken the member's name or address. Otherwise, a different cluster that later gets the address
// would merge with this one.
//
// Forgetting leaves a tombstone, which the nodes save and pass on, so that it also reaches those
// that were absent. A tombstone applies only while its member is not alive, and is void once that
// member has responded again.

// maxTombstones limits the tombstones. The oldest is dropped first.
const maxTombstones = 128

// tombstone records that an operator has forgotten a member.
type tombstone struct {
	addr        netip.AddrPort // the member's last address; zero if it is unknown
	forgottenAt time.Time
}

// Forget stops contacting and saving the address of a member that is permanently lost, unless a
// seed or a live member has it. It reports whether the node knew such an address. If the member
// returns, it joins as usual.
//
// name may also be the IP address and port of a seed, which sets [SeedAddr.IsForgotten] until a
// member responds there.
func (s *Swim) Forget(name string) bool {
	addr, _ := netip.ParseAddrPort(name)
	if (!ValidName(name) && !addr.IsValid()) || name == s.cfg.Name {
		return false
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	return s.addTombstone(name, tombstone{addr: addr, forgottenAt: time.Now()})
}

// MarkReachable reports that a member has just responded by other means than gossip, which voids an
// earlier [Swim.Forget].
func (s *Swim) MarkReachable(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recordResponse(name)
}

// recordResponse records that a member is running. Reports by other nodes do not count, because
// they may be stale. The caller must hold s.mu.
func (s *Swim) recordResponse(name string) {
	_, mustSave := s.tombstones[name]
	delete(s.tombstones, name)

	if m := s.members[name]; m != nil {
		if !m.hasResponded {
			mustSave = true
			s.reclaimAddr(m.addr)
		}
		m.hasResponded = true
		m.respondedAt = time.Now()
	}

	if mustSave {
		signalChannel(s.saveAddrsSignal)
	}
}

// reclaimAddr records that an address no longer leads to a forgotten node. The caller must hold
// s.mu.
func (s *Swim) reclaimAddr(addr netip.AddrPort) {
	delete(s.tombstones, addr.String())
	for name, t := range s.tombstones {
		if t.addr == addr {
			s.tombstones[name] = tombstone{forgottenAt: t.forgottenAt}
		}
	}
}

// addTombstone stores and applies a tombstone, and reports whether that has removed an address. The
// caller must hold s.mu.
func (s *Swim) addTombstone(name string, t tombstone) (removed bool) {
	if !t.addr.IsValid() {
		t.addr = s.tombstones[name].addr
	}
	s.tombstones[name] = t
	removed = s.applyTombstone(name)

	if len(s.tombstones) > maxTombstones {
		oldest := slices.MinFunc(slices.Collect(maps.Keys(s.tombstones)), func(a, b string) int {
			return s.tombstones[a].forgottenAt.Compare(s.tombstones[b].forgottenAt)
		})
		delete(s.tombstones, oldest)
	}

	signalChannel(s.saveAddrsNowSignal)
	return removed
}

// applyTombstone removes the address of a member that has a tombstone and is not alive, and reports
// whether there was one. The caller must hold s.mu.
func (s *Swim) applyTombstone(name string) (removed bool) {
	t, isForgotten := s.tombstones[name]
	if !isForgotten {
		return false
	}

	if m := s.members[name]; m != nil && !m.isAlive {
		t.addr = m.addr
		removed = true
		delete(s.members, name)
	}

	// A member from an earlier run may be known only by its saved address. The tombstone takes that
	// address, because an entry that was saved without a name can be recognized by nothing else.
	kept := s.savedAddrs[:0]
	for _, saved := range s.savedAddrs {
		isMember := saved.name == name || (saved.name == "" && saved.addr == t.addr)
		if !isMember {
			kept = append(kept, saved)
			continue
		}

		t.addr = saved.addr
		removed = true
	}
	s.savedAddrs = kept

	s.tombstones[name] = t
	return removed
}

// removeReplaced removes the former members whose name or address the live member m has taken. The
// caller must hold s.mu.
func (s *Swim) removeReplaced(name string, m *member) {
	if _, isForgotten := s.tombstones[name]; isForgotten {
		return // the report that it is alive may be stale
	}

	maps.DeleteFunc(s.members, func(_ string, other *member) bool { return !other.isAlive && other.addr == m.addr })

	for _, saved := range s.savedAddrs {
		if saved.addr == m.addr && saved.name != name && saved.name != "" {
			s.mailbox.put(Event{Kind: EvVacated, Name: saved.name, Addr: saved.addr.String(), Left: true})
		}
	}
	s.savedAddrs = slices.DeleteFunc(s.savedAddrs, func(saved savedAddr) bool {
		return saved.name == name || saved.addr == m.addr
	})
}

// removeIfReplaced removes a member that has just failed if a live one already has its address. The
// caller must hold s.mu.
func (s *Swim) removeIfReplaced(failed *member) {
	for name, m := range s.members {
		if m.isAlive && m.addr == failed.addr {
			s.removeReplaced(name, m)
		}
	}
}

// lastResponseOf returns when a member last responded, in this run or an earlier one. The caller
// must hold s.mu.
func (s *Swim) lastResponseOf(name string) time.Time {
	if m := s.members[name]; m != nil {
		return m.respondedAt
	}
	if i := slices.IndexFunc(s.savedAddrs, func(saved savedAddr) bool { return saved.name == name }); i >= 0 {
		return s.savedAddrs[i].respondedAt
	}
	return time.Time{}
}

// sharedTombstone is a tombstone as nodes exchange it. It has an age instead of a time, so their
// clocks may differ.
type sharedTombstone struct {
	Name      string         `json:"name"`
	Addr      netip.AddrPort `json:"addr"`
	AgeMillis int64          `json:"age_ms"`
	// An entry with a departure has no Name.
	Departure departure `json:"left,omitzero"`
}

// maxTombstoneAge keeps a received age within the range of a time.Duration.
const maxTombstoneAge = 100 * 365 * 24 * time.Hour

// Forgotten returns the forgotten members and those that have shut down gracefully, encoded for
// another node's [Swim.MergeForgotten], or nil if there are none.
func (s *Swim) Forgotten() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()

	if len(s.tombstones) == 0 && len(s.departures) == 0 {
		return nil
	}

	var list []sharedTombstone
	for name, t := range s.tombstones {
		list = append(list,
			sharedTombstone{Name: name, Addr: t.addr, AgeMillis: time.Since(t.forgottenAt).Milliseconds()})
	}
	for _, d := range s.departures {
		list = append(list, sharedTombstone{Departure: d})
	}
	return mustMarshal(list)
}

// MergeForgotten forgets the members that another node has forgotten, except those that have
// responded since. It returns the names of the members whose address it has removed, and ignores
// malformed input. A graceful shutdown that this node has missed is reported with [EvMember].
func (s *Swim) MergeForgotten(encoded []byte) (removed []string) {
	var list []sharedTombstone
	if json.Unmarshal(encoded, &list) != nil {
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	for _, entry := range list[:min(len(list), maxTombstones+maxDepartures)] {
		if entry.Name == "" {
			s.recordDeparture(entry.Departure)
			continue
		}

		age := time.Duration(min(max(entry.AgeMillis, 0), maxTombstoneAge.Milliseconds())) * time.Millisecond
		t := tombstone{addr: entry.Addr, forgottenAt: time.Now().Add(-age)}
		_, isKnown := s.tombstones[entry.Name]
		if isKnown || !ValidName(entry.Name) || entry.Name == s.cfg.Name ||
			s.lastResponseOf(entry.Name).After(t.forgottenAt) {
			continue
		}
		if s.addTombstone(entry.Name, t) {
			removed = append(removed, entry.Name)
		}
	}
	return removed
}

func mustMarshal(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic("swim: " + err.Error())
	}
	return b
}

// forgettingTransport drops the packets for forgotten members. memberlist gossips to a failed
// member for gossipToDeadTime, which would introduce the cluster to a foreign node at that address.
// It also blocks the probes of displaced members, to which the foreign node would respond.
type forgettingTransport struct {
	memberlist.Transport
	swim *Swim
}

func (t forgettingTransport) WriteToAddress(b []byte, to memberlist.Address) (time.Time, error) {
	if to.Name == discardName { // without an error, the sender would wait for a response
		return time.Now(), net.ErrClosed
	}
	if t.swim.isForgottenAt(to.Name, to.Addr) || t.swim.isDisplacedAt(to.Name, to.Addr) {
		return time.Now(), nil
	}
	return t.WriteTo(b, to.Addr)
}

func (t forgettingTransport) DialAddressTimeout(to memberlist.Address, timeout time.Duration) (net.Conn, error) {
	if t.swim.isDisplacedAt(to.Name, to.Addr) {
		return nil, errForeignCluster
	}
	return dialDistant(func() (net.Conn, error) { return t.DialTimeout(to.Addr, timeout) })
}

func (s *Swim) isForgottenAt(name, addr string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	t, isForgotten := s.tombstones[name]
	return isForgotten && s.members[name] == nil && t.addr.String() == addr
}

package swim

import (
	"encoding/binary"
	"hash/fnv"
	"net/netip"
)

// Gossip occasionally fails to inform one node about another: after a partition of a 50-node
// cluster, about one pair of nodes is affected. Each probe response therefore carries a checksum of
// the members that the sender considers alive. A node that receives three checksums in a row that
// differ from its own exchanges member lists with the last sender. Waiting for memberlist's
// periodic exchange would take 10 s, or 20 s with 64 nodes.

// checksumMismatchThreshold is the number of consecutive probe responses whose checksum must differ
// from the local one. A lower number would react to gossip that is still in flight.
const checksumMismatchThreshold = 3

// memberChecksum returns an order-independent checksum of the names and incarnations of all live
// members, including the local node. The caller must hold s.mu.
func (s *Swim) memberChecksum() uint64 {
	total := hashMember(s.cfg.Name, s.localTags.Incarnation)
	for name, m := range s.members {
		if m.isAlive {
			total ^= hashMember(name, m.tags.Incarnation)
		}
	}
	return total
}

func hashMember(name string, incarnation Incarnation) uint64 {
	var b [16]byte
	binary.BigEndian.PutUint64(b[:], incarnation.Epoch)
	binary.BigEndian.PutUint64(b[8:], incarnation.Nonce)
	h := fnv.New64a()
	h.Write(b[:])
	h.Write([]byte(name))
	return h.Sum64()
}

// compareChecksum compares the membership checksum from a probe response with the local one. The
// caller must hold s.mu.
func (s *Swim) compareChecksum(name string, checksum uint64) {
	if checksum == s.memberChecksum() {
		s.checksumMismatches = 0
		return
	}

	s.checksumMismatches++
	s.lastMismatchMember = name
	if s.checksumMismatches >= checksumMismatchThreshold {
		signalChannel(s.rejoinSignal)
	}
}

// syncMembersOnMismatch exchanges member lists with the latest member whose checksum differed, once
// checksumMismatchThreshold is reached.
func (s *Swim) syncMembersOnMismatch() {
	s.mu.Lock()
	name := s.lastMismatchMember
	addr := netip.AddrPort{}
	if m := s.members[name]; m != nil && m.isAlive && s.checksumMismatches >= checksumMismatchThreshold {
		addr = m.addr
		s.checksumMismatches = 0
	}
	s.mu.Unlock()

	if !addr.IsValid() || s.ctx.Err() != nil || s.lostNameConflict.Load() {
		return
	}

	err := s.checkOccupant(joinTarget{addr: addr, name: name, isLiveMember: true})
	if err == nil {
		_, err = s.serf.Join([]string{name + "/" + addr.String()}, false)
	}
	if err != nil {
		s.log.stdLogger.Printf("[INFO] swim: %s has a different member list, and synchronizing with it failed: %v",
			name, err)
	}
}

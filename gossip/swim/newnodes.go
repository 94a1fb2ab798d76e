package swim

import (
	"slices"

	"github.com/hashicorp/serf/serf"
)

// Nodes that start together can find each other before they find the running cluster. They would
// then serve clients without its subscriptions, histories and revocations. So a node that knows
// only other starting nodes does not report EvJoined while one of them, or the node itself, has a
// seed behind which the cluster may be. Each advertises that in tags.isSearching, because their
// seeds can differ.

// knowsJoinedMember reports whether some live member has joined a cluster. It asks serf, whose
// member list is ahead of its events.
func (s *Swim) knowsJoinedMember() bool {
	return slices.ContainsFunc(s.serf.Members(), func(m serf.Member) bool {
		return isAliveInSerf(m) && m.Name != s.cfg.Name && m.Tags[tagJoined] != ""
	})
}

// seedsMayHideCluster reports whether a seed did not resolve, or has neither led to a node nor
// refused the connection. The caller must hold s.mu.
func (s *Swim) seedsMayHideCluster(missing []joinTarget) bool {
	return s.lastLookup.HasFailed || slices.ContainsFunc(missing, func(t joinTarget) bool {
		if !t.isSeed || s.contactResults[t.addr] == SeedRefusing {
			return false
		}
		return s.lacksNodeAt(t.addr) && !s.hasLiveMemberAt(t) && !s.isForeignClusterAddr(t.addr)
	})
}

// hasLiveMemberAt reports whether a live member has the target's address. The caller must hold
// s.mu.
func (s *Swim) hasLiveMemberAt(t joinTarget) bool {
	for _, m := range s.members {
		if m.isAlive && m.addr == t.addr {
			return true
		}
	}
	return false
}

// awaitsRunningCluster reports whether the node knows only starting nodes, of which some are still
// searching. A member that has joined has made this check already. The caller must hold s.mu.
func (s *Swim) awaitsRunningCluster() bool {
	isAnySearching := s.localTags.isSearching
	for _, m := range s.members {
		if m.isAlive && m.tags.hasJoined {
			return false
		}
		isAnySearching = isAnySearching || (m.isAlive && m.tags.isSearching)
	}
	return isAnySearching && s.aliveCount() > 0
}

// searchingMember returns a random member that is still searching, or nothing. Its result has to be
// fetched, because it does not arrive on a network without UDP. The caller must hold s.mu.
func (s *Swim) searchingMember() []joinTarget {
	for name, m := range s.members {
		if m.isAlive && m.tags.isSearching {
			return []joinTarget{{addr: m.addr, name: name, isLiveMember: true}}
		}
	}
	return nil
}
